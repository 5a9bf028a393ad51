package group

import (
	"context"
	"errors"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// SyncGroup (versions 0-5) returns a member's assignment, which the group leader supplies in its own SyncGroup. It
// waits until the assignment is available. The coordinator takes ownership of req.
func (c *Coordinator) SyncGroup(ctx context.Context, req *kmsg.SyncGroupRequest) *kmsg.SyncGroupResponse {
	if PlainID(req.Group) == "" {
		return syncError(kerr.InvalidGroupID)
	}
	s, err := c.lead(req.Group)
	if err != nil {
		return syncError(err)
	}
	wait := make(chan *kmsg.SyncGroupResponse, 1)
	err = s.decide(ctx, req.Group, func(g *group) error {
		s.sync(g, req, wait)
		return nil
	})
	var resp *kmsg.SyncGroupResponse
	if err == nil {
		resp, err = answered(ctx, s, wait)
	}
	if err != nil {
		return syncError(err)
	}
	return resp
}

func (s *shard) sync(g *group, req *kmsg.SyncGroupRequest, wait chan<- *kmsg.SyncGroupResponse) {
	if s.hasConsumers(g) {
		s.syncConsumers(g, req, wait)
		return
	}
	k := g.classic
	m, err := k.validate(req.MemberID, req.InstanceID)
	switch {
	case err != nil:
	case req.Generation != k.generation:
		err = kerr.IllegalGeneration
	case differs(req.ProtocolType, k.protocolType) || differs(req.Protocol, k.protocol):
		err = kerr.InconsistentGroupProtocol
	case k.phase == phasePreparing:
		err = kerr.RebalanceInProgress
	case k.phase == phaseEmpty:
		err = kerr.UnknownMemberID
	}
	if err != nil {
		wait <- syncError(err)
		return
	}
	if delete(k.syncing, m.id); len(k.syncing) == 0 {
		k.syncAlarm.stop()
	}
	if k.phase == phaseStable {
		wait <- k.synced(m)
		return
	}
	if m.sync != nil { // a retry replaces the waiting request
		k.answerSync(m, syncError(kerr.RebalanceInProgress))
	}
	m.sync = wait
	if m.id == k.leader {
		s.assign(g, req.GroupAssignment)
	}
}

// differs reports whether the client named a different protocol. Older clients name none.
func differs(theirs *string, ours string) bool { return theirs != nil && *theirs != ours }

// assign logs the group leader's assignments and sends them to the waiting members. A member that the leader omitted
// gets an empty assignment.
func (s *shard) assign(g *group, assignments []kmsg.SyncGroupRequestGroupAssignment) {
	k := g.classic
	for _, m := range k.order {
		m.assignment = nil
	}
	for i := range assignments {
		if m := k.members[assignments[i].MemberID]; m != nil {
			m.assignment = assignments[i].MemberAssignment
		}
	}
	if err := s.lead.Append(classicRecord(g.id, k.record())); err != nil {
		s.c.log.Log(context.Background(), appendFailureLevel(err), "Cannot log a group's assignments",
			"group", g.id, "generation", k.generation, "err", err)
		s.cancelSyncs(g, err)
		s.prepare(g, "the assignments could not be logged")
		return
	}
	k.enter(phaseStable, s.c.now())
	s.c.rebalances.Add(1)
	for _, m := range k.order {
		if k.answerSync(m, k.synced(m)) {
			s.session(g, m, m.session)
		}
	}
}

// cancelSyncs discards the generation's assignments and fails the waiting SyncGroup requests.
func (s *shard) cancelSyncs(g *group, err error) {
	for _, m := range g.classic.order {
		m.assignment = nil
		if g.classic.answerSync(m, syncError(err)) {
			s.session(g, m, m.session)
		}
	}
}

// expireSyncs removes the members that did not send SyncGroup in time.
func (s *shard) expireSyncs(g *group, generation int32) {
	k := g.classic
	if generation != k.generation || k.phase != phaseCompleting && k.phase != phaseStable || len(k.syncing) == 0 {
		return
	}
	for id := range k.syncing {
		s.c.log.Info("Removing a group member that sent no SyncGroup", "group", g.id, "member", id)
		s.removeMember(g, id)
	}
	s.prepare(g, "members sent no SyncGroup")
}

// appendFailureLevel returns the log level for a failed append. Every planned stop moves coordinators.
func appendFailureLevel(err error) slog.Level {
	if errors.Is(err, kerr.NotCoordinator) {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}
