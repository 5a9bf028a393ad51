package transport

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// errPipeline means that a request of the pipeline failed. Raft then falls back to single requests.
var errPipeline = errors.New("transport: pipeline broken")

// errBehind makes Raft stop pipelining to a follower that is far behind. In a pipeline, Raft sends at most 256 entries
// each time the leader appends an entry or CommitTimeout passes, so catching up would take minutes. Without a pipeline,
// Raft sends one request after another until the follower has caught up.
var errBehind = errors.New("transport: the follower is too far behind for a pipeline")

// behindEntries is the lag that causes errBehind. It exceeds the leader's in-flight limit, so normal load stays in the
// pipeline.
const behindEntries = 512

// pipeline implements raft.AppendPipeline on one connection.
//
// Only the follower's actual responses are sent on the Consumer channel, because Raft treats anything on that channel
// as contact with the follower and extends the leader's lease. After an error the next AppendEntries fails, and Raft
// leaves the pipeline.
//
// Raft sends an empty AppendEntries after each CommitTimeout. If such a request carries no new information, it is
// dropped without a response, except once per Options.Repeat. Heartbeats already show that the follower is alive.
type pipeline struct {
	e     *Endpoint
	c     *conn
	t     *target
	slots chan struct{} // one per request in flight
	out   chan raft.AppendFuture

	mu           sync.Mutex // guards the fields below
	err          error
	followerView followerView
	sent         uint64         // the last entry that was queued on the connection
	early        []*earlyAppend // sent, and not yet requested by Raft
	closed       chan struct{}
}

// followerView is what the follower has acknowledged: the index up to which its log matches the leader's (end), and the
// commit index that it knows (commit).
type followerView struct {
	term, end, commit uint64
	at                time.Time // when the acknowledged request was sent
}

// AppendEntriesPipeline implements raft.Transport.
func (e *Endpoint) AppendEntriesPipeline(_ raft.ServerID, a raft.ServerAddress) (raft.AppendPipeline, error) {
	t, err := e.target(a)
	if err != nil {
		return nil, err
	}
	l, err := e.await(t.peer)
	if err != nil {
		return nil, err
	}
	last := e.group.LastIndex()
	if t.follower.farBehind(last) || t.follower.awaitsOpening(last) {
		return nil, raft.ErrPipelineReplicationNotSupported // Raft asks again after the next request
	}
	p := &pipeline{
		e: e, c: l.laneOf(e.replica), t: t, slots: make(chan struct{}, e.m.o.Window),
		closed: make(chan struct{}), out: make(chan raft.AppendFuture, 2*e.m.o.Window),
	}
	e.pipelines.add(p)
	return p, nil
}

// AppendEntries waits while the window is full.
func (p *pipeline) AppendEntries(q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if p.e.group.Stalled() {
		return nil, ErrStalled
	}
	if p.e.group.LastIndex() > lastEntry(q)+behindEntries {
		return nil, errBehind
	}
	if len(q.Entries) >= fullRequest {
		p.e.resumeReplication()
	}
	if p.nothingNew(q) {
		return droppedAppend(q, resp), nil
	}
	select {
	case p.slots <- struct{}{}:
	default:
		select {
		case p.slots <- struct{}{}:
		case <-p.closed:
			return nil, raft.ErrPipelineShutdown
		case <-p.c.done:
			return nil, fmt.Errorf("%w: %s", ErrDisconnected, p.c)
		case <-p.e.ctx.Done():
			return nil, ErrClosed
		}
	}
	// The channel p.out has room for two windows of responses: one for the requests in flight, and one for responses
	// that Raft has not consumed yet.
	for len(p.out) >= p.e.m.o.Window && p.failed() == nil {
		select {
		case <-time.After(time.Millisecond):
		case <-p.closed:
			return nil, raft.ErrPipelineShutdown
		case <-p.c.done:
			return nil, fmt.Errorf("%w: %s", ErrDisconnected, p.c)
		case <-p.e.ctx.Done():
			return nil, ErrClosed
		}
	}
	if err := p.failed(); err != nil {
		<-p.slots
		return nil, err
	}
	f := &appendFuture{start: time.Now(), req: q, resp: resp, commit: q.LeaderCommitIndex}
	f.done.Add(1)
	if q = p.unsent(f); q == nil {
		return f, nil
	}
	finish := func(r raft.AppendEntriesResponse, err error) { p.finish(f, r, err) }
	if _, err := p.e.sendAppend(p.c, p.t, q, len(f.req.Entries) == 0, finish); err != nil {
		p.fail(err)
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sent = max(p.sent, lastEntry(q))
	return f, nil
}

// nothingNew reports whether the follower has recently acknowledged an equivalent request on this pipeline.
func (p *pipeline) nothingNew(q *raft.AppendEntriesRequest) bool {
	if len(q.Entries) > 0 || p.c.ctx.Err() != nil || p.e.ctx.Err() != nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err == nil && q.PrevLogEntry == p.followerView.end && q.LeaderCommitIndex <= p.followerView.commit &&
		time.Since(p.followerView.at) < p.e.m.o.Repeat
}

func (p *pipeline) failed() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

func (p *pipeline) fail(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = fmt.Errorf("%w: %w", errPipeline, err)
		p.e.resumeReplication() // Raft notices the failure only when it sends again
	}
}

func (p *pipeline) finish(f *appendFuture, r raft.AppendEntriesResponse, err error) {
	if err != nil {
		p.fail(err)
		f.err = err
	} else {
		*f.resp = r
		if !r.Success || r.Term > f.req.Term { // Raft reads no answer after this one
			p.fail(errRefused)
		}
	}
	f.done.Done()
	if err == nil {
		p.deliver(f)
	}
	<-p.slots
}

// deliver passes a response to Raft, unless the response to later entries, which were sent early, has overtaken it.
// Raft would take that follower for one that lags.
func (p *pipeline) deliver(f *appendFuture) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if end := lastEntry(f.req); f.resp.Success {
		if end < p.followerView.end {
			return
		}
		p.followerView = followerView{term: f.req.Term, end: end, commit: min(f.commit, end), at: f.start}
	}
	p.out <- f // never blocks, because AppendEntries leaves room in the channel
}

func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.out }

// Close abandons the requests in flight. Their responses are dropped.
func (p *pipeline) Close() error {
	p.e.pipelines.remove(p)
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.closed:
	default:
		close(p.closed)
		p.e.resumeReplication()
	}
	return nil
}

type appendFuture struct {
	start  time.Time
	req    *raft.AppendEntriesRequest
	resp   *raft.AppendEntriesResponse
	commit uint64 // the commit index that was sent
	done   sync.WaitGroup
	err    error
}

// errDropped is the result of a request that was not sent because it carried nothing new. Raft never sees it, because
// it reads only futures that arrive on Consumer.
var errDropped = errors.New("transport: nothing new to tell")

func droppedAppend(q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) raft.AppendFuture {
	return &appendFuture{start: time.Now(), req: q, resp: resp, err: errDropped}
}

func (f *appendFuture) Error() error {
	f.done.Wait()
	return f.err
}
func (f *appendFuture) Start() time.Time                      { return f.start }
func (f *appendFuture) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *appendFuture) Response() *raft.AppendEntriesResponse { return f.resp }
