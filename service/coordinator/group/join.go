package group

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/coordinator"
)

// Client identifies the sender of a request.
type Client struct {
	ID   string // client.id
	Host string
	// Sees reports whether the client may describe a topic, which limits what its regular expression matches. If it is
	// nil, the client may describe all topics.
	Sees func(topic string) bool
}

const (
	// newMemberTimeout is the session timeout of a member that has not yet received a generation, and so cannot send
	// heartbeats.
	newMemberTimeout = 5 * time.Minute
	// maxGroups limits the groups in one partition of __consumer_offsets.
	maxGroups = 100_000
	// maxTeamGroups limits those of them that belong to one team.
	maxTeamGroups = 10_000
)

// JoinGroup (versions 0-9) adds the client to the group's next generation. It waits until that generation starts, ctx
// ends or this broker stops being the coordinator. The coordinator takes ownership of req.
func (c *Coordinator) JoinGroup(ctx context.Context, client Client, req *kmsg.JoinGroupRequest) *kmsg.JoinGroupResponse {
	b := c.config()
	session := millis(req.SessionTimeoutMillis)
	switch {
	case PlainID(req.Group) == "":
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
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	id := req.MemberID // copied, because the function below may change req.MemberID after ctx has ended
	wait := make(chan *kmsg.JoinGroupResponse, 1)
	err = s.decide(ctx, req.Group, func(g *group) error {
		if ctx.Err() != nil {
			return kerr.RequestTimedOut // the client left while waiting for the lock
		}
		s.join(g, client, req, wait)
		return nil
	})
	var resp *kmsg.JoinGroupResponse
	if err == nil {
		resp, err = answered(ctx, s, wait)
	}
	if err != nil {
		if s.lead.Deposed() {
			cancel() // The term may continue without this client.
		}
		// Because ctx has ended, decide returns at once. The cleanup runs in the background, after any join in
		// progress.
		if ctx.Err() != nil {
			_ = s.decide(ctx, req.Group, func(g *group) error { s.abandoned(g, wait); return nil })
		}
		return joinError(id, err)
	}
	return resp
}

// answered waits for a deferred response, until this broker stops being the coordinator or ctx ends.
func answered[T any](ctx context.Context, s *shard, wait <-chan T) (answer T, err error) {
	answer, err = coordinator.Await(ctx, s.lead, s.lead.Context().Done(), wait)
	if errors.Is(err, kerr.RequestTimedOut) {
		err = kerr.CoordinatorNotAvailable // the client disconnected, or the broker is stopping
	}
	return answer, err
}

// join handles a JoinGroup. The response is sent to wait, immediately or when the generation starts.
func (s *shard) join(g *group, client Client, req *kmsg.JoinGroupRequest, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	refuse := func(memberID string, err error) { wait <- joinError(memberID, err) }
	var records []Record
	streaming := false // it is a streams group with members
	exists, groups := s.exists(g), census{}
	s.lead.View(func(st *State) {
		groups = st.census(g.id)
		if r := st.Group(g.id); r != nil && r.Consumer != nil {
			if r.Consumer.memberCount() == 0 {
				records = r.Consumer.tombstones(g.id)
			} else {
				streaming = r.isStreams()
			}
		}
	})
	var noRoom error
	if !exists {
		noRoom = s.checkNewGroup(groups)
	} else if req.MemberID == "" && req.InstanceID == nil {
		noRoom = s.checkNewMember()
	}
	switch {
	case noRoom != nil && req.MemberID == "":
		refuse(req.MemberID, noRoom)
		return
	case streaming || s.isShare(g):
		refuse(req.MemberID, kerr.InconsistentGroupProtocol)
		return
	case s.hasConsumers(g):
		s.joinConsumers(g, client, req, wait)
		return
	case !exists && req.MemberID != "":
		refuse(req.MemberID, kerr.UnknownMemberID)
		return
	case !k.accepts(req.MemberID, s.c.config().GroupMaxSize()):
		s.evictMember(g, req.MemberID)
		refuse("", kerr.GroupMaxSizeReached)
		return
	case !k.supports(req.ProtocolType, req.Protocols):
		refuse(req.MemberID, kerr.InconsistentGroupProtocol)
		return
	}
	if !exists || len(records) > 0 { // create the classic group, replacing an empty KIP-848 or streams group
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

// joinNew handles a JoinGroup without a member id.
func (s *shard) joinNew(g *group, client Client, req *kmsg.JoinGroupRequest, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	id := newMemberID(client.ID, req.InstanceID)
	switch {
	case req.InstanceID != nil && k.static[*req.InstanceID] != "":
		s.replaceStatic(g, req, k.static[*req.InstanceID], id, wait)
	case req.InstanceID == nil && req.Version >= 4:
		// The client must rejoin with this id (KIP-394), so the group never has a member whose id is unknown to its
		// client.
		a := &alarm{}
		k.pending[id] = a
		s.arm(g, a, millis(req.SessionTimeoutMillis), func() {
			s.c.log.Info("Removing a pending group member that did not join", "group", g.id, "member", id)
			s.evictMember(g, id)
		})
		wait <- joinError(id, kerr.MemberIDRequired)
	default:
		s.addMember(g, client, req, id, wait)
	}
}

// joinKnown handles a JoinGroup with a member id.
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
		// The member may have missed the response.
		wait <- k.joined(m)
	case k.phase == phaseStable && same && m.id != k.leader:
		// Nothing changed, so the member continues with SyncGroup. A rejoining leader triggers a rebalance instead.
		wait <- k.joined(m)
	case k.phase == phaseEmpty:
		wait <- joinError(req.MemberID, kerr.UnknownMemberID)
	default:
		k.rejoin(m, req.Protocols, millis(req.RebalanceTimeoutMillis), millis(req.SessionTimeoutMillis), wait)
		s.rebalance(g, "a member rejoins", "member", m.id)
	}
}

// addMember adds a member and starts a rebalance.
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

// replaceStatic gives a new member id to a static member that rejoins without an id (KIP-345). A stable group does not
// rebalance unless its protocol changes; only the new id is logged.
func (s *shard) replaceStatic(g *group, req *kmsg.JoinGroupRequest, oldID, newID string, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	s.c.log.Info("Replacing a static group member", "group", g.id, "instance", *req.InstanceID, "old", oldID, "new", newID)
	old, oldLeader := k.members[oldID], k.leader
	protocols, rebalance, session := old.protocols, old.rebalance, old.session
	m := k.replaceStatic(*req.InstanceID, oldID, newID)
	k.rejoin(m, req.Protocols, millis(req.RebalanceTimeoutMillis), millis(req.SessionTimeoutMillis), wait)
	s.session(g, m, m.session)
	switch {
	case k.phase == phaseCompleting:
		// The group leader may be computing an assignment with the old member id.
		s.prepare(g, "a static member rejoins", "member", m.id)
	case k.phase == phaseStable && k.choose() == k.protocol:
		err := s.lead.Append(classicRecord(g.id, k.record()))
		if err != nil { // roll back to the old id
			k.answerJoin(m, joinError("", err))
			k.rejoin(m, protocols, rebalance, session, nil)
			k.rename(m, *req.InstanceID, oldID)
			return
		}
		resp := k.joined(m)
		if m.id == k.leader {
			// The generation continues, so the leader must not compute a new assignment (KIP-814). Clients before
			// version 9 are told that the old member id is the leader.
			resp.SkipAssignment = true
			if req.Version < 9 {
				resp.SkipAssignment, resp.LeaderID, resp.Members = false, oldLeader, nil
			}
		}
		k.answerJoin(m, resp)
	default:
		s.rebalance(g, "a static member rejoins", "member", m.id)
	}
}

// rebalance starts a rebalance or advances the current one.
func (s *shard) rebalance(g *group, why string, about ...any) {
	if g.classic.phase != phasePreparing {
		s.prepare(g, why, about...)
		return
	}
	if !g.classic.initial && g.classic.allJoined() {
		s.finishJoin(g)
	}
}

// prepare starts the join phase of a rebalance.
func (s *shard) prepare(g *group, why string, about ...any) {
	k := g.classic
	s.c.log.Info("Starting a group rebalance", append([]any{"group", g.id, "generation", k.generation, "why", why}, about...)...)
	if k.phase == phaseCompleting {
		s.cancelSyncs(g, kerr.RebalanceInProgress)
	}
	k.syncAlarm.stop()
	k.enter(phasePreparing, s.c.now())
	switch {
	case k.initial: // more members are likely to follow
		k.newMember = false
		delay := s.c.config().GroupInitialRebalanceDelay()
		s.waitInitial(g, delay, max(k.rebalanceTimeout()-delay, 0))
	case k.allJoined():
		s.finishJoin(g)
	default:
		s.arm(g, &k.joinAlarm, k.rebalanceTimeout(), func() { s.finishJoin(g) })
	}
}

// waitInitial delays the first generation. While new members keep joining, it extends the delay, in total by at most
// the argument remaining.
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

// finishJoin starts the next generation with the members that have rejoined and all static members.
func (s *shard) finishJoin(g *group) {
	k := g.classic
	k.joinAlarm.stop()
	for _, m := range slices.Clone(k.order) {
		if m.join == nil && m.instance == nil {
			s.c.log.Info("Removing a group member that did not rejoin", "group", g.id, "member", m.id)
			k.remove(m.id)
		}
	}
	if len(k.members) > 0 && !k.electJoined() {
		// Only static members are left, and none has rejoined. Wait until they rejoin or their sessions expire.
		s.arm(g, &k.joinAlarm, max(k.rebalanceTimeout(), time.Second), func() { s.finishJoin(g) })
		return
	}
	k.next(s.c.now())
	s.c.log.Info("Starting a group generation", "group", g.id, "generation", k.generation, "members", len(k.members), "protocol", k.protocol)
	if k.phase == phaseEmpty {
		// If the append fails, the next coordinator loads the previous generation, whose members then time out.
		if err := s.lead.Append(classicRecord(g.id, k.record())); err != nil {
			s.c.log.Log(context.Background(), appendFailureLevel(err), "Cannot log that a group is empty",
				"group", g.id, "err", err)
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

// session sets a member's session to expire after d.
func (s *shard) session(g *group, m *member, d time.Duration) {
	m.deadline = time.Now().Add(d)
	s.arm(g, &m.alarm, d, func() { s.expire(g, m) })
}

// expire removes a member whose session has expired. A member with a waiting JoinGroup or SyncGroup does not expire.
// New members are the exception, because their client may have disconnected.
func (s *shard) expire(g *group, m *member) {
	left := time.Until(m.deadline)
	if left <= 0 && !m.isNew && (m.join != nil || m.sync != nil) {
		left = m.session
	}
	if left > 0 {
		s.arm(g, &m.alarm, left, func() { s.expire(g, m) })
		return
	}
	s.c.log.Info("Removing a group member whose session expired", "group", g.id, "member", m.id)
	s.evictMember(g, m.id)
}

// evictMember removes a member or a pending member id, and rebalances the group if needed.
func (s *shard) evictMember(g *group, id string) {
	k := g.classic
	was := k.members[id] != nil
	s.removeMember(g, id)
	if was || k.phase == phasePreparing {
		s.afterRemoval(g, "a member was removed", "member", id)
	}
}

// removeMember fails a member's waiting requests and removes it.
func (s *shard) removeMember(g *group, id string) {
	k := g.classic
	if m := k.members[id]; m != nil {
		k.answerJoin(m, joinError("", kerr.UnknownMemberID))
		k.answerSync(m, syncError(kerr.UnknownMemberID))
	}
	k.remove(id)
}

// afterRemoval rebalances a group that has lost members.
func (s *shard) afterRemoval(g *group, why string, about ...any) {
	if g.classic.phase != phaseEmpty {
		s.rebalance(g, why, about...)
	}
}

// abandoned cleans up after the client of a waiting JoinGroup has disconnected. A new member is removed, so that the
// others do not wait for its SyncGroup. An existing member has one session timeout to rejoin.
func (s *shard) abandoned(g *group, wait chan<- *kmsg.JoinGroupResponse) {
	k := g.classic
	for _, m := range k.order {
		if m.join != wait {
			continue
		}
		m.join = nil
		k.joining--
		if m.isNew {
			s.c.log.Info("Removing a group member whose client disconnected", "group", g.id, "member", m.id)
			s.evictMember(g, m.id)
		} else {
			s.session(g, m, m.session)
		}
		return
	}
}
