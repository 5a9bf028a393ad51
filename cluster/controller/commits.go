package controller

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/iolock"
)

// Raft sends the commit index to a follower only with the next entry, or after CommitTimeout. A change of the metadata
// waits until every broker has applied it, so the leader must tell the followers immediately. It does so with an empty
// AppendEntries on Raft's own pipeline, which writes nothing to any disk. A follower without a pipeline, or one that
// misses the request, learns the commit index from Raft.

// commits is what this member knows about committed entries and about the requests that it has sent as the leader.
type commits struct {
	newest atomic.Pointer[entryID] // the last entry that Raft has passed to the state machine

	mu sync.Mutex // guards matched
	// matched holds each follower's last successful request outside a pipeline. Its next pipeline continues from there.
	matched map[raft.ServerID]raft.AppendEntriesRequest
}

type entryID struct{ index, term uint64 }

// in returns the index of the newest committed entry if it belongs to the given term, and otherwise 0. A deposed leader
// may learn about commits of a later term while its pipelines still run. It must not send these, because its followers
// may have other entries at the same indexes.
func (c *commits) in(term uint64) uint64 {
	if e := c.newest.Load(); e != nil && e.term == term {
		return e.index
	}
	return 0
}

// following returns an empty request that continues where q ends. It carries the commit index that the follower has
// after q, because a follower limits the commit index to the end of a request (safety rule 4).
func following(q *raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	next := *q
	if n := len(q.Entries); n > 0 {
		next.PrevLogEntry, next.PrevLogTerm, next.Entries = q.Entries[n-1].Index, q.Entries[n-1].Term, nil
	}
	next.LeaderCommitIndex = min(next.LeaderCommitIndex, next.PrevLogEntry)
	return next
}

// AppendEntries implements raft.Transport.
func (g *guarded) AppendEntries(
	id raft.ServerID, target raft.ServerAddress, q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	err := g.Endpoint.AppendEntries(id, target, q, resp)
	if next := following(q); err == nil && resp.Success && next.PrevLogEntry > 0 { // a heartbeat names no entry
		c := &g.c.commits
		c.mu.Lock()
		defer c.mu.Unlock()
		c.matched[id] = next
	}
	return err
}

// AppendEntriesPipeline implements raft.Transport.
func (g *guarded) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	c := &g.c.commits
	c.mu.Lock()
	p := &commitPipeline{commits: c, next: c.matched[id], closed: make(chan struct{})}
	delete(c.matched, id)
	c.mu.Unlock()
	var err error
	if p.AppendPipeline, err = g.Endpoint.AppendEntriesPipeline(id, target); err != nil {
		return nil, err
	}
	go p.follow(g.c.Changed)
	return p, nil
}

// commitPipeline is a pipeline to one follower that also sends each new commit index.
type commitPipeline struct {
	raft.AppendPipeline
	commits   *commits
	closed    chan struct{}
	closeOnce sync.Once

	mu   iolock.Mutex              // orders the requests, and guards next
	next raft.AppendEntriesRequest // see following
}

// AppendEntries sends a request of Raft, which may have read the commit index just before it advanced.
func (p *commitPipeline) AppendEntries(
	q *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) (raft.AppendFuture, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	q.LeaderCommitIndex = max(q.LeaderCommitIndex, p.commits.in(q.Term))
	known := p.next.LeaderCommitIndex
	p.next = following(q)
	future, err := p.AppendPipeline.AppendEntries(q, resp)

	// If the entries were sent early, this request is not sent, and neither is its commit index.
	if err == nil && len(q.Entries) > 0 {
		p.next.LeaderCommitIndex = min(p.next.LeaderCommitIndex, known)
		p.sendCommitLocked()
	}
	return future, err
}

// follow calls sendCommit after each change of the image, until the pipeline is closed.
func (p *commitPipeline) follow(changed func() <-chan struct{}) {
	for {
		next := changed()
		p.sendCommit()
		select {
		case <-next:
		case <-p.closed:
			return
		}
	}
}

// sendCommit sends the commit index unless the follower already has it.
func (p *commitPipeline) sendCommit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sendCommitLocked()
}

func (p *commitPipeline) sendCommitLocked() {
	commit := min(p.commits.in(p.next.Term), p.next.PrevLogEntry)
	if commit <= p.next.LeaderCommitIndex {
		return
	}
	p.next.LeaderCommitIndex = commit
	// After a failure, Raft's next request fails too or carries the commit index.
	_, _ = p.AppendPipeline.AppendEntries(new(p.next), new(raft.AppendEntriesResponse))
}

func (p *commitPipeline) Close() error {
	p.closeOnce.Do(func() { close(p.closed) })
	return p.AppendPipeline.Close()
}
