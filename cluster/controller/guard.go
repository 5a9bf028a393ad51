package controller

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/transport"
)

// guarded is a transport that keeps a member whose log was wiped from starting an election until it has caught up. The
// endpoint separately keeps that member from voting, by checking Group.HasConfiguration. The transport also sends
// commit indexes promptly; see commits.go.
type guarded struct {
	*transport.Endpoint
	c *Controller
}

var _ raft.WithPreVote = (*guarded)(nil) // without this interface, Raft silently disables pre-vote

var errMayNotVote = errors.New("controller: this member lost entries and may not stand for election yet")

func (g *guarded) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if !g.c.mayVote() {
		return errMayNotVote
	}
	return g.Endpoint.RequestVote(id, target, args, resp)
}

func (g *guarded) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if !g.c.mayVote() {
		return errMayNotVote
	}
	if err := g.c.election.beginPreVote(args.Term); err != nil {
		return err
	}
	return g.Endpoint.RequestPreVote(id, target, args, resp)
}
