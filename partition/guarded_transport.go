package partition

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"
)

// guardedTransport wraps Raft's transport. It blocks vote requests while this replica's log lacks entries that it has
// acknowledged (safety rule 6). It also records which requests the followers have accepted (rule 16), paces the
// requests to full followers (rule 14), and makes Close idempotent.
type guardedTransport struct {
	raft.Transport
	resender
	p    *Partition
	once sync.Once
}

// guardedPreVote is a guardedTransport over a transport that supports pre-votes.
type guardedPreVote struct {
	*guardedTransport
	pre raft.WithPreVote
}

var errMayNotVote = errors.New("partition: the log does not reach what this replica acknowledged")

// guarded is a guardedTransport or a guardedPreVote.
type guarded interface {
	raft.Transport
	failing(follower Replica) *failingFollower
}

func guardTransport(p *Partition, t raft.Transport) guarded {
	g := &guardedTransport{Transport: t, p: p, closed: make(chan struct{})}
	if pre, ok := t.(raft.WithPreVote); ok {
		return &guardedPreVote{g, pre}
	}
	return g
}

// AppendEntries records accepted requests, including heartbeats, for VerifyLeader.
func (g *guardedTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	n := g.p.verify.acks.asked.Add(1)
	err := g.Transport.AppendEntries(id, to, args, resp)
	if err == nil && resp.Success {
		g.p.verify.acks.accept(id, args.Term, n)
	}
	if err == nil && !resp.Success {
		err = g.sendShortSnapshot(id, to, args, resp)
	}
	if err == nil {
		err = g.pace(id, args, resp)
	}
	return err
}

func (g *guardedTransport) RequestVote(id raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse,
) error {
	if !g.p.integrity.mayVote() {
		return errMayNotVote
	}
	return g.Transport.RequestVote(id, to, args, resp)
}

func (g *guardedPreVote) RequestPreVote(id raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse,
) error {
	if !g.p.integrity.mayVote() {
		return errMayNotVote
	}
	if err := g.p.group.beginPreVote(args.Term); err != nil {
		return err
	}
	return g.pre.RequestPreVote(id, to, args, resp)
}

func (g *guardedTransport) Close() (err error) {
	g.once.Do(func() {
		close(g.closed)
		if c, ok := g.Transport.(raft.WithClose); ok {
			err = c.Close()
		}
	})
	return err
}
