package group

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Client is who sends a request.
type Client struct {
	ID   string // as it names itself
	Host string
	// Sees says whether the client may know of a topic. It decides what a pattern stands for. Nil: of all.
	Sees func(topic string) bool
}

const (
	// newMemberTimeout bounds the wait of a member that has not seen a generation: it cannot send heartbeats.
	newMemberTimeout = 5 * time.Minute
	// maxGroups of one partition of __consumer_offsets.
	maxGroups = 100_000
)

// JoinGroup (versions 0-9) makes the client a member of the next generation of a group and waits until it begins, until
// ctx ends (the answer then is of no use), or until this broker is no longer the coordinator. The request is the
// coordinator's from here on.
func (c *Coordinator) JoinGroup(ctx context.Context, client Client, req *kmsg.JoinGroupRequest) *kmsg.JoinGroupResponse {
	b := c.config()
	session := millis(req.SessionTimeoutMillis)
	switch {
	case req.Group == "":
		return joinError(req.MemberID, kerr.InvalidGroupID)
	case session < b.GroupMinSessionTimeout() || session > b.GroupMaxSessionTimeout():
		return joinError(req.MemberID, kerr.InvalidSessionTimeout)
	}
	s, err := c.lead(req.Group)
	if err != nil {
		return joinError(req.MemberID, err)
	}
	if req.Version < 1 {
		req.RebalanceTimeoutMillis = req.SessionTimeoutMillis
	}
	id := req.MemberID // a decision that ctx does not wait for may set another
	wait := make(chan *kmsg.JoinGroupResponse, 1)
	err = s.decide(ctx, req.Group, func(g *group) error {
		if ctx.Err() != nil {
			return kerr.RequestTimedOut // it went before its turn
		}
		s.join(g, client, req, wait)
		return nil
	})
	var resp *kmsg.JoinGroupResponse
	if err == nil {
		resp, err = answered(ctx, s, wait)
	}
	if err != nil {
		if ctx.Err() != nil { // not waited for; a join under way is decided before this
			_ = s.decide(ctx, req.Group, func(g *group) error { s.abandoned(g, wait); return nil })
		}
		return joinError(id, err)
	}
	return resp
}

// answered waits for the answer that a decision has promised, until this broker is no longer the coordinator or ctx ends.
func answered[T any](ctx context.Context, s *shard, wait <-chan T) (answer T, err error) {
	select {
	case answer = <-wait:
		return answer, nil
	case <-s.lead.Context().Done():
		return answer, kerr.NotCoordinator
	case <-ctx.Done():
		return answer, kerr.CoordinatorNotAvailable // the client is gone, or the broker is going
	}
}

// join takes a JoinGroup; it is answered by wait, now or when the generation begins.
func (s *shard) join(g *group, client Client, req *kmsg.JoinGroupRequest, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	refuse := func(memberID string, err error) { wait <- joinError(memberID, err) }
	var records []Record
	exists, groups := s.exists(g), 0
	s.lead.View(func(st *State) {
		groups = st.Len()
		if r := st.Group(g.id); r != nil && r.Consumer != nil {
			records = r.Consumer.tombstones(g.id)
		}
	})
	switch {
	case s.isShare(g):
		refuse(req.MemberID, kerr.InconsistentGroupProtocol)
		return
	case s.hasConsumers(g):
		s.joinConsumers(g, client, req, wait)
		return
	case !exists && req.MemberID != "":
		refuse(req.MemberID, kerr.UnknownMemberID)
		return
	case !exists && groups >= maxGroups:
		refuse(req.MemberID, kerr.PolicyViolation)
		return
	case !k.accepts(req.MemberID, s.c.config().GroupMaxSize()):
		s.dropOut(g, req.MemberID)
		refuse("", kerr.GroupMaxSizeReached)
		return
	case !k.supports(req.ProtocolType, req.Protocols):
		refuse(req.MemberID, kerr.InconsistentGroupProtocol)
		return
	}
	if !exists || len(records) > 0 { // a group of its own right from here on; what there was of the other protocol ends
		k.since = s.c.now().UnixMilli()
		if err := s.lead.Append(append(records, classicRecord(g.id, k.record()))...); err != nil {
			refuse(req.MemberID, err)
			return
		}
	}
	if req.MemberID == "" {
		s.joinNew(g, client, req, wait)
	} else {
		s.joinKnown(g, client, req, wait)
	}
}

// joinNew is the JoinGroup of one who has no id.
func (s *shard) joinNew(g *group, client Client, req *kmsg.JoinGroupRequest, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	id := newMemberID(client.ID, req.InstanceID)
	switch {
	case req.InstanceID != nil && k.static[*req.InstanceID] != "":
		s.replaceStatic(g, req, k.static[*req.InstanceID], id, wait)
	case req.InstanceID == nil && req.Version >= 4:
		// It is to come again with the id: then nobody is in the group whose client never heard of it.
		a := &alarm{}
		k.pending[id] = a
		s.arm(g, a, millis(req.SessionTimeoutMillis), func() {
			s.c.log.Info("Group forgets a member that was to join", "group", g.id, "member", id)
			s.dropOut(g, id)
		})
		wait <- joinError(id, kerr.MemberIDRequired)
	default:
		s.addMember(g, client, req, id, wait)
	}
}

// joinKnown is the JoinGroup of one who brings an id.
func (s *shard) joinKnown(g *group, client Client, req *kmsg.JoinGroupRequest, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	if k.pending[req.MemberID] != nil && req.InstanceID == nil {
		s.addMember(g, client, req, req.MemberID, wait)
		return
	}
	m, err := k.validate(req.MemberID, req.InstanceID)
	if err != nil {
		wait <- joinError(req.MemberID, err)
		return
	}
	same := m.matches(req.Protocols)
	switch {
	case k.phase == phaseCompleting && same:
		// It did not get the answer, perhaps.
		wait <- k.joined(m)
	case k.phase == phaseStable && same && m.id != k.leader:
		// Nothing new: it goes on with SyncGroup. A leader that comes again wants to assign anew.
		wait <- k.joined(m)
	case k.phase == phaseEmpty:
		wait <- joinError(req.MemberID, kerr.UnknownMemberID)
	default:
		k.rejoin(m, req.Protocols, millis(req.RebalanceTimeoutMillis), millis(req.SessionTimeoutMillis), wait)
		s.rebalance(g, "a member joins again", "member", m.id)
	}
}

// addMember adds a member and lets the others join again.
func (s *shard) addMember(g *group, client Client, req *kmsg.JoinGroupRequest, id string, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	m := &member{
		id: id, instance: req.InstanceID, clientID: client.ID, clientHost: client.Host, isNew: true,
		rebalance: millis(req.RebalanceTimeoutMillis), session: millis(req.SessionTimeoutMillis), protocols: req.Protocols, join: wait,
	}
	if k.phase == phasePreparing && k.initial {
		k.newMember = true
	}
	if len(k.members) == 0 {
		k.protocolType = req.ProtocolType
	}
	k.insert(m)
	s.session(g, m, newMemberTimeout)
	s.rebalance(g, "a member joins", "member", id)
}

// replaceStatic takes a static member that comes back without its id for the one it was (KIP-345). A stable group goes on
// if its protocol does; the member's new id goes to the log.
func (s *shard) replaceStatic(g *group, req *kmsg.JoinGroupRequest, oldID, newID string, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	s.c.log.Info("Group replaces a static member", "group", g.id, "instance", *req.InstanceID, "old", oldID, "new", newID)
	old, oldLeader := k.members[oldID], k.leader
	protocols, rebalance, session := old.protocols, old.rebalance, old.session
	m := k.replaceStatic(*req.InstanceID, oldID, newID)
	k.rejoin(m, req.Protocols, millis(req.RebalanceTimeoutMillis), millis(req.SessionTimeoutMillis), wait)
	s.session(g, m, m.session)
	switch {
	case k.phase == phaseCompleting:
		// The leader may be assigning to the old id.
		s.prepare(g, "a static member joins again", "member", m.id)
	case k.phase == phaseStable && k.choose() == k.protocol:
		err := s.lead.Append(classicRecord(g.id, k.record()))
		if err != nil { // it stays the old one
			k.answerJoin(m, joinError("", err))
			k.rejoin(m, protocols, rebalance, session, nil)
			k.rename(m, *req.InstanceID, oldID)
			return
		}
		resp := k.joined(m)
		if m.id == k.leader {
			// A leader that is not told to assign must not: its assignment would be for a generation that goes on (KIP-814).
			// Before version 9 it is told that the old one leads.
			resp.SkipAssignment = true
			if req.Version < 9 {
				resp.SkipAssignment, resp.LeaderID, resp.Members = false, oldLeader, nil
			}
		}
		k.answerJoin(m, resp)
	default:
		s.rebalance(g, "a static member joins again", "member", m.id)
	}
}

// rebalance begins one, or goes on with the one under way.
func (s *shard) rebalance(g *group, why string, about ...any) {
	if g.classic.phase != phasePreparing {
		s.prepare(g, why, about...)
		return
	}
	if !g.classic.initial && g.classic.allJoined() {
		s.finishJoin(g)
	}
}

// prepare begins to wait for the members of the next generation.
func (s *shard) prepare(g *group, why string, about ...any) {
	k := g.classic
	s.c.log.Info("Group begins a rebalance", append([]any{"group", g.id, "generation", k.generation, "why", why}, about...)...)
	if k.phase == phaseCompleting {
		s.cancelSyncs(g, kerr.RebalanceInProgress)
	}
	k.syncAlarm.stop()
	k.enter(phasePreparing, s.c.now())
	switch {
	case k.initial: // more are to come, most likely
		k.newMember = false
		delay := s.c.config().GroupInitialRebalanceDelay()
		s.waitInitial(g, delay, max(k.rebalanceTimeout()-delay, 0))
	case k.allJoined():
		s.finishJoin(g)
	default:
		s.arm(g, &k.joinAlarm, k.rebalanceTimeout(), func() { s.finishJoin(g) })
	}
}

// waitInitial puts the first generation off for a time; and again while members come, as long as some of remaining is left.
func (s *shard) waitInitial(g *group, delay, remaining time.Duration) {
	k := g.classic
	s.arm(g, &k.joinAlarm, delay, func() {
		if !k.newMember || remaining == 0 {
			s.finishJoin(g)
			return
		}
		k.newMember = false
		s.waitInitial(g, min(s.c.config().GroupInitialRebalanceDelay(), remaining), max(remaining-delay, 0))
	})
}

// finishJoin begins the next generation with those who have joined, and static members.
func (s *shard) finishJoin(g *group) {
	k := g.classic
	k.joinAlarm.stop()
	for _, m := range slices.Clone(k.order) {
		if m.join == nil && m.instance == nil {
			s.c.log.Info("Group drops a member that has not joined again", "group", g.id, "member", m.id)
			k.remove(m.id)
		}
	}
	if len(k.members) > 0 && !k.electJoined() {
		// Static members only, and none is back: their sessions will end, or they come.
		s.arm(g, &k.joinAlarm, max(k.rebalanceTimeout(), time.Second), func() { s.finishJoin(g) })
		return
	}
	k.next(s.c.now())
	s.c.log.Info("Group begins a generation", "group", g.id, "generation", k.generation, "members", len(k.members), "protocol", k.protocol)
	if k.phase == phaseEmpty {
		// Should the log not take it, the generation before is what a next coordinator finds; its members will time out.
		if err := s.lead.Append(classicRecord(g.id, k.record())); err != nil {
			s.c.log.Warn("Group is empty, which could not be logged", "group", g.id, "err", err)
		}
		return
	}
	for _, m := range k.order {
		k.answerJoin(m, k.joined(m))
		m.isNew = false
		k.syncing[m.id] = struct{}{}
		s.session(g, m, m.session)
	}
	generation := k.generation
	s.arm(g, &k.syncAlarm, k.rebalanceTimeout(), func() { s.expireSyncs(g, generation) })
}

// session gives a member until d from now to be heard of.
func (s *shard) session(g *group, m *member, d time.Duration) {
	m.deadline = time.Now().Add(d)
	s.arm(g, &m.alarm, d, func() { s.expire(g, m) })
}

// expire takes a member out that was not heard of. Who waits for a generation or an assignment need not be heard, unless
// it is new: its client may be gone.
func (s *shard) expire(g *group, m *member) {
	left := time.Until(m.deadline)
	if left <= 0 && !m.isNew && (m.join != nil || m.sync != nil) {
		left = m.session
	}
	if left > 0 {
		s.arm(g, &m.alarm, left, func() { s.expire(g, m) })
		return
	}
	s.c.log.Info("Group drops a member that was not heard of", "group", g.id, "member", m.id)
	s.dropOut(g, m.id)
}

// dropOut takes a member, or an id that has not joined, out of the group, and lets the others go on.
func (s *shard) dropOut(g *group, id string) {
	k := g.classic
	was := k.members[id] != nil
	s.removeMember(g, id)
	if was || k.phase == phasePreparing {
		s.afterRemoval(g, "a member is out", "member", id)
	}
}

// removeMember answers what a member waits for and takes it out.
func (s *shard) removeMember(g *group, id string) {
	k := g.classic
	if m := k.members[id]; m != nil {
		k.answerJoin(m, joinError("", kerr.UnknownMemberID))
		k.answerSync(m, syncError(kerr.UnknownMemberID))
	}
	k.remove(id)
}

// afterRemoval lets a group go on that has lost members.
func (s *shard) afterRemoval(g *group, why string, about ...any) {
	if g.classic.phase != phaseEmpty {
		s.rebalance(g, why, about...)
	}
}

// abandoned is told when the client of a waiting JoinGroup has gone. One that is new is forgotten, so that the others do not
// wait for it to sync; a member has the time of its session to come again.
func (s *shard) abandoned(g *group, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	for _, m := range k.order {
		if m.join != wait {
			continue
		}
		m.join = nil
		k.joining--
		if m.isNew {
			s.c.log.Info("Group drops a member whose client has gone", "group", g.id, "member", m.id)
			s.dropOut(g, m.id)
		} else {
			s.session(g, m, m.session)
		}
		return
	}
}
