package group

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group/topology"
)

// What members are told about reporting their state. These are the defaults of two internal settings of Kafka.
const (
	taskOffsetInterval    = time.Minute
	acceptableRecoveryLag = 10_000
)

// streamsHeartbeat is the part of a heartbeat that only streams groups have.
type streamsHeartbeat struct {
	req      *kmsg.StreamsGroupHeartbeatRequest
	topology *topology.Topology // nil unless the member joins
	reported reportedOffsets

	resp    *kmsg.StreamsGroupHeartbeatResponse
	missing []kmsg.TopicInfo
}

// StreamsGroupHeartbeat (versions 0-1) handles a heartbeat of a member of a streams group. Errors are reported in the
// response. It also returns the internal topics that the caller should create, which it must not modify.
func (c *Coordinator) StreamsGroupHeartbeat(
	ctx context.Context, client Client, r *kmsg.StreamsGroupHeartbeatRequest,
) (resp *kmsg.StreamsGroupHeartbeatResponse, missing []kmsg.TopicInfo) {
	var h *heartbeat
	err := c.checkStreamsGroups()
	if err == nil {
		h, err = newStreamsHeartbeat(client, r)
	}
	if err == nil {
		err = c.handleHeartbeat(ctx, h)
	}
	if err == nil {
		return h.streams.resp, h.streams.missing
	}
	resp = streamsResponse(r)
	resp.ErrorCode, resp.ErrorMessage = code(err), message(err)
	return resp, nil
}

// checkStreamsGroups returns an error unless both this broker and the cluster have streams groups enabled.
func (c *Coordinator) checkStreamsGroups() error {
	img := c.image()
	switch {
	case !c.config().StreamsGroups():
		return refuse(kerr.UnsupportedVersion,
			"The streams group protocol is not enabled in group.coordinator.rebalance.protocols.")
	case img.Feature(meta.FeatureStreams) < 1:
		return refuse(kerr.UnsupportedVersion, "Streams groups need the feature streams.version 1.")
	}
	return nil
}

func streamsResponse(r *kmsg.StreamsGroupHeartbeatRequest) *kmsg.StreamsGroupHeartbeatResponse {
	resp := kmsg.NewPtrStreamsGroupHeartbeatResponse()
	resp.Version = r.Version
	resp.Status = []topology.Status{} // null would mean that the statuses are unchanged
	return resp
}

// reportedTasks returns the tasks that a member reports as its own, indexed by role.
func reportedTasks(r *kmsg.StreamsGroupHeartbeatRequest) [][]kmsg.TaskIDs {
	return [][]kmsg.TaskIDs{active: r.ActiveTasks, standby: r.StandbyTasks, warmup: r.WarmupTasks}
}

// newStreamsHeartbeat checks what can be checked without the group, and restates the request as one of KIP-848.
func newStreamsHeartbeat(client Client, r *kmsg.StreamsGroupHeartbeatRequest) (*heartbeat, error) {
	shared := &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, // the version in which the client chooses its member id
		Group:   r.Group, MemberID: r.MemberID, MemberEpoch: r.MemberEpoch,
		InstanceID: r.InstanceID, RackID: r.RackID, RebalanceTimeoutMillis: r.RebalanceTimeoutMillis,
	}
	if err := cmp.Or(checkSender(shared), checkStreamsRequest(r)); err != nil {
		return nil, err
	}

	// The member's tasks.
	if r.ActiveTasks != nil {
		shared.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	for i, tasks := range reportedTasks(r) {
		for _, t := range tasks {
			shared.Topics = append(shared.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{
				TopicID: taskSet(role(i), t.SubtopologyID), Partitions: t.Partitions,
			})
		}
	}
	reported, err := newReportedOffsets(r)
	if err != nil {
		return nil, err
	}
	h := &streamsHeartbeat{req: r, reported: reported}

	// Its topology.
	if r.Topology != nil {
		h.topology = topology.New(r.Topology.Epoch, r.Topology.Subtopologies)
		if size := len(topologyRecord(r.Group, h.topology).Value); size > topology.MaxBytes {
			return nil, refuse(kerr.StreamsInvalidTopology,
				"The topology has %d bytes, and the limit is %d.", size, topology.MaxBytes)
		}
		if err := h.topology.Check(); err != nil {
			return nil, refuse(kerr.StreamsInvalidTopology, "The topology is invalid: %v.", err)
		}
	}
	return &heartbeat{req: shared, client: client, streams: h}, nil
}

// checkStreamsRequest checks that a request has the fields that its epoch requires, and no others.
func checkStreamsRequest(r *kmsg.StreamsGroupHeartbeatRequest) error {
	join := r.MemberEpoch == joinEpoch
	for i, name := range []string{active: "ActiveTasks", standby: "StandbyTasks", warmup: "WarmupTasks"} {
		switch tasks := reportedTasks(r)[i]; {
		case join && (tasks == nil || len(tasks) > 0):
			return refuse(kerr.InvalidRequest, "%s must be empty when (re-)joining.", name)
		case (tasks == nil) != (r.ActiveTasks == nil):
			return refuse(kerr.InvalidRequest, "If one task-type is non-null, all must be non-null.")
		}
	}
	hasRegex := func(s topology.Subtopology) bool { return len(s.SourceTopicRegex) > 0 }
	switch {
	case join && r.Topology == nil:
		return refuse(kerr.InvalidRequest, "Topology must be non-null when (re-)joining.")
	case !join && r.Topology != nil:
		return refuse(kerr.InvalidRequest, "Topology can only be provided when (re-)joining.")
	case join && slices.ContainsFunc(r.Topology.Subtopologies, hasRegex):
		return refuse(kerr.InvalidRequest, "Regular expressions for source topics are not supported yet.")
	}
	return nil
}

// checkAgainstTopology compares the topology and the tasks that a member sent with the group's topology. m is nil for
// a new member.
func (d *draft) checkAgainstTopology(h *streamsHeartbeat, m *Member) error {
	have := d.c.topology()
	switch {
	case have == nil && h.topology == nil:
		return refuse(kerr.FencedMemberEpoch, "The group has no topology. The member must rejoin.")
	case have == nil:
		return nil
	case h.topology != nil && h.topology.Epoch >= have.Epoch &&
		!slices.Equal(topologyRecord(d.id, h.topology).Value, topologyRecord(d.id, have).Value):
		return refuse(kerr.InvalidRequest, "Topology updates are not supported yet.")
	}

	// While the topics do not fit, members may still own the tasks of an earlier plan.
	plan := d.plan()
	if plan.Problem != nil {
		return nil
	}
	for i, tasks := range reportedTasks(h.req) {
		for _, t := range tasks {
			if err := checkTasks(plan, m, role(i), t); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkTasks checks that the tasks which a member reports exist, or did when the member got them.
func checkTasks(plan *topology.Plan, m *Member, r role, t kmsg.TaskIDs) error {
	count, ok := plan.Tasks[t.SubtopologyID]
	if !ok {
		return refuse(kerr.InvalidRequest, "Subtopology %.255s does not exist in the topology.", t.SubtopologyID)
	}
	set := taskSet(r, t.SubtopologyID)
	for _, n := range t.Partitions {
		owned := m != nil && (m.Assigned.has(set, n) || m.Revoking.has(set, n))
		if !owned && (n < 0 || n >= count) {
			return refuse(kerr.InvalidRequest,
				"Task %d for subtopology %s is invalid. Number of tasks for this subtopology: %d",
				n, t.SubtopologyID, count)
		}
	}
	return nil
}

// admitStreams stores what an accepted heartbeat says, and creates the group if needed. m is the existing member or
// nil, and metadata already has the properties that all members report.
func (d *draft) admitStreams(h *heartbeat, m *Member, metadata *memberMetadata) {
	r, lead := h.streams.req, d.streams
	if d.c.topology() == nil {
		d.put(topologyRecord(d.id, h.streams.topology))
	}
	if !d.c.hasAssignment {
		// The epochs start at 1, because a member that waits for the first assignment must not have the join epoch.
		d.put(assignmentEpochRecord(d.c.schema(), d.id, 1))
	}
	if len(d.c.Members) == 0 {
		lead.restart(d.group.Streams.InitialDelay)
	}
	if m != nil && m.Epoch <= joinEpoch && len(d.c.Members) == 1 {
		lead.shutdownBy = "" // the only member is static and has restarted, so the whole application has stopped
	}

	// The member's properties. A field that is null is unchanged, except for the endpoint in a join.
	now := &metadata.Streams
	if r.Topology != nil {
		now.TopologyEpoch = r.Topology.Epoch
		now.Endpoint = nil
	}
	if r.ProcessID != nil {
		now.ProcessID = *r.ProcessID
	}
	if e := r.UserEndpoint; e != nil {
		now.Endpoint = &kmsg.Endpoint{Host: e.Host, Port: e.Port}
	}
	if r.ClientTags != nil {
		now.Tags = map[string]string{}
		for _, tag := range r.ClientTags {
			now.Tags[tag.Key] = tag.Value
		}
	}
	if d.putMember(h.member, m, metadata) && (m == nil || needsAssignment(&m.memberMetadata, metadata)) {
		d.bump = true
	}

	// What only this coordinator keeps.
	var before *kmsg.Endpoint
	if m != nil {
		before = m.Streams.Endpoint
	}
	if !sameEndpoint(before, now.Endpoint) {
		lead.endpointsChanged()
	}
	lead.report(h.member, h.streams.reported)
	if r.ShutdownApplication {
		lead.requestShutdown(h.member)
	}
}

// needsAssignment reports whether changed metadata starts a new epoch. A static member may restart with another client
// id, host or endpoint without one.
func needsAssignment(old, now *memberMetadata) bool {
	return now.InstanceID == nil || deref(old.RackID) != deref(now.RackID) ||
		old.Streams.TopologyEpoch != now.Streams.TopologyEpoch || old.Streams.ProcessID != now.Streams.ProcessID ||
		!maps.Equal(old.Streams.Tags, now.Streams.Tags)
}

// respondStreams translates the KIP-848 response to a heartbeat, and adds the statuses and the endpoints.
func (d *draft) respondStreams(h *heartbeat) {
	r := h.streams.req
	resp := streamsResponse(r)
	resp.MemberID, resp.MemberEpoch = h.member, h.resp.MemberEpoch
	h.streams.resp = resp
	if r.MemberEpoch < 0 {
		return
	}

	m := d.c.Members[h.member]
	resp.HeartbeatIntervalMillis = int32(d.group.Streams.HeartbeatInterval.Milliseconds())
	resp.TaskOffsetIntervalMillis = int32(taskOffsetInterval.Milliseconds())
	resp.AcceptableRecoveryLag = acceptableRecoveryLag
	if h.resp.Assignment != nil {
		assigned := m.Assigned.partitions()
		resp.ActiveTasks = d.c.Streams.taskIDs(assigned, active)
		resp.StandbyTasks = d.c.Streams.taskIDs(assigned, standby)
		resp.WarmupTasks = d.c.Streams.taskIDs(assigned, warmup)
	}

	// A member that joins again may have its endpoint epoch from an earlier life of the group.
	resp.EndpointInformationEpoch = d.streams.endpointEpoch
	if r.EndpointInformationEpoch != d.streams.endpointEpoch || (r.MemberEpoch == joinEpoch && d.c.hasEndpoints()) {
		resp.PartitionsByUserEndpoint = d.endpoints()
	}
	resp.Status = d.statuses(m, r.Version)
	h.streams.missing = d.plan().Missing
}

// statuses returns the conditions that a member is told about, in Kafka's order and words. The result is not nil.
func (d *draft) statuses(m *Member, version int16) []topology.Status {
	list := []topology.Status{}
	add := func(code int8, format string, args ...any) {
		list = append(list, topology.Status{StatusCode: code, StatusDetail: fmt.Sprintf(format, args...)})
	}
	if have := d.c.Streams.Topology.Epoch; m.Streams.TopologyEpoch < have {
		add(topology.StaleTopology,
			"The member's topology epoch %d is behind the group's topology epoch %d.", m.Streams.TopologyEpoch, have)
	}
	if d.delayed {
		add(topology.AssignmentDelayed, "Assignment delayed due to the configured initial rebalance delay.")
	}
	if problem := d.plan().Problem; problem != nil {
		list = append(list, *problem)
	}
	if by := d.streams.shutdownBy; by != "" {
		add(topology.ShutdownApplication, "Streams group member %.255s encountered a fatal error and requested a "+
			"shutdown for the entire application.", by)
	}

	// Clients of version 0 do not know the last status.
	missing := slices.DeleteFunc(slices.Clone(d.group.Streams.Tags), func(tag string) bool {
		_, ok := m.Streams.Tags[tag]
		return ok
	})
	if len(missing) > 0 && version >= 1 {
		add(topology.MissingClientTags, "Missing required client tags for rack-aware standby assignment: [%.4000s]. "+
			"Configure them via 'client.tag.<tagKey>' in your Streams config.", strings.Join(missing, ", "))
	}
	return list
}
