package transport

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Raft replicates entries only after the leader has synced them, so the syncs of leader and follower would add up. The
// leader's log store therefore sends the entries early, before its sync. The pipeline keeps the follower's response
// until Raft asks to send the same entries, so nothing is committed sooner than it is durable on the leader (safety
// rule 26).

// maxEarlyRequests limits the early requests to one follower that Raft has not asked for yet.
const maxEarlyRequests = 4

// maxEarlyAge is the age at which an early request must be confirmed by an empty one. Raft takes a response as proof
// that the follower still follows it, but another leader may have been elected during a long sync.
const maxEarlyAge = 100 * time.Millisecond

// earlyAppend is an AppendEntries that was sent before Raft asked for it.
type earlyAppend struct {
	part appendPart
	sent time.Time

	// Guarded by pipeline.mu. The goroutine that sets the second of future and answered completes the future.
	future   *appendFuture
	answered bool
	resp     raft.AppendEntriesResponse
	err      error
}

func (a *earlyAppend) end() uint64 { return a.part.prevIndex + uint64(a.part.count) }

// pipelineSet holds the open pipelines of an endpoint.
type pipelineSet struct {
	mu   sync.Mutex
	open []*pipeline
}

func (s *pipelineSet) add(p *pipeline) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = append(s.open, p)
}

func (s *pipelineSet) remove(p *pipeline) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = slices.DeleteFunc(s.open, func(o *pipeline) bool { return o == p })
}

// SendEarly sends entries that the leader is about to sync to each follower to which all earlier entries were sent.
// The entries follow the index prev, and all of them, including prev, are of the leader's term. Each frame is one entry
// as Group.EncodeEntries encodes it. The caller must never store other entries at these indexes in this term.
//
// SendEarly does not block, and does not retain the frames.
func (e *Endpoint) SendEarly(term, prev, commit uint64, frames [][]byte) {
	size := 0
	for _, f := range frames {
		size += len(f)
	}
	if size > e.m.o.MaxPartBytes || e.ctx.Err() != nil {
		return
	}
	part := appendPart{term: term, prevIndex: prev, prevTerm: term, commit: commit, count: uint32(len(frames))}
	e.pipelines.mu.Lock()
	defer e.pipelines.mu.Unlock()
	for _, p := range e.pipelines.open {
		part.route = p.t.route
		p.sendEarly(part, frames, headerSize+appendPartSize+size)
	}
}

// sendEarly sends the entries if the follower is ready for them and the windows have room. A follower that was sent the
// whole log has nothing left to copy, so no throttle applies.
func (p *pipeline) sendEarly(part appendPart, frames [][]byte, size int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil || len(p.early) == maxEarlyRequests || p.followerView.term != part.term || p.sent != part.prevIndex {
		return
	}
	f, space := p.t.follower, p.e.spaceFor(p.c, p.t.follower, size)
	if !space.tryAcquire(p.c, f) {
		return
	}
	a := &earlyAppend{part: part, sent: time.Now()}
	req := &request{
		expect: frameAppendAnswer, timeout: p.e.m.o.AppendTimeout, follower: f, term: part.term,
		parts: []sentPart{space},
		done:  func(_ header, body []byte, _ *buffer, err error) { p.answerEarly(a, body, err) },
	}
	id, err := p.c.register(req)
	if err != nil {
		req.release(p.c, true)
		return
	}
	buf := newBuffer(size)
	h := header{typ: frameAppend, flags: flagLastPart, kind: uint8(raft.ProtocolVersionMax), id: id}
	buf.b = appendAppendPart(appendHeader(buf.b, h), part)
	for _, frame := range frames {
		buf.b = append(buf.b, frame...)
	}
	if p.c.sendBuffer(buf) != nil {
		p.c.forget(id)
		return
	}
	p.e.m.o.Witness.Replicated()
	p.early, p.sent = append(p.early, a), a.end()
}

// answerEarly records the follower's response, and passes it on if Raft has asked for the entries.
func (p *pipeline) answerEarly(a *earlyAppend, body []byte, err error) {
	p.mu.Lock()
	if err == nil {
		err = parseAppendAnswer(body, &a.resp)
	}
	a.answered, a.err = true, err
	requested := a.future != nil
	p.mu.Unlock()
	if requested {
		p.finishEarly(a)
	}
}

func (p *pipeline) finishEarly(a *earlyAppend) {
	if a.err == nil {
		p.t.follower.answered(a.part.term, a.end(), a.resp.Success)
	}
	p.finish(a.future, a.resp, a.err)
}

// takeEarly removes the early requests that end within q, and returns the last of them, or nil. A follower that accepts
// it has accepted all earlier entries too.
func (p *pipeline) takeEarly(q *raft.AppendEntriesRequest) (last *earlyAppend) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.early) > 0 && p.early[0].end() <= lastEntry(q) {
		last = p.early[0]
		p.early = slices.Delete(p.early, 0, 1)
	}
	return last
}

// unsent returns what remains to be sent of f's request. If all of it was sent early, unsent returns nil, and the
// response to the early request completes f.
func (p *pipeline) unsent(f *appendFuture) *raft.AppendEntriesRequest {
	q := f.req
	a := p.takeEarly(q)
	if a == nil || a.end() <= q.PrevLogEntry {
		return q
	}
	n := int(a.end() - q.PrevLogEntry)
	if q.Entries[n-1].Term != a.part.term {
		return q
	}
	if len(q.Entries) > n || f.start.Sub(a.sent) > maxEarlyAge {
		rest := *q
		rest.PrevLogEntry, rest.PrevLogTerm, rest.Entries = a.end(), a.part.term, q.Entries[n:]
		return &rest
	}
	p.t.follower.sent(q.Term, p.e.group.LastIndex(), f.start)
	f.commit = a.part.commit
	p.mu.Lock()
	a.future = f
	answered := a.answered
	p.mu.Unlock()
	if answered {
		p.finishEarly(a)
	}
	return nil
}
