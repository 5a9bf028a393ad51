package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// inbound is a request received from another replica.
type inbound struct {
	c       *conn
	h       header
	src     []byte // the source's address, for Raft's RPC header
	route   route
	part    appendPart // set for frameAppend and frameHeartbeat
	entries []byte     // aliases buf
	buf     *buffer
	call    *appendCall
	vote    voteRequest
	snap    *snapshotIn
}

// appendCall is the state of one AppendEntries across its parts. Only the connection's reader uses the field refused.
// Only the goroutine of Endpoint.answers uses the other fields.
type appendCall struct {
	refused bool
	failed  bool
	err     error
	resp    raft.AppendEntriesResponse
}

// pendingAnswer is a request whose response has not been sent yet. Either Raft will respond on the channel resp, or the
// field result is already set. Responses are sent in the order in which the requests arrived, which is also the order
// in which Raft responds.
type pendingAnswer struct {
	it     *inbound
	merged []*inbound // replaces it for an AppendEntries with entries: see merge.go
	resp   chan raft.RPCResponse
	result raft.RPCResponse
	after  func(raft.RPCResponse) // if set, the response goes to this function and not to the peer
}

// serve parses a request on the connection's reader, and queues it for processing.
func (m *Mux) serve(c *conn, h header, body []byte, buf *buffer) error {
	it := &inbound{c: c, h: h}
	switch h.typ {
	case frameCall:
		err := m.serveCall(c, h, body)
		buf.free()
		return err
	case frameNotify:
		m.serveNotify(c, h, body)
		buf.free()
		return nil
	case frameAppend:
		p, entries, err := parseAppendPart(body)
		if err != nil {
			return err
		}
		it.part, it.route, it.entries, it.buf = p, p.route, entries, buf
		if len(entries) > 0 && buf == nil {
			return errMalformed // cannot happen: conn.read always reads entries into a buffer
		}
		return m.serveAppend(c, it)
	case frameHeartbeat:
		r, term, err := parseHeartbeat(body)
		if err != nil {
			return err
		}
		it.route, it.part = r, appendPart{route: r, term: term}
	case frameVote, framePreVote:
		v, err := parseVote(body)
		if err != nil {
			return err
		}
		it.route, it.vote = v.route, v
	case frameTimeoutNow:
		r, ok := parseRoute(body)
		if !ok {
			return errMalformed
		}
		it.route = r
	default:
		return fmt.Errorf("%w: type %d here", errMalformed, h.typ)
	}
	e, err := m.endpointFor(c, it.route)
	if err != nil {
		c.refuse(h, err)
		return nil
	}
	it.src = e.source(c.peer.node, it.route.source)
	if h.typ == frameHeartbeat && e.tryFastHeartbeat(it) {
		return nil
	}
	if !e.enqueue(it) {
		c.refuse(h, e.full())
	}
	return nil
}

// endpointFor returns the endpoint of a request's target replica (safety rule 1).
func (m *Mux) endpointFor(c *conn, r route) (*Endpoint, error) {
	if r.source == r.target {
		return nil, fmt.Errorf("%w: replica %d of broker %d asks itself on broker %d", ErrUnknownReplica, r.source, c.peer.node, m.o.Node)
	}
	e, err := m.endpoint(r.target)
	if err != nil {
		return nil, fmt.Errorf("%w (asked by %s)", err, Address(c.peer.node, r.source))
	}
	return e, nil
}

// inlineBytes is the largest part that may be decoded on the connection's reader.
const inlineBytes = 64 << 10

// enqueue queues a request for processing. A small request is processed inline if the group's queue is empty and Raft's
// channel has room, which saves two goroutine switches.
func (e *Endpoint) enqueue(it *inbound) bool {
	if len(it.entries) <= inlineBytes && len(e.consumer) < cap(e.consumer)/2 {
		return e.requests.runOrPush(it)
	}
	return e.requests.push(it)
}

func (e *Endpoint) full() error {
	return fmt.Errorf("%w: the inbox of replica %s is full", ErrOverloaded, e.addr)
}

// serveAppend tracks the parts of one AppendEntries. Rejecting one part rejects the whole request.
func (m *Mux) serveAppend(c *conn, it *inbound) error {
	call, known := c.parts[it.h.id]
	if !known {
		call = &appendCall{}
	}
	last := it.h.flags&flagLastPart != 0
	switch {
	case last:
		delete(c.parts, it.h.id)
	case !known:
		if len(c.parts) >= 1<<16 {
			return fmt.Errorf("%w: too many unfinished AppendEntries", errMalformed)
		}
		c.parts[it.h.id] = call
	}
	if call.refused {
		it.buf.free()
		return nil
	}
	it.call = call
	e, err := m.endpointFor(c, it.route)
	n := int64(len(it.entries))
	if err == nil && n > 0 {
		err = e.hold(c, n)
	}
	if err == nil {
		it.src = e.source(c.peer.node, it.route.source)
		if !e.enqueue(it) {
			e.releaseReceived(c, n)
			err = e.full()
		}
	}
	if err != nil {
		call.refused = true
		it.buf.free()
		c.refuse(it.h, err)
	}
	return nil
}

// process validates one request and passes it to Raft. It handles a group's requests one at a time, in order, and may
// block.
func (e *Endpoint) process(it *inbound) {
	if e.ctx.Err() != nil {
		e.deliverWaiting()
		e.finish(it, raft.RPCResponse{Error: ErrClosed})
		return
	}
	if it.h.typ == frameAppend || it.h.typ == frameHeartbeat {
		e.processAppend(it)
		return
	}

	e.deliverWaiting()
	switch it.h.typ {
	case frameVote, framePreVote:
		// Safety rule 1: an empty replica would grant any vote.
		if !e.group.HasConfiguration() {
			e.finish(it, raft.RPCResponse{Error: fmt.Errorf("%w: %s, asked by %s", ErrNoConfiguration, e.addr, it.from())})
			return
		}
		// The local configuration may be older than the candidate's, so only terms and logs may decide the vote. Raft,
		// however, rejects a candidate whose ID is not a voter in the local configuration. A vote request is therefore
		// passed to Raft without an ID. A pre-vote request requires an ID, so it gets the ID of any local voter.
		v, from := it.vote, it.rpcHeader()
		if it.h.typ == framePreVote {
			if e.Saving() {
				e.finish(it, raft.RPCResponse{Error: errSaving})
				return
			}
			if id := e.group.Voter(); id != "" {
				from.ID = []byte(id)
			}
			e.deliver(it,
				&raft.RequestPreVoteRequest{RPCHeader: from, Term: v.term, LastLogIndex: v.lastIndex, LastLogTerm: v.lastTerm})
			return
		}
		from.ID = nil
		q := &raft.RequestVoteRequest{
			RPCHeader: from, Term: v.term, LastLogIndex: v.lastIndex, LastLogTerm: v.lastTerm, LeadershipTransfer: v.transfer,
		}
		q.Candidate = q.Addr //nolint:staticcheck // deprecated, and raft's handlers still read it
		e.deliver(it, q)
	case frameTimeoutNow:
		if !e.group.HasConfiguration() {
			e.finish(it, raft.RPCResponse{Error: fmt.Errorf("%w: %s, asked by %s", ErrNoConfiguration, e.addr, it.from())})
			return
		}
		e.deliver(it, &raft.TimeoutNowRequest{RPCHeader: it.rpcHeader()})
	case frameSnapshot:
		e.processSnapshot(it)
	}
}

func (e *Endpoint) processAppend(it *inbound) {
	q, err := e.decodeAppend(it)
	if err != nil {
		e.m.log.Error("AppendEntries refused", "replica", e.addr, "from", it.from(), "error", err)
		e.deliverWaiting()
		e.finish(it, raft.RPCResponse{Error: err})
		return
	}
	e.deliverAppend(it, q)
}

func (it *inbound) from() string { return string(it.src) }

// rpcHeader identifies the source by the node ID from the handshake, which a frame cannot override.
func (it *inbound) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(it.h.kind), ID: it.src, Addr: it.src}
}

// deliver puts a request into Raft's channel.
func (e *Endpoint) deliver(it *inbound, cmd any) { e.submit(&pendingAnswer{it: it}, cmd) }

// submit puts a command into Raft's channel, and queues its answer.
func (e *Endpoint) submit(a *pendingAnswer, cmd any) {
	resp := make(chan raft.RPCResponse, 1)
	select {
	case e.consumer <- raft.RPC{Command: cmd, RespChan: resp}:
		a.resp = resp
	case <-e.ctx.Done():
		a.result.Error = ErrClosed
	}
	e.answers.push(a)
}

// probe sends Raft an empty AppendEntries in the sender's term and waits for the response, which follows the responses
// to all earlier requests. Success means that Raft now follows the sender in that term.
func (e *Endpoint) probe(it *inbound, term uint64) (*raft.AppendEntriesResponse, error) {
	h := it.rpcHeader()
	q := &raft.AppendEntriesRequest{RPCHeader: h, Term: term}
	q.Leader = h.Addr //nolint:staticcheck // deprecated, and raft's handlers still read it
	r := e.roundTrip(it, raft.RPC{Command: q})
	if r.Error != nil {
		return nil, r.Error
	}
	return r.Response.(*raft.AppendEntriesResponse), nil
}

// roundTrip passes a request to Raft and waits for its response, which follows those of all earlier requests.
func (e *Endpoint) roundTrip(it *inbound, rpc raft.RPC) raft.RPCResponse {
	got := make(chan raft.RPCResponse, 1)
	a := &pendingAnswer{it: it, resp: make(chan raft.RPCResponse, 1), after: func(r raft.RPCResponse) { got <- r }}
	rpc.RespChan = a.resp
	select {
	case e.consumer <- rpc:
		e.answers.push(a)
		return <-got
	case <-e.ctx.Done():
		return raft.RPCResponse{Error: ErrClosed}
	}
}

// finish queues a result that does not come from Raft, after the pending responses.
func (e *Endpoint) finish(it *inbound, r raft.RPCResponse) {
	e.answers.push(&pendingAnswer{it: it, result: r})
}

// answer waits for Raft and answers the other broker.
func (e *Endpoint) answer(a *pendingAnswer) {
	r, answered := a.result, true
	if a.resp != nil {
		select {
		case r = <-a.resp:
		case <-e.ctx.Done():
			select {
			case r = <-a.resp:
			default:
				r, answered = raft.RPCResponse{Error: ErrClosed}, false
			}
		}
	}

	switch {
	case a.after != nil:
		a.after(r)
	case a.merged != nil:
		e.stored()
		for _, it := range a.merged {
			e.answerRequest(it, r, answered)
		}
	default:
		e.answerRequest(a.it, r, answered)
	}
}

// answerRequest frees the memory of a request, and responds to it.
func (e *Endpoint) answerRequest(it *inbound, r raft.RPCResponse, answered bool) {
	if it.part.count > 0 {
		e.m.o.Witness.Replicated()
	}
	if it.buf != nil {
		e.releaseReceived(it.c, int64(len(it.entries)))
		if answered { // otherwise Raft may still hold the entries
			it.buf.free()
		}
	}
	if it.call != nil {
		e.answerPart(it, r)
		return
	}
	it.reply(r)
}

// answerPart combines the responses to the parts of one AppendEntries. The result is the first failure, or success.
func (e *Endpoint) answerPart(it *inbound, r raft.RPCResponse) {
	call := it.call
	if !call.failed {
		if r.Error != nil {
			call.failed, call.err = true, r.Error
		} else {
			call.resp = *r.Response.(*raft.AppendEntriesResponse)
			call.failed = !call.resp.Success
			if call.resp.Success {
				e.term.Store(it.part.term)
			}
		}
	}
	if it.h.flags&flagLastPart == 0 {
		done := header{typ: framePartDone, id: it.h.id, flags: flagPartHeld}
		if call.failed {
			done.flags = flagPartRefused
		}
		_ = it.c.send(done, nil)
		return
	}
	if call.err != nil {
		it.reply(raft.RPCResponse{Error: call.err})
		return
	}
	it.reply(raft.RPCResponse{Response: &call.resp})
}

func (it *inbound) reply(r raft.RPCResponse) {
	if it.snap != nil {
		it.snap.done <- r
		return
	}
	if r.Error != nil {
		it.c.refuse(it.h, r.Error)
		return
	}
	h := header{id: it.h.id, flags: it.h.flags & flagLazy}
	var b [32]byte
	switch resp := r.Response.(type) {
	case *raft.AppendEntriesResponse:
		h.typ = frameAppendAnswer
		if it.h.typ == frameHeartbeat {
			h.typ = frameHeartbeatAnswer
		}
		_ = it.c.send(h, appendAppendAnswer(b[:0], resp))
	case *raft.RequestVoteResponse:
		h.typ = frameVoteAnswer
		_ = it.c.send(h, appendVerdict(b[:0], resp.Term, resp.Granted))
	case *raft.RequestPreVoteResponse:
		h.typ = framePreVoteAnswer
		_ = it.c.send(h, appendVerdict(b[:0], resp.Term, resp.Granted))
	case *raft.TimeoutNowResponse:
		h.typ = frameTimeoutNowAnswer
		_ = it.c.send(h, nil)
	default:
		it.c.refuse(it.h, fmt.Errorf("unexpected answer %T", r.Response))
	}
}

// errLocalTimeout means that Raft did not process a local request in time.
var errLocalTimeout = errors.New("raft did not answer")

// TimeoutNow makes a local replica start an election immediately, bypassing pre-vote and leader stickiness. The caller
// must have checked the conditions of safety rule 17.
func (m *Mux) TimeoutNow(replicaID uint64) error {
	return m.tellLocal(replicaID, func(h raft.RPCHeader) any { return &raft.TimeoutNowRequest{RPCHeader: h} })
}

// RaiseTerm makes a local replica a follower in the given term, unless it has reached that term. Raft has no call for
// this, so the replica receives a vote request from a candidate with an empty log. It saves the term, and refuses the
// vote.
func (m *Mux) RaiseTerm(replicaID, term uint64) error {
	return m.tellLocal(replicaID, func(h raft.RPCHeader) any {
		return &raft.RequestVoteRequest{RPCHeader: h, Term: term, LeadershipTransfer: true}
	})
}

// tellLocal puts a request from a local replica into its own inbox, and waits until Raft has processed it.
func (m *Mux) tellLocal(replicaID uint64, request func(raft.RPCHeader) any) error {
	m.mu.RLock()
	e, ok := m.endpoints[replicaID]
	if !ok || m.closed {
		m.mu.RUnlock()
		return fmt.Errorf("%w: broker %d has no replica %d", ErrUnknownReplica, m.o.Node, replicaID)
	}
	m.wg.Add(1)
	m.mu.RUnlock()
	defer m.wg.Done()
	if !e.group.HasConfiguration() {
		return fmt.Errorf("%w: %s", ErrNoConfiguration, e.addr)
	}
	h := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(e.addr), Addr: []byte(e.addr)}
	resp := make(chan raft.RPCResponse, 1)
	timeout := time.NewTimer(m.o.AppendTimeout) // Raft may be waiting for the disk
	defer timeout.Stop()
	select {
	case e.consumer <- raft.RPC{Command: request(h), RespChan: resp}:
	case <-e.ctx.Done():
		return ErrClosed
	case <-timeout.C:
		return fmt.Errorf("%w: local request to replica %s: %w", ErrTimeout, e.addr, errLocalTimeout)
	}
	select {
	case r := <-resp:
		return r.Error
	case <-e.ctx.Done():
		return ErrClosed
	case <-timeout.C:
		return fmt.Errorf("%w: local request to replica %s: %w", ErrTimeout, e.addr, errLocalTimeout)
	}
}
