package group

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/pattern"
	"github.com/balsa-broker/balsa/service/coordinator/group/assignor"
)

// newConsumerID returns a member id in Kafka's format: a random UUID in base64.
func newConsumerID() string {
	id := uuid.New()
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// Special member epochs. A static member that leaves temporarily sends leaveStaticEpoch, and keeps that epoch until it
// returns.
const (
	joinEpoch        = 0
	leaveEpoch       = -1
	leaveStaticEpoch = -2
)

// heartbeat is a ConsumerGroupHeartbeat request and its result. A StreamsGroupHeartbeat is restated as one.
type heartbeat struct {
	req     *kmsg.ConsumerGroupHeartbeatRequest
	client  Client
	streams *streamsHeartbeat // nil unless it is a StreamsGroupHeartbeat

	before *Member // the member before the request, or nil if it is new
	after  *Member // the member afterwards, or nil if it was removed
	member string
	resp   *kmsg.ConsumerGroupHeartbeatResponse
	err    error
}

// groupType returns the type of group that the heartbeat is meant for.
func (h *heartbeat) groupType() string {
	if h.streams != nil {
		return typeStreams
	}
	return typeConsumer
}

// handleHeartbeats handles a batch with at most one heartbeat per member. It admits all members, computes the target
// assignment once, and then reconciles each member.
func (d *draft) handleHeartbeats(all []*heartbeat) {
	for _, h := range all {
		if h.err = d.admit(h); h.err == nil && h.resp == nil && !d.c.hasEpoch {
			d.bump = true // a new group needs an epoch even if it has no topics
		}
	}
	d.finish()
	for _, h := range all {
		if h.err == nil && h.resp == nil {
			d.respond(h)
		}
		d.final = d.final || h.err != nil || h.resp.Assignment != nil
	}

	// The endpoints of a streams group are known only after all members are reconciled.
	for _, h := range all {
		if h.err == nil && h.streams != nil {
			d.respondStreams(h)
		}
	}
}

// checkSender checks the fields that the heartbeats of both protocols have.
func checkSender(r *kmsg.ConsumerGroupHeartbeatRequest) error {
	empty := func(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }
	switch {
	case strings.TrimSpace(PlainID(r.Group)) == "":
		return refuse(kerr.InvalidRequest, "GroupId can't be empty.")
	case empty(r.InstanceID):
		return refuse(kerr.InvalidRequest, "InstanceId can't be empty.")
	case empty(r.RackID):
		return refuse(kerr.InvalidRequest, "RackId can't be empty.")
	case r.MemberEpoch < leaveStaticEpoch:
		return refuse(kerr.InvalidRequest, "MemberEpoch is %d, but must be greater than or equal to -2.", r.MemberEpoch)
	case empty(&r.MemberID) && (r.Version > 0 || r.MemberEpoch != joinEpoch):
		return refuse(kerr.InvalidRequest, "MemberId can't be empty.")
	case r.MemberEpoch == leaveStaticEpoch && r.InstanceID == nil:
		return refuse(kerr.InvalidRequest, "InstanceId can't be null.")
	case r.MemberEpoch == joinEpoch && r.RebalanceTimeoutMillis == -1:
		return refuse(kerr.InvalidRequest, "RebalanceTimeoutMs must be provided in first request.")
	case r.RebalanceTimeoutMillis < -1:
		return refuse(kerr.InvalidRequest, "RebalanceTimeoutMs is invalid.")
	}
	return nil
}

// checkHeartbeat checks what can be checked in a KIP-848 heartbeat without the group.
func (d *draft) checkHeartbeat(r *kmsg.ConsumerGroupHeartbeatRequest) error {
	if err := checkSender(r); err != nil {
		return err
	}
	if r.MemberEpoch == joinEpoch {
		switch {
		case r.Topics == nil || len(r.Topics) > 0:
			return refuse(kerr.InvalidRequest, "TopicPartitions must be empty when (re-)joining.")
		case r.SubscribedTopicNames == nil && r.SubscribedTopicRegex == nil:
			return refuse(kerr.InvalidRequest, "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
		}
	}
	if a := r.ServerAssignor; a != nil && !slices.Contains(d.assignors, *a) {
		return refuse(kerr.UnsupportedAssignor, "ServerAssignor %s is not supported. Supported assignors: %s.", *a, strings.Join(d.assignors, ", "))
	}
	if r.SubscribedTopicRegex != nil && *r.SubscribedTopicRegex != "" {
		if _, err := pattern.Compile(*r.SubscribedTopicRegex); err != nil {
			return refuse(kerr.InvalidRegularExpression, "SubscribedTopicRegex `%s` is not a valid regular expression: %v.", *r.SubscribedTopicRegex, err)
		}
	}
	return nil
}

// checkGroup checks that the group can receive a heartbeat: it has the right type, or can be created or converted.
func (d *draft) checkGroup(h *heartbeat) error {
	r := h.req
	join := r.MemberEpoch == joinEpoch
	maxSize := d.maxSize
	if h.streams != nil {
		maxSize = d.maxStreamsSize
	}

	// Only a KIP-848 member can join a classic group that has members.
	wrongType := d.share || (!d.c.empty() && d.c.typeName() != h.groupType())
	if d.classic != nil && !d.upgraded {
		wrongType = wrongType || !join || (h.streams != nil && len(d.classic.members) > 0)
	}
	noGroup := checkNewGroup(d.groups, d.noRoom)
	switch {
	case wrongType:
		return refuse(kerr.GroupIDNotFound, "Group %s is not a %s group.", d.id, h.groupType())
	case d.c.empty() && !join:
		return refuse(kerr.GroupIDNotFound, "Group %s not found.", d.id)
	case d.c.empty() && d.classic == nil && noGroup != nil:
		return noGroup
	case join && d.noMember != nil && d.c.Members[r.MemberID] == nil && r.InstanceID == nil:
		return d.noMember
	case join && !d.c.hasRoom(r.MemberID, r.InstanceID, maxSize):
		return refuse(kerr.GroupMaxSizeReached,
			"The %s group has reached its maximum capacity of %d members.", h.groupType(), maxSize)
	}
	return nil
}

// admit finds or creates the member, checks its epoch and updates its metadata. It also handles a leave. A heartbeat
// that is refused changes no member.
func (d *draft) admit(h *heartbeat) error {
	// The request and the group.
	r := h.req
	if h.streams == nil { // newStreamsHeartbeat has checked the others
		if err := d.checkHeartbeat(r); err != nil {
			return err
		}
	}
	if err := d.checkGroup(h); err != nil {
		return err
	}
	if r.MemberEpoch < 0 {
		return d.leave(h)
	}
	if d.classic != nil && !d.upgraded {
		if err := d.upgrade(); err != nil {
			return err
		}
	}

	// The member.
	h.member = r.MemberID
	if h.member == "" { // in version 0 the coordinator assigns the id
		h.member = newConsumerID()
	}
	m, err := d.find(h, r.MemberEpoch == joinEpoch)
	if err == nil && h.streams != nil {
		err = d.checkAgainstTopology(h.streams, m)
	}
	if err != nil {
		return err
	}
	if m != nil && m.ID != h.member {
		m = d.replace(m, h.member)
	}
	d.admitted = true

	// Its metadata. A field that is null is unchanged.
	metadata := memberMetadata{RebalanceTimeoutMillis: -1}
	if m != nil {
		h.before, metadata = m, m.memberMetadata
	}
	metadata.ClientID, metadata.ClientHost, metadata.Classic = h.client.ID, h.client.Host, nil
	if r.InstanceID != nil {
		metadata.InstanceID = r.InstanceID
	}
	if r.RackID != nil {
		metadata.RackID = r.RackID
	}
	if r.RebalanceTimeoutMillis != -1 {
		metadata.RebalanceTimeoutMillis = r.RebalanceTimeoutMillis
	}
	if h.streams != nil {
		d.admitStreams(h, m, &metadata)
	} else {
		d.subscribe(h, m, &metadata)
	}
	return nil
}

// subscribe is the last step of admit for a KIP-848 member.
func (d *draft) subscribe(h *heartbeat, m *Member, metadata *memberMetadata) {
	r := h.req
	if r.ServerAssignor != nil {
		metadata.Assignor = r.ServerAssignor
	}
	if r.SubscribedTopicNames != nil {
		metadata.Topics = slices.Compact(slices.Sorted(slices.Values(r.SubscribedTopicNames)))
	}
	if r.SubscribedTopicRegex != nil {
		metadata.Regex = r.SubscribedTopicRegex
	}
	if regex := deref(metadata.Regex); regex != "" {
		d.refresh = d.refresh || d.sees[regex] == nil
		d.sees[regex] = h.client.sees
	}
	d.updateMember(h.member, m, metadata)
}

// putMember records a member's metadata if it has changed, and reports whether it has. m is nil for a new member.
func (d *draft) putMember(id string, m *Member, metadata *memberMetadata) bool {
	s := d.c.schema()
	record := s.memberRecord(d.id, id, metadata)
	if m != nil && slices.Equal(record.Value, s.memberRecord(d.id, id, &m.memberMetadata).Value) {
		return false
	}
	d.put(record)
	return true
}

// updateMember is putMember for a KIP-848 group. It also decides whether the change needs a new assignment.
func (d *draft) updateMember(id string, m *Member, metadata *memberMetadata) {
	// The member's vote may change the group's assignor.
	if m != nil && deref(m.Assignor) != deref(metadata.Assignor) {
		before := d.c.assignor(d.assignors)
		d.putMember(id, m, metadata)
		d.bump = d.bump || d.c.assignor(d.assignors) != before
	} else {
		d.putMember(id, m, metadata)
	}

	if m == nil || !slices.Equal(m.Topics, metadata.Topics) || deref(m.Regex) != deref(metadata.Regex) {
		d.dropRegexes()
		d.bump = true
	}
}

func (c Client) sees(topic string) bool { return c.Sees == nil || c.Sees(topic) }

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// find returns the member that sent a heartbeat, or nil for a new member. If the sender replaces a static member that
// left temporarily, it returns that member. It changes nothing.
func (d *draft) find(h *heartbeat, join bool) (*Member, error) {
	r := h.req
	m := d.c.Members[h.member]
	if r.InstanceID != nil {
		holder := d.c.holder(r.InstanceID)
		switch {
		case holder == nil && !join:
			return nil, refuse(kerr.UnknownMemberID, "Instance id %s is unknown.", *r.InstanceID)
		case holder == nil && m != nil && m.InstanceID != nil:
			return nil, refuse(kerr.InvalidRequest, "Member %s has another instance id.", h.member)
		case holder == nil:
		case holder.ID == h.member:
			m = holder
		case !join:
			return nil, refuse(kerr.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.", h.member, *r.InstanceID, holder.ID)
		case holder.Epoch != leaveStaticEpoch && holder.Classic == nil:
			return nil, refuse(kerr.UnreleasedInstanceID, "Static member %s with instance id %s cannot join the group because the instance id is owned by %s member.", h.member, *r.InstanceID, holder.ID)
		case m != nil:
			return nil, refuse(kerr.InvalidRequest, "Member %s has another instance id.", h.member)
		default:
			m = holder
		}
	}
	if join {
		return m, nil
	}
	if m == nil {
		return nil, refuse(kerr.UnknownMemberID, "Member %s is not a member of group %s.", h.member, d.id)
	}
	return m, checkEpoch(m, h)
}

// replace transfers a static member's state to a new member id.
func (d *draft) replace(old *Member, id string) *Member {
	target := d.c.Target[old.ID]
	d.dropMember(old.ID)
	d.put(d.c.schema().memberRecord(d.id, id, &old.memberMetadata))
	d.put(d.c.schema().targetRecord(d.id, id, target))
	current := old.currentAssignment
	current.Epoch, current.PreviousEpoch = joinEpoch, joinEpoch
	d.put(d.c.schema().currentRecord(d.id, id, &current))
	return d.c.Members[id]
}

// checkEpoch validates the epoch that a member sent. The previous epoch is accepted, because a response may have been
// lost, provided that the member owns only partitions of its current assignment.
func checkEpoch(m *Member, h *heartbeat) error {
	const wrongEpoch = "has a %s member epoch (%d) than the one known by the group coordinator (%d)"
	r := h.req
	var problem string
	switch {
	case r.MemberEpoch > m.Epoch:
		problem = fmt.Sprintf(wrongEpoch, "greater", r.MemberEpoch, m.Epoch)
	case r.MemberEpoch < m.Epoch && (r.MemberEpoch != m.PreviousEpoch || r.Topics == nil || !m.Assigned.contains(ownedOf(r))):
		problem = fmt.Sprintf(wrongEpoch, "smaller", r.MemberEpoch, m.Epoch)
	case (m.State < stable || m.State > unreleased) && (r.Topics == nil || len(r.Topics) > 0):
		problem = "is in an unknown state"
	default:
		return nil
	}
	return refuse(kerr.FencedMemberEpoch,
		"The %s group member %s. The member must abandon all its partitions and rejoin.", h.groupType(), problem)
}

// ownedOf returns the partitions that a member reports as owned, or nil if it sent no list.
func ownedOf(r *kmsg.ConsumerGroupHeartbeatRequest) assignor.Partitions {
	if r.Topics == nil {
		return nil
	}
	owned := assignor.Partitions{}
	for _, t := range r.Topics {
		if len(t.Partitions) > 0 {
			owned[t.TopicID] = append(owned[t.TopicID], t.Partitions...)
		}
	}
	for id, partitions := range owned {
		slices.Sort(partitions)
		owned[id] = slices.Compact(partitions)
	}
	return owned
}

// leave removes a member, or marks a static member as temporarily absent until its session ends.
func (d *draft) leave(h *heartbeat) error {
	r := h.req
	if h.streams != nil && h.streams.req.ShutdownApplication { // as in Kafka, even if its session has ended
		d.streams.requestShutdown(r.MemberID)
	}
	m, err := d.c.identify(r.MemberID, r.InstanceID)
	if err != nil {
		return err
	}
	if r.MemberEpoch == leaveStaticEpoch {
		gone := m.currentAssignment
		gone.Epoch, gone.Revoking = leaveStaticEpoch, partitionEpochs{}
		if m.State == unrevoked {
			gone.State = stable // the member that replaces it will have nothing to revoke
		}

		// As in Kafka, the member that replaces it counts as having had the partitions in all epochs.
		gone.Assigned = partitionEpochs{}
		for id, partitions := range m.Assigned {
			for _, p := range partitions {
				gone.Assigned[id] = append(gone.Assigned[id], partitionEpoch{p.partition, joinEpoch})
			}
		}
		d.put(d.c.schema().currentRecord(d.id, m.ID, &gone))
	} else {
		d.remove(m)
	}
	h.member, h.before = m.ID, m
	h.resp = response(r)
	h.resp.MemberID, h.resp.MemberEpoch = &h.member, r.MemberEpoch
	return nil
}

func response(r *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	resp := r.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	resp.Default()
	return resp
}

// respond reconciles the member and builds its response. The response includes the assignment if the assignment has
// changed or the member may have missed it.
func (d *draft) respond(h *heartbeat) {
	r := h.req
	if d.c.Members[h.member] == nil { // another heartbeat in the batch removed the member
		h.err = refuse(kerr.UnknownMemberID, "Member %s is not a member of group %s.", h.member, d.id)
		return
	}
	owned := ownedOf(r)
	d.advance(h.member, owned)
	m := d.c.Members[h.member]
	h.resp = response(r)
	h.resp.MemberID, h.resp.MemberEpoch = &h.member, m.Epoch
	h.resp.HeartbeatIntervalMillis = int32(d.group.ConsumerHeartbeatInterval.Milliseconds())

	// After a failed request, a member sends all fields, and may have missed an assignment. A member of a streams group
	// only sends its tasks again. Kafka 4.4 then repeats nothing, and the tasks stay idle until the next rebalance.
	partitions := m.Assigned.partitions()
	mayHaveMissed := r.RebalanceTimeoutMillis != -1 && owned != nil &&
		(r.SubscribedTopicNames != nil || r.SubscribedTopicRegex != nil)
	if h.streams != nil {
		mayHaveMissed = owned != nil && !equalPartitions(owned, partitions)
	}
	changed := h.before == nil || !equalPartitions(h.before.Assigned.partitions(), partitions)
	if mayHaveMissed || changed || r.MemberEpoch == joinEpoch {
		a := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
		for _, id := range sortedTopics(partitions) {
			t := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
			t.TopicID, t.Partitions = id, partitions[id]
			a.Topics = append(a.Topics, t)
		}
		h.resp.Assignment = &a
	}
}
