package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// A snapshot uses its own connection, so that it delays nothing else and TCP provides flow control:
//
//	leader                          follower
//	handshake, class snapshot  -->
//	frameSnapshot              -->  checks (safety rule 6)
//	                           <--  frameSnapshotAnswer or frameRefusal: the end
//	                           <--  frameSnapshotGo: Raft wants it
//	size bytes                 -->
//	                           <--  frameSnapshotAnswer or frameRefusal
//
// Each read and write must make progress within Options.AppendTimeout. The receiver also gives up when all connections
// from the sender are silent, because Raft can neither vote nor follow while it reads a snapshot.

// InstallSnapshot implements raft.Transport.
func (e *Endpoint) InstallSnapshot(_ raft.ServerID, a raft.ServerAddress, q *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := e.sendSnapshot(a, q, resp, data)
	if err != nil {
		e.resumeReplication()
	}
	return err
}

func (e *Endpoint) sendSnapshot(
	a raft.ServerAddress, q *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	t, err := e.target(a)
	if err != nil {
		return err
	}
	l, err := e.awaitFollower(t, q.Term)
	if err != nil {
		return err
	}
	c, err := e.m.dialConn(e.ctx, l.via, e.m.hello(classSnapshot, t.peer.node))
	if err != nil {
		return fmt.Errorf("install snapshot: %w", err)
	}
	defer c.fail(ErrClosed)
	stop := context.AfterFunc(e.ctx, func() { c.fail(ErrClosed) })
	defer stop()
	over := make(chan struct{})
	defer close(over)
	// Abort when the link to the broker is lost. A dead receiver would otherwise be detected only after minutes.
	go func() {
		select {
		case <-l.down:
			c.fail(l.err)
		case <-over:
		}
	}()
	body := appendSnapshot(nil, t.route, q)
	h := header{length: uint32(len(body)), typ: frameSnapshot, kind: uint8(q.ProtocolVersion), id: 1}
	w := progressWriter{c}
	if _, err := w.Write(append(appendHeader(nil, h), body...)); err != nil {
		return fmt.Errorf("install snapshot: %w", err)
	}
	typ, body, err := c.readSnapshotFrame()
	if err != nil {
		return fmt.Errorf("install snapshot: %w", err)
	}
	if typ == frameSnapshotGo {
		to := io.Writer(w)
		if th := e.throttleOf(t, q.Term, q.LastLogIndex); th != nil {
			to = &throttledWriter{w: w, th: th, f: t.follower, e: e, c: c}
		}
		n, err := io.CopyN(to, data, q.Size)
		if err != nil {
			return fmt.Errorf("install snapshot: %d of %d bytes sent: %w", n, q.Size, err)
		}
		if typ, body, err = c.readSnapshotFrame(); err != nil {
			return fmt.Errorf("install snapshot: %w", err)
		}
	}
	if typ != frameSnapshotAnswer {
		return fmt.Errorf("install snapshot: %w: type %d", errMalformed, typ)
	}
	resp.Term, resp.Success, err = parseVerdict(body)
	if err == nil && resp.Success {
		f := t.follower
		f.sent(q.Term, e.group.LastIndex(), time.Now())
		f.matched(q.Term, q.LastLogIndex)
	}
	return err
}

// readSnapshotFrame reads the next frame of a snapshot connection. It returns a refusal as an error.
func (c *conn) readSnapshotFrame() (frameType, []byte, error) {
	r := progressReader{c}
	b := make([]byte, headerSize)
	if _, err := io.ReadFull(r, b); err != nil {
		return 0, nil, err
	}
	h, err := parseHeader(b, c.m.o.MaxFrameBytes)
	if err != nil {
		return 0, nil, err
	}
	if h.length > 1<<20 {
		return 0, nil, errMalformed
	}
	body := make([]byte, h.length)
	if _, err := io.ReadFull(r, body); err != nil {
		return 0, nil, err
	}
	if h.typ == frameRefusal {
		return 0, nil, &RemoteError{Node: c.peer.node, Code: h.kind, Msg: string(body)}
	}
	if h.typ == frameSnapshot { // prepend the protocol version from the header
		return h.typ, append([]byte{h.kind}, body...), nil
	}
	return h.typ, body, nil
}

// progressReader and progressWriter set a new deadline for each operation. The leader waits ten times as long for the
// response, because installing a snapshot can be slow.
type progressReader struct{ c *conn }

func (r progressReader) Read(b []byte) (int, error) {
	d := r.c.m.o.AppendTimeout
	if r.c.outbound {
		d *= 10
	}
	_ = r.c.nc.SetReadDeadline(time.Now().Add(d))
	n, err := r.c.br.Read(b)
	if n > 0 {
		r.c.markReceived()
	}
	r.c.m.counts.received[classSnapshot].Add(uint64(n))
	return n, err
}

type progressWriter struct{ c *conn }

func (w progressWriter) Write(b []byte) (int, error) {
	_ = w.c.nc.SetWriteDeadline(time.Now().Add(w.c.m.o.AppendTimeout))
	n, err := w.c.nc.Write(b)
	w.c.m.counts.sent[classSnapshot].Add(uint64(n))
	return n, err
}

// snapshotIn is an InstallSnapshot on the follower's side.
type snapshotIn struct {
	req  *raft.InstallSnapshotRequest
	done chan raft.RPCResponse // capacity 1
}

// serveSnapshot serves an inbound snapshot connection.
func (m *Mux) serveSnapshot(c *conn) error {
	stop := context.AfterFunc(m.ctx, func() { c.fail(ErrClosed) })
	defer stop()
	typ, body, err := c.readSnapshotFrame()
	if err != nil {
		return err
	}
	if typ != frameSnapshot {
		return fmt.Errorf("%w: type %d on a snapshot connection", errMalformed, typ)
	}
	r, q, err := parseSnapshot(body[1:])
	if err != nil {
		return err
	}
	it := &inbound{
		c: c, h: header{typ: frameSnapshot, kind: body[0], id: 1}, route: r, src: []byte(Address(c.peer.node, r.source)),
		snap: &snapshotIn{req: q, done: make(chan raft.RPCResponse, 1)},
	}
	q.RPCHeader = it.rpcHeader()
	q.Leader = q.Addr
	e, err := m.endpointFor(c, r)
	if err == nil && !e.requests.push(it) {
		err = e.full()
	}
	var res raft.RPCResponse
	if err != nil {
		res.Error = err
	} else {
		res = <-it.snap.done
	}
	w := progressWriter{c}
	h := header{typ: frameSnapshotAnswer, id: 1}
	if res.Error != nil {
		text := res.Error.Error()
		text = text[:min(len(text), 2000)]
		h = header{typ: frameRefusal, id: 1, kind: uint8(codeOf(res.Error)), length: uint32(len(text))}
		_, err = w.Write(append(appendHeader(nil, h), text...))
		return errors.Join(res.Error, err)
	}
	resp := res.Response.(*raft.InstallSnapshotResponse)
	h.length = verdictSize
	_, err = w.Write(appendVerdict(appendHeader(nil, h), resp.Term, resp.Success))
	return err
}

// processSnapshot handles a snapshot, and blocks the group's other requests meanwhile. It first calls e.probe, to
// ensure that all earlier requests are answered and that the sender still leads. A snapshot from a deposed leader
// therefore never empties a log.
func (e *Endpoint) processSnapshot(it *inbound) {
	q := it.snap.req
	resp, err := e.probe(it, q.Term)
	if err != nil || !resp.Success {
		r := raft.RPCResponse{Error: err}
		if err == nil {
			r.Response = &raft.InstallSnapshotResponse{Term: resp.Term}
		}
		e.finish(it, r)
		return
	}
	log := e.m.log.With("replica", e.addr, "from", it.from(), "index", q.LastLogIndex, "term", q.LastLogTerm)
	switch decideSnapshot(e.group, q.LastLogIndex, q.LastLogTerm) {
	case snapshotHave:
		e.finish(it, raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Term: resp.Term, Success: true}})
		return
	case snapshotUnproven:
		e.finish(it, raft.RPCResponse{Error: fmt.Errorf("transport: the term of the local entry %d of %s is not known", q.LastLogIndex, e.addr)})
		return
	case snapshotWipe:
		log.Warn("log diverges from the leader's snapshot and is emptied", "last_index", e.group.LastIndex())
		err := ErrWiped
		if werr := e.group.WipeForSnapshot(q.LastLogIndex, q.LastLogTerm); werr != nil {
			err = fmt.Errorf("empty the log of %s for a snapshot: %w", e.addr, werr)
		}
		e.finish(it, raft.RPCResponse{Error: err})
		return
	}
	log.Info("receiving a snapshot", "size", q.Size)
	if _, err := (progressWriter{it.c}).Write(appendHeader(nil, header{typ: frameSnapshotGo, id: 1})); err != nil {
		e.finish(it, raft.RPCResponse{Error: err})
		return
	}
	e.finish(it, e.roundTrip(it, raft.RPC{Command: q, Reader: io.LimitReader(progressReader{it.c}, q.Size)}))
}
