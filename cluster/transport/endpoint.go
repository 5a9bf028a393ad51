package transport

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/balsa-broker/balsa/internal/retry"
)

// inboxSize is the capacity of the channel that Raft consumes. It is small because each slot costs 40 bytes even in an
// idle group. Further requests wait in the endpoint's queue.
const inboxSize = 32

// maxQueued limits the requests of a group that wait for Raft's channel.
const maxQueued = 512

// ControllerBit is set in the replica IDs of the controller group, so that they never collide with the replica IDs of
// partitions. The controller group is exempt from the limits that all groups share, so that partitions with a hung disk
// cannot block it.
const ControllerBit = 1 << 63

// Endpoint is one replica's raft.Transport.
type Endpoint struct {
	m       *Mux
	node    int32
	replica uint64
	addr    raft.ServerAddress
	group   Group

	ctx       context.Context
	cancel    context.CancelFunc
	consumer  chan raft.RPC
	heartbeat atomic.Pointer[func(raft.RPC)]
	term      atomic.Uint64 // term of the last AppendEntries that Raft's main goroutine accepted
	beating   sync.Mutex    // held while the heartbeat handler runs
	saved     atomic.Uint64 // highest term that Raft has stored or is storing; raised with e.beating held
	requests  serialQueue[*inbound]
	merger    appendMerger
	answers   serialQueue[*pendingAnswer]
	received  atomic.Int64 // bytes of entries that wait for Raft
	election  electionTimer

	lastSource atomic.Pointer[sourceAddress]

	targets   sync.Map // raft.ServerAddress -> *target
	throttle  func(Copying) Throttle
	pipelines pipelineSet

	mu        sync.Mutex // guards the fields below
	followers map[uint64]*follower
	entrySize int // moving average, used to size the next buffer
	peakPart  int // the size of the largest recent part, which decays with each part
}

var (
	_ raft.Transport   = (*Endpoint)(nil)
	_ raft.WithPreVote = (*Endpoint)(nil)
	_ raft.WithClose   = (*Endpoint)(nil)
)

// Register makes a replica reachable. The replica's raft.ServerID and ServerAddress must be Address(nodeID, replicaID).
// The group's methods may be called immediately; requests are queued until Raft starts.
//
// Raft closes the endpoint only after its goroutines have ended, and those goroutines may be waiting for an unreachable
// broker. To stop a group immediately, call raft.Shutdown, then Endpoint.Close, and then wait for the future of
// Shutdown.
func (m *Mux) Register(nodeID int32, replicaID uint64, g Group) (*Endpoint, error) {
	if nodeID != m.o.Node {
		return nil, fmt.Errorf("transport: replica %d/%d does not belong to broker %d", nodeID, replicaID, m.o.Node)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, ErrClosed
	}
	if _, ok := m.endpoints[replicaID]; ok {
		return nil, fmt.Errorf("transport: replica %d is registered already", replicaID)
	}
	e := &Endpoint{
		m: m, node: nodeID, replica: replicaID, addr: Address(nodeID, replicaID), group: g,
		consumer: make(chan raft.RPC, inboxSize), followers: map[uint64]*follower{}, entrySize: 1 << 10,
	}
	e.ctx, e.cancel = context.WithCancel(m.ctx)
	e.requests = serialQueue[*inbound]{f: e.process, max: maxQueued, wg: &m.wg}
	// The queue of answers needs no real limit, because e.requests and e.consumer bound its length.
	e.answers = serialQueue[*pendingAnswer]{f: e.answer, max: 1 << 30, wg: &m.wg}
	m.endpoints[replicaID] = e
	return e, nil
}

// Address is a replica's raft.ServerAddress, and as a string its raft.ServerID.
func Address(node int32, replica uint64) raft.ServerAddress {
	return raft.ServerAddress(strconv.FormatInt(int64(node), 10) + "/" + strconv.FormatUint(replica, 10))
}

// ParseAddress is the inverse of Address.
func ParseAddress(a raft.ServerAddress) (node int32, replica uint64, err error) {
	n, r, ok := strings.Cut(string(a), "/")
	n64, err1 := strconv.ParseInt(n, 10, 32)
	replica, err2 := strconv.ParseUint(r, 10, 64)
	if !ok || err1 != nil || err2 != nil || n64 < 0 {
		return 0, 0, fmt.Errorf("transport: %q is not the address of a replica (node/id)", a)
	}
	return int32(n64), replica, nil
}

// Close unregisters the replica and fails its pending requests.
func (e *Endpoint) Close() error {
	e.m.mu.Lock()
	if e.m.endpoints[e.replica] == e {
		delete(e.m.endpoints, e.replica)
	}
	e.m.mu.Unlock()
	e.cancel()
	return nil
}

func (e *Endpoint) Consumer() <-chan raft.RPC                               { return e.consumer }
func (e *Endpoint) LocalAddr() raft.ServerAddress                           { return e.addr }
func (e *Endpoint) EncodePeer(_ raft.ServerID, a raft.ServerAddress) []byte { return []byte(a) }
func (e *Endpoint) DecodePeer(b []byte) raft.ServerAddress                  { return raft.ServerAddress(b) }

func (e *Endpoint) SetHeartbeatHandler(cb func(raft.RPC)) { e.heartbeat.Store(&cb) }

// follower is a leader's replication state for one other replica.
type follower struct {
	inFlight *semaphore.Weighted
	unknown  atomic.Pointer[time.Time] // when the follower's broker began to respond with ErrUnknownReplica
	probing  atomic.Bool               // after a timeout or rejection: send one part at a time until a request succeeds

	mu       sync.Mutex // guards the fields below
	lastBeat time.Time
	term     uint64 // the term to which the progress belongs
	requests uint64 // AppendEntries sent in that term
	match    uint64
	caughtUp time.Time
	// At markTime, the leader's log ended at markIndex. When the follower reaches that index, the field caughtUp is set
	// to markTime.
	markIndex uint64
	markTime  time.Time
	notify    func() // see Endpoint.AfterCatchUp
	credit    int    // bytes granted by a Throttle and not sent yet
}

func (e *Endpoint) follower(replica uint64) *follower {
	e.mu.Lock()
	defer e.mu.Unlock()
	f, ok := e.followers[replica]
	if !ok {
		f = &follower{inFlight: semaphore.NewWeighted(e.m.o.MaxFollowerBytes)}
		e.followers[replica] = f
	}
	return f
}

// sent records that an AppendEntries is being sent. The argument last is the leader's last index.
func (f *follower) sent(term, last uint64, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term != f.term {
		f.term, f.requests, f.match, f.caughtUp, f.markTime = term, 0, 0, time.Time{}, time.Time{}
	}
	f.requests++
	if f.markTime.IsZero() {
		f.markIndex, f.markTime = last, now
	}
}

// answered records the response to an AppendEntries that ends at the index end.
func (f *follower) answered(term, end uint64, success bool) {
	f.probing.Store(!success)
	if success {
		f.matched(term, end)
	}
}

// matched records that the follower's log equals the leader's up to the index end.
func (f *follower) matched(term, end uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if term != f.term {
		return
	}
	f.match = max(f.match, end)
	if !f.markTime.IsZero() && f.match >= f.markIndex {
		f.caughtUp, f.markTime = f.markTime, time.Time{}
		if f.notify != nil {
			f.notify()
			f.notify = nil
		}
	}
}

// AfterCatchUp calls notify once, when a follower next reaches what was the end of the leader's log. It replaces an
// earlier function for that follower. notify must not block or use the endpoint.
func (e *Endpoint) AfterCatchUp(target uint64, notify func()) {
	f := e.follower(target)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.notify = notify
}

// Progress returns a follower's replication state in the current term. The result match is the highest index up to
// which the follower's log is known to equal the leader's. The result last is the latest time at which the follower had
// the leader's whole log, or zero. ok is false until the follower has responded.
func (e *Endpoint) Progress(target uint64) (match uint64, last time.Time, ok bool) {
	e.mu.Lock()
	f := e.followers[target]
	e.mu.Unlock()
	if f == nil {
		return 0, time.Time{}, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.match, f.caughtUp, f.match > 0 || !f.caughtUp.IsZero()
}

// target is a resolved Raft address.
type target struct {
	peer     *peer
	route    route
	follower *follower
}

// target resolves an address and caches the result.
func (e *Endpoint) target(a raft.ServerAddress) (*target, error) {
	if t, ok := e.targets.Load(a); ok {
		return t.(*target), nil
	}
	node, replica, err := ParseAddress(a)
	if err != nil {
		return nil, err
	}
	p, err := e.m.peer(node)
	if err != nil {
		return nil, err
	}
	t := &target{peer: p, route: route{target: replica, source: e.replica}, follower: e.follower(replica)}
	e.targets.Store(a, t)
	return t, nil
}

// await waits up to ConnectWait for a link to the peer, or until the endpoint is closed.
func (e *Endpoint) await(p *peer) (*link, error) {
	return p.await(context.Background(), e.ctx.Done(), e.m.o.ConnectWait, false)
}

// ask sends a small request and waits for the answer. Without a link, it waits only for one attempt to connect. A
// pre-vote that waited for a broker's return would start a rival to the failover driver's election.
func (e *Endpoint) ask(a raft.ServerAddress, h header, expect frameType, body func(route) []byte) ([]byte, error) {
	t, err := e.target(a)
	if err != nil {
		return nil, err
	}
	l, err := t.peer.await(context.Background(), e.ctx.Done(), e.m.o.ConnectWait, true)
	if err != nil {
		return nil, err
	}
	return e.askOn(l, h, expect, body(t.route))
}

// askTwice sends a request that is safe to repeat. If the link is lost, it repeats the request on the next link,
// because Raft would do so only after seconds.
func (e *Endpoint) askTwice(await func() (*link, error), h header, expect frameType, body []byte) ([]byte, error) {
	for repeated := false; ; repeated = true {
		l, err := await()
		if err != nil {
			return nil, err
		}
		answer, err := e.askOn(l, h, expect, body)
		if repeated || !errors.Is(err, ErrDisconnected) {
			return answer, err
		}
		<-l.down // follows the failure of any of its connections
	}
}

func (e *Endpoint) askHeartbeat(t *target, h header, term uint64) ([]byte, error) {
	await := func() (*link, error) { return e.awaitFollower(t, term) }
	return e.askTwice(await, h, frameHeartbeatAnswer, appendHeartbeat(make([]byte, 0, heartbeatSize), t.route, term))
}

func (e *Endpoint) askOn(l *link, h header, expect frameType, body []byte) ([]byte, error) {
	timeout := e.m.o.RPCTimeout
	if h.typ == frameVote {
		timeout = e.m.o.AppendTimeout // the voter syncs its term and its vote
	}
	c := l.control
	if h.typ != frameHeartbeat {
		c = l.election
	}
	w := make(waiter, 1)
	id, err := c.register(&request{expect: expect, timeout: timeout, done: w.done})
	if err != nil {
		return nil, err
	}
	h.id = id
	if err := c.send(h, body); err != nil {
		c.forget(id)
		return nil, err
	}
	select {
	case res := <-w:
		return res.body, res.err
	case <-e.ctx.Done():
		c.forget(id)
		return nil, ErrClosed
	}
}

// RequestVote implements raft.Transport. Raft asks each voter only once in a term, so the request is repeated for as
// long as the voter is absent and this replica is a candidate.
func (e *Endpoint) RequestVote(_ raft.ServerID, a raft.ServerAddress, q *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t, err := e.target(a)
	if err != nil {
		return err
	}
	for pause := (retry.Backoff{Min: 20 * time.Millisecond, Max: lazyUnknownPause}); ; {
		err := e.requestVote(t, q, resp)
		absent := errors.Is(err, ErrUnknownReplica) || errors.Is(err, ErrUnreachable)
		if !absent || !e.campaigns(q.Term) || pause.Wait(e.ctx) != nil {
			return err
		}
	}
}

func (e *Endpoint) requestVote(t *target, q *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	defer e.awaitVote(t.peer, q.Term)()
	h := header{typ: frameVote, kind: uint8(q.ProtocolVersion)}
	body := appendVote(nil, voteRequest{t.route, q.Term, q.LastLogIndex, q.LastLogTerm, q.LeadershipTransfer})
	b, err := e.askTwice(func() (*link, error) { return e.await(t.peer) }, h, frameVoteAnswer, body)
	if err != nil {
		return err
	}
	resp.Term, resp.Granted, err = parseVerdict(b)
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (e *Endpoint) RequestPreVote(_ raft.ServerID, a raft.ServerAddress, q *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	b, err := e.ask(a, header{typ: framePreVote, kind: uint8(q.ProtocolVersion)}, framePreVoteAnswer, func(r route) []byte {
		return appendVote(nil, voteRequest{route: r, term: q.Term, lastIndex: q.LastLogIndex, lastTerm: q.LastLogTerm})
	})
	if err != nil {
		return err
	}
	resp.Term, resp.Granted, err = parseVerdict(b)
	return err
}

// TimeoutNow implements raft.Transport.
func (e *Endpoint) TimeoutNow(_ raft.ServerID, a raft.ServerAddress, q *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	_, err := e.ask(a, header{typ: frameTimeoutNow, kind: uint8(q.ProtocolVersion)}, frameTimeoutNowAnswer,
		func(r route) []byte { return appendRoute(nil, r) })
	return err
}

// isHeartbeat reports whether q is one of Raft's heartbeats, which carry nothing but the term.
func isHeartbeat(q *raft.AppendEntriesRequest) bool {
	return q.PrevLogEntry == 0 && q.PrevLogTerm == 0 && len(q.Entries) == 0 && q.LeaderCommitIndex == 0
}

// AppendEntries implements raft.Transport.
func (e *Endpoint) AppendEntries(_ raft.ServerID, a raft.ServerAddress, q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if e.group.Stalled() {
		return ErrStalled
	}
	// A deposed leader must stop here, because Raft keeps sending heartbeats until awaitReplica returns.
	if !e.group.Leads(q.Term) {
		return raft.ErrNotLeader
	}
	t, err := e.target(a)
	if err != nil {
		return err
	}
	if isHeartbeat(q) {
		return e.beat(t, q, resp)
	}
	for {
		err := e.appendOnce(t, q, resp)
		if !errors.Is(err, ErrUnknownReplica) {
			t.follower.unknown.Store(nil)
		} else if e.awaitReplica(t, q) {
			continue
		}
		if err != nil {
			e.resumeReplication()
		}
		return err
	}
}

const (
	minUnknownPause = 2 * time.Millisecond
	// From lazyUnknownPause on, the pauses grow slowly, and the polls of many groups are sent together.
	lazyUnknownPause = 200 * time.Millisecond
	maxUnknownPause  = 5 * time.Second
)

// unknownPause returns the pause before the next poll of a replica that has been missing for the given time.
func unknownPause(missing time.Duration) time.Duration {
	return max(minUnknownPause, min(missing, lazyUnknownPause), min(missing/8, maxUnknownPause))
}

// awaitReplica waits up to ConnectWait for a broker to open a replica that the broker reported as unknown. Usually the
// replica is just being opened, and after a failed request Raft would wait up to 10 s before it retries.
//
// awaitReplica polls with heartbeats. The new replica takes a heartbeat as proof of leadership, so polling stops when
// this replica no longer leads. The pauses grow with the time that the replica has been missing, because some replicas
// never appear.
func (e *Endpoint) awaitReplica(t *target, q *raft.AppendEntriesRequest) bool {
	start := time.Now()
	since := t.follower.unknown.Load()
	if since == nil {
		since = &start
		t.follower.unknown.Store(since)
	}
	h := header{typ: frameHeartbeat, kind: uint8(q.ProtocolVersion)}
	for time.Since(start) < e.m.o.ConnectWait {
		pause := unknownPause(time.Since(*since))
		if pause >= lazyUnknownPause {
			h.flags = flagLazy
		}
		if retry.Sleep(e.ctx, pause) != nil {
			return false
		}
		if e.group.Stalled() || !e.group.Leads(q.Term) {
			return false
		}
		_, err := e.askHeartbeat(t, h, q.Term)
		if !errors.Is(err, ErrUnknownReplica) {
			return e.group.Leads(q.Term)
		}
	}
	return false
}

// appendOnce sends an AppendEntries and waits for the answer.
func (e *Endpoint) appendOnce(t *target, q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	l, err := e.awaitFollower(t, q.Term)
	if err != nil {
		return err
	}
	type outcome struct {
		resp raft.AppendEntriesResponse
		err  error
	}
	ch := make(chan outcome, 1)
	c, done := e.appendConn(l, t.follower, q)
	defer done()
	id, err := e.sendAppend(c, t, q, false, func(resp raft.AppendEntriesResponse, err error) {
		ch <- outcome{resp, err}
	})
	if err != nil {
		return err
	}
	select {
	case o := <-ch:
		if o.err == nil {
			*resp = o.resp
		}
		return o.err
	case <-e.ctx.Done():
		c.forget(id)
		return ErrClosed
	}
}

// beat sends a heartbeat. A heartbeat at the regular interval may be batched with the heartbeats of other groups. An
// earlier heartbeat verifies leadership for a waiting caller, and is sent immediately.
func (e *Endpoint) beat(t *target, q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	h := header{typ: frameHeartbeat, kind: uint8(q.ProtocolVersion)}
	if t.follower.regular(time.Now()) && !e.group.Verifying() {
		h.flags |= flagLazy
	}
	b, err := e.askHeartbeat(t, h, q.Term)
	if err != nil {
		return err
	}
	return parseAppendAnswer(b, resp)
}

// regularBeat is the minimum time since the previous heartbeat for a heartbeat to count as regular, which allows
// batching. Raft sends regular heartbeats at intervals of a tenth to a fifth of its heartbeat timeout, which defaults
// to 10 s. With a shorter timeout, all heartbeats are sent immediately, which is correct but costs more.
const regularBeat = 900 * time.Millisecond

// regular records a heartbeat, and reports whether it comes at the regular interval.
func (f *follower) regular(now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	regular := now.Sub(f.lastBeat) > regularBeat
	f.lastBeat = now
	return regular
}
