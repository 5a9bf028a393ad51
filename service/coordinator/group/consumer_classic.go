package group

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group/assignor"
)

// Online migration between the classic protocol and KIP-848
//
// If group.consumer.migration.policy allows it, a classic consumer group is upgraded when a KIP-848 member joins, and
// downgraded when the last one leaves. In between, classic members keep using their protocol. Their generation is the
// member epoch, JoinGroup acts as a full heartbeat, SyncGroup returns the assignment, and REBALANCE_IN_PROGRESS tells
// them to reconcile.

// upgrade converts the classic group to KIP-848, or an empty one to either newer type. Existing members keep their
// partitions. Later, switchProtocol answers their waiting requests with REBALANCE_IN_PROGRESS.
func (d *draft) upgrade() error {
	k := d.classic
	if len(k.members) > 0 {
		if !d.mayUpgrade || k.protocolType != consumerProtocol || len(k.members) > d.maxSize {
			return refuse(kerr.GroupIDNotFound, "Group %s is not a consumer group.", d.id)
		}
		if err := d.adoptClassicMembers(k); err != nil {
			return err
		}
	}
	d.records = append(d.records, classicTombstone(d.id))
	d.upgraded = true
	return nil
}

func (d *draft) adoptClassicMembers(k *classic) error {
	custom := refuse(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to a consumer group: a member uses a custom assignor.", d.id)
	told := make([]memberMetadata, len(k.order))
	has := make([]partitionEpochs, len(k.order))
	taken := map[topicPartition]bool{}
	take := func(i int, name string, partitions []int32) {
		topic := d.image.Topic(d.storedTopic(name))
		if topic == nil {
			return
		}
		id := assignor.TopicID(topic.ID)
		for _, p := range partitions {
			// If two members claim a partition, the first keeps it.
			if tp := (topicPartition{id, p}); p >= 0 && int(p) < len(topic.Partitions) && !taken[tp] {
				taken[tp] = true
				has[i][id] = append(has[i][id], partitionEpoch{p, k.generation})
			}
		}
		slices.SortFunc(has[i][id], byPartition)
	}
	subs := make([]kmsg.ConsumerMemberMetadata, len(k.order))
	for i, m := range k.order {
		sub := &subs[i]
		if len(m.protocols) == 0 || sub.ReadFrom(m.subscription(k.protocol)) != nil {
			return custom
		}
		var a kmsg.ConsumerMemberAssignment
		if len(m.assignment) > 0 && (a.ReadFrom(m.assignment) != nil || len(a.UserData) > 0) {
			return custom
		}
		told[i] = d.classicMember(sub, m.protocols, int32(m.session.Milliseconds()), int32(m.rebalance.Milliseconds()))
		told[i].InstanceID, told[i].ClientID, told[i].ClientHost = m.instance, m.clientID, m.clientHost
		has[i] = partitionEpochs{}
		for _, t := range a.Topics {
			take(i, t.Topic, t.Partitions)
		}
	}
	for i := range subs { // during a rebalance there are no assignments, but cooperative members still own partitions
		for _, t := range subs[i].OwnedPartitions {
			take(i, t.Topic, t.Partitions)
		}
	}
	s := consumerSchema{}
	for i, m := range k.order {
		d.put(s.memberRecord(d.id, m.id, &told[i]))
	}
	d.put(s.epochRecord(d.id, groupEpoch{Epoch: k.generation}))
	for i, m := range k.order {
		d.put(s.targetRecord(d.id, m.id, has[i].partitions()))
	}
	d.put(assignmentEpochRecord(s, d.id, k.generation))
	for i, m := range k.order {
		current := currentAssignment{Epoch: k.generation, PreviousEpoch: k.generation, Assigned: has[i]}
		d.put(s.currentRecord(d.id, m.id, &current))
	}
	return nil
}

// subscription returns the member's metadata for the group's protocol. If no protocol is chosen yet, it uses the
// member's first protocol, because all protocols carry the same subscription.
func (m *member) subscription(protocol string) []byte {
	if b := m.metadata(protocol); len(b) > 0 {
		return b
	}
	return m.protocols[0].Metadata
}

// classicMember converts a classic member's subscription to KIP-848 member metadata.
func (d *draft) classicMember(
	sub *kmsg.ConsumerMemberMetadata, protocols []kmsg.JoinGroupRequestProtocol, session, rebalance int32,
) memberMetadata {
	m := memberMetadata{
		RackID: sub.Rack, RebalanceTimeoutMillis: rebalance,
		Topics:  d.storedTopics(sub.Topics),
		Classic: &classicMetadata{SessionTimeoutMillis: session},
	}
	for _, p := range protocols {
		m.Classic.Protocols = append(m.Classic.Protocols, classicProtocol{Name: p.Name, Metadata: p.Metadata})
	}
	return m
}

// downgrade converts the group to a classic one if only classic members remain, and reports whether it did. The classic
// group is Stable with the current assignment. Unless that assignment is complete and up to date, switchProtocol then
// starts a rebalance.
func (d *draft) downgrade() bool {
	if !d.removed || !d.mayDowngrade || len(d.c.Members) == 0 || len(d.c.Members) > d.classicSize {
		return false
	}
	k := newClassic()
	for _, id := range slices.Sorted(maps.Keys(d.c.Members)) {
		m := d.c.Members[id]
		if m.Classic == nil {
			return false
		}
		a := kmsg.NewConsumerMemberAssignment()
		a.Topics = d.named(m.Assigned.partitions())
		c := &member{
			id: id, instance: m.InstanceID, clientID: m.ClientID, clientHost: m.ClientHost, assignment: a.AppendTo(nil),
			rebalance: millis(m.RebalanceTimeoutMillis), session: millis(m.Classic.SessionTimeoutMillis),
		}
		for _, p := range m.Classic.Protocols {
			c.protocols = append(c.protocols, kmsg.JoinGroupRequestProtocol{Name: p.Name, Metadata: p.Metadata})
		}
		k.insert(c)
	}
	k.protocolType, k.protocol, k.generation = consumerProtocol, k.choose(), d.c.Epoch
	if k.protocol == "" {
		return false
	}
	k.phase, k.since, k.subscribed = phaseStable, d.now.UnixMilli(), k.subscriptions()
	record := k.record()
	d.rebalance = d.bump || d.c.stateName() != "Stable"
	if d.rebalance {
		record.Leader = "" // makes the next coordinator rebalance too
	}
	d.records = append(append(d.records, d.c.tombstones(d.id)...), classicRecord(d.id, record))
	d.downgraded = k
	return true
}

// named converts partitions from topic IDs to the topic names that the classic protocol uses.
func (d *draft) named(p assignor.Partitions) []kmsg.ConsumerMemberAssignmentTopic {
	var topics []kmsg.ConsumerMemberAssignmentTopic
	for _, id := range sortedTopics(p) {
		t := d.image.TopicByID(meta.TopicID(id))
		if t == nil {
			continue
		}
		if name, ok := localTopic(d.image, d.id, t.Name); ok {
			topics = append(topics, kmsg.ConsumerMemberAssignmentTopic{Topic: name, Partitions: p[id]})
		}
	}
	return topics
}

// finish completes a decision that may have removed members.
func (d *draft) finish() {
	if d.c.Streams != nil {
		d.updateTasks()
	} else if !d.downgrade() {
		d.updateTarget()
	}
}

// switchProtocol updates the in-memory state after an upgrade or downgrade was logged.
func (s *shard) switchProtocol(g *group, d *draft) {
	if d.upgraded {
		s.c.log.Info("Upgraded a classic group", "group", g.id, "type", d.c.typeName(), "members", len(g.classic.order))
		k := g.classic
		for _, m := range k.order {
			k.answerJoin(m, joinError(m.id, kerr.RebalanceInProgress))
			k.answerSync(m, syncError(kerr.RebalanceInProgress))
			if in := d.c.Members[m.id]; in != nil {
				s.setTimer(g, timerKey{m.id, sessionTimer}, in.session(d.group))
			}
		}
		k.stop()
		g.classic = newClassic()
	}
	if d.downgraded != nil {
		s.c.log.Info("Downgraded a group to the classic protocol", "group", g.id, "members", len(d.downgraded.order))
		g.consumer.stopAll()
		g.classic = d.downgraded
		for _, m := range g.classic.order {
			s.session(g, m, m.session)
		}
		if d.rebalance {
			s.prepare(g, "the last KIP-848 member left")
		}
	}
}

// joinConsumers handles a classic JoinGroup for a KIP-848 group. It reconciles the member toward its target assignment.
func (s *shard) joinConsumers(g *group, client Client, req *kmsg.JoinGroupRequest, wait chan<- *kmsg.JoinGroupResponse) {
	id, err := req.MemberID, error(nil)
	if id == "" {
		id = newMemberID(client.ID, req.InstanceID)
	}
	var m *Member
	d, failed := s.draft(g, nil, func(d *draft) {
		err = d.joinClassic(id, client, req)
		m = d.c.Members[id]
		d.final = err != nil && code(err) != kerr.MemberIDRequired.Code
	})
	if failed != nil {
		err = failed
	}
	switch {
	case code(err) == kerr.MemberIDRequired.Code:
		wait <- joinError(id, err)
	case err != nil:
		wait <- joinError(req.MemberID, err)
	case d.rebalance: // the member replaced the last KIP-848 member
		req.MemberID = id
		s.joinKnown(g, client, req, wait)
	case d.downgraded != nil: // it did so in a stable group, where no member has to compute an assignment
		resp := g.classic.joined(g.classic.members[id])
		resp.LeaderID, resp.Members = "", nil
		wait <- resp
	default:
		s.setTimers(g, d, nil, m)
		g.consumer.stop(timerKey{id, rebalanceTimer})
		s.setTimer(g, timerKey{id, syncTimer}, millis(m.RebalanceTimeoutMillis))
		resp := kmsg.NewPtrJoinGroupResponse()
		resp.MemberID, resp.Generation = id, m.Epoch
		resp.Protocol, resp.ProtocolType = new(m.Classic.Protocols[0].Name), new(consumerProtocol)
		wait <- resp
	}
}

func (d *draft) joinClassic(id string, client Client, req *kmsg.JoinGroupRequest) error {
	m := d.c.Members[id]
	var sub kmsg.ConsumerMemberMetadata
	switch {
	case !d.mayUpgrade && !d.mayDowngrade:
		return refuse(kerr.InconsistentGroupProtocol, "The migration between the protocols is disabled.")
	case !d.c.hasRoom(id, req.InstanceID, d.maxSize):
		return kerr.GroupMaxSizeReached
	case req.ProtocolType != consumerProtocol || !d.c.supportsProtocols(req.Protocols) || sub.ReadFrom(req.Protocols[0].Metadata) != nil:
		return refuse(kerr.InconsistentGroupProtocol, "Member %s's protocols are not supported.", id)
	case req.InstanceID == nil && req.MemberID == "" && req.Version >= 4:
		return kerr.MemberIDRequired
	}
	if req.InstanceID != nil {
		holder := d.c.holder(req.InstanceID)
		switch {
		case holder == nil && req.MemberID != "":
			return refuse(kerr.UnknownMemberID, "Instance id %s is unknown.", *req.InstanceID)
		case holder == nil:
		case holder.ID == id:
			m = holder
		case req.MemberID != "":
			return refuse(kerr.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.", id, *req.InstanceID, holder.ID)
		default:
			m = d.replace(holder, id)
			d.removed = true
		}
	}
	told := d.classicMember(&sub, req.Protocols, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis)
	told.InstanceID, told.ClientID, told.ClientHost = req.InstanceID, client.ID, client.Host
	if m != nil {
		told.Assignor = m.Assignor // as in Kafka; losing the member's vote could cause a rebalance
	}
	d.updateMember(id, m, &told)
	d.updateTarget()
	owned := assignor.Partitions{}
	for _, t := range sub.OwnedPartitions {
		if topic := d.image.Topic(d.storedTopic(t.Topic)); topic != nil && len(t.Partitions) > 0 {
			owned[assignor.TopicID(topic.ID)] = slices.Sorted(slices.Values(t.Partitions))
		}
	}
	d.advance(id, owned)
	d.downgrade()
	return nil
}

// supportsProtocols reports whether a member with these protocols is compatible with the group's other classic members.
func (c *ConsumerGroup) supportsProtocols(protocols []kmsg.JoinGroupRequestProtocol) bool {
	return slices.ContainsFunc(protocols, func(p kmsg.JoinGroupRequestProtocol) bool {
		for _, m := range c.Members {
			if m.Classic != nil && !slices.ContainsFunc(m.Classic.Protocols, func(o classicProtocol) bool { return o.Name == p.Name }) {
				return false
			}
		}
		return true
	})
}

// identify returns the member that a request names. If the request has an instance id, the member must hold it.
func (c *ConsumerGroup) identify(memberID string, instance *string) (*Member, error) {
	if instance == nil {
		if m := c.Members[memberID]; m != nil {
			return m, nil
		}
		return nil, refuse(kerr.UnknownMemberID, "Member %s is not a member of the group.", memberID)
	}
	switch holder := c.holder(instance); {
	case holder == nil:
		return nil, refuse(kerr.UnknownMemberID, "Instance id %s is unknown.", *instance)
	case holder.ID != memberID:
		return nil, refuse(kerr.FencedInstanceID,
			"Static member %s with instance id %s was fenced by member %s.", memberID, *instance, holder.ID)
	default:
		return holder, nil
	}
}

// classicRequest validates a classic request and calls f with the requesting member. Every error except
// REBALANCE_IN_PROGRESS sets draft.final. On success, f decides whether to set it.
func (s *shard) classicRequest(g *group, memberID string, instance *string, generation int32, f func(*draft, *Member) error) (m *Member, err error) {
	_, failed := s.draft(g, nil, func(d *draft) {
		d.updateTarget() // in case topics have changed
		m, err = d.c.identify(memberID, instance)
		switch {
		case err != nil:
		case m.Classic == nil:
			err = refuse(kerr.UnknownMemberID, "Member %s does not use the classic protocol.", memberID)
		case generation != m.Epoch:
			err = refuse(kerr.IllegalGeneration, "The request generation id %d is not equal to the member epoch %d of member %s.", generation, m.Epoch, memberID)
		default:
			err = f(d, m)
		}
		d.final = d.final || err != nil && code(err) != kerr.RebalanceInProgress.Code
	})
	if failed != nil {
		err = failed
	}
	return m, err
}

// syncConsumers handles a classic SyncGroup for a KIP-848 group.
func (s *shard) syncConsumers(g *group, req *kmsg.SyncGroupRequest, wait chan<- *kmsg.SyncGroupResponse) {
	resp := kmsg.NewPtrSyncGroupResponse()
	m, err := s.classicRequest(g, req.MemberID, req.InstanceID, req.Generation, func(d *draft, m *Member) error {
		switch {
		case differs(req.ProtocolType, consumerProtocol), differs(req.Protocol, m.Classic.Protocols[0].Name):
			return kerr.InconsistentGroupProtocol
		case d.c.Epoch > m.Epoch && m.State != unrevoked:
			return kerr.RebalanceInProgress // the member's epoch is outdated, and it has no partitions to revoke first
		}
		a := kmsg.NewConsumerMemberAssignment()
		a.Topics = d.named(m.Assigned.partitions())
		resp.Protocol, resp.ProtocolType, resp.MemberAssignment = new(m.Classic.Protocols[0].Name), new(consumerProtocol), a.AppendTo(nil)
		d.final = true
		return nil
	})
	if err != nil {
		if code(err) == kerr.RebalanceInProgress.Code {
			s.awaitJoin(g, m)
		}
		wait <- syncError(err)
		return
	}
	g.consumer.stop(timerKey{m.ID, syncTimer})
	s.setTimer(g, timerKey{m.ID, sessionTimer}, millis(m.Classic.SessionTimeoutMillis))
	wait <- resp
}

// awaitJoin starts the rebalance timeout within which a classic member must rejoin.
func (s *shard) awaitJoin(g *group, m *Member) {
	if k := (timerKey{m.ID, rebalanceTimer}); g.consumer.timers[k] == nil {
		s.setTimer(g, k, millis(m.RebalanceTimeoutMillis))
	}
}

// heartbeatConsumers handles a classic Heartbeat for a KIP-848 group. The member must rejoin if there is a newer epoch,
// if it must revoke partitions, or if the partitions that it waits for have been released.
func (s *shard) heartbeatConsumers(g *group, req *kmsg.HeartbeatRequest) error {
	m, err := s.classicRequest(g, req.MemberID, req.InstanceID, req.Generation, func(d *draft, m *Member) error {
		if m.Epoch < d.c.Epoch || m.State == unrevoked || m.State == unreleased && !d.c.awaitsRelease(m) {
			return kerr.RebalanceInProgress
		}
		return nil
	})
	if err != nil && code(err) != kerr.RebalanceInProgress.Code {
		return err
	}
	s.setTimer(g, timerKey{m.ID, sessionTimer}, millis(m.Classic.SessionTimeoutMillis))
	if err != nil {
		s.awaitJoin(g, m)
	}
	return err
}

// awaitsRelease reports whether another member still owns a partition in the member's target assignment.
func (c *ConsumerGroup) awaitsRelease(m *Member) bool {
	for id, partitions := range c.Target[m.ID] {
		for _, p := range partitions {
			if m.Assigned.has(id, p) {
				continue
			}
			if !c.isFree(topicPartition{id, p}, m.ID) {
				return true
			}
		}
	}
	return false
}

// leaveConsumers handles a classic LeaveGroup for a KIP-848 group. It removes members of either protocol, because
// administrators use it too. They may name a static member by its instance id alone.
func (s *shard) leaveConsumers(g *group, leaving []kmsg.LeaveGroupRequestMember) []kmsg.LeaveGroupResponseMember {
	out := make([]kmsg.LeaveGroupResponseMember, 0, len(leaving))
	_, failed := s.draft(g, nil, func(d *draft) {
		for _, l := range leaving {
			r := kmsg.LeaveGroupResponseMember{MemberID: l.MemberID, InstanceID: l.InstanceID}
			id := l.MemberID
			if holder := d.c.holder(l.InstanceID); id == "" && holder != nil {
				id = holder.ID
			}
			m, err := d.c.identify(id, l.InstanceID)
			if r.ErrorCode = code(err); err == nil {
				d.remove(m)
			}
			out = append(out, r)
		}
		d.finish()
		d.final = true
	})
	for i := range out {
		if failed != nil {
			out[i].ErrorCode = code(failed)
		}
	}
	return out
}
