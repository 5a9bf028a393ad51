//go:build integration

package parity

import (
	"cmp"
	"flag"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var printAnswers = flag.Bool("answers", false, "also log the answers that are equal")

type (
	request          = kmsg.StreamsGroupHeartbeatRequest
	response         = kmsg.StreamsGroupHeartbeatResponse
	description      = kmsg.StreamsGroupDescribeResponseGroup
	subtopology      = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	copartitionGroup = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
	endpoint         = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint
)

// Special member epochs.
const (
	joinEpoch        = 0
	leaveEpoch       = -1
	leaveStaticEpoch = -2
)

const missingInternalTopics = 3 // the code of a status

// member is a thread of a Streams application that is in the group on both brokers.
type member struct {
	id, process string
	instance    *string
	port        uint16 // of its endpoint; 0 if it has none
	version     int16
	at          [2]memberState
}

// memberState is what a member knows from one broker. It is zero while the member has to join.
type memberState struct {
	epoch          int32
	told, reported kmsg.StreamsAssignment
	endpointEpoch  int32
	endpoints      []endpoint
}

// exchange is one heartbeat to one broker.
type exchange struct {
	*request
	state *memberState

	lost bool // the member does not get the response
	// unobserved omits the description afterwards, because a timer may change it. It also omits what needs the
	// description, so the answers must not depend on an assignor's choice.
	unobserved bool
	// verbatim compares the response as it is, without completing Kafka's assignment or Balsa's endpoints.
	verbatim bool
}

// An option changes a heartbeat.
type option func(*exchange)

func lost(x *exchange)       { x.lost = true }
func unobserved(x *exchange) { x.unobserved = true }
func verbatim(x *exchange)   { x.verbatim = true }
func shutdown(x *exchange)   { x.ShutdownApplication = true }

// silent reports no tasks, which means that they are unchanged.
func silent(x *exchange) { x.ActiveTasks, x.StandbyTasks, x.WarmupTasks = nil, nil, nil }

// holding repeats the previous report, as a member does that has not yet acted on its assignment.
func holding(x *exchange) { x.report(x.state.reported) }

func epochPlus(n int32) option { return func(x *exchange) { x.MemberEpoch += n } }

func (x *exchange) report(a kmsg.StreamsAssignment) {
	x.ActiveTasks = append([]kmsg.TaskIDs{}, a.ActiveTasks...)
	x.StandbyTasks = append([]kmsg.TaskIDs{}, a.StandbyTasks...)
	x.WarmupTasks = append([]kmsg.TaskIDs{}, a.WarmupTasks...)
}

func (x *exchange) reported() kmsg.StreamsAssignment {
	return kmsg.StreamsAssignment{ActiveTasks: x.ActiveTasks, StandbyTasks: x.StandbyTasks, WarmupTasks: x.WarmupTasks}
}

func assignmentOf(r *response) kmsg.StreamsAssignment {
	return kmsg.StreamsAssignment{ActiveTasks: r.ActiveTasks, StandbyTasks: r.StandbyTasks, WarmupTasks: r.WarmupTasks}
}

// member returns a new member in a process of its own. It has not joined yet.
func (s *scene) member(id string) *member {
	m := &member{id: id, process: "process-" + id, version: 1}
	s.members = append(s.members, m)
	return m
}

// static is like member for a static member. All members with an instance ID are in the same process.
func (s *scene) static(id, instance string) *member {
	m := s.member(id)
	m.instance, m.process = &instance, "process-"+instance
	return m
}

// join sends a member's first heartbeat. The member has given up all tasks.
func (s *scene) join(m *member, options ...option) *response {
	s.Helper()
	m.at = [2]memberState{}
	first := func(x *exchange) {
		topology := *s.topology
		x.Topology, x.ProcessID, x.RebalanceTimeoutMillis = &topology, &m.process, 600_000
		x.ClientTags = []kmsg.StreamsGroupHeartbeatRequestClientTag{}
		if m.port != 0 {
			x.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: "host", Port: m.port}
		}
	}
	return s.heartbeat("join", m, append([]option{first}, options...))
}

// beat sends a heartbeat in which the member reports its latest assignment as its tasks.
func (s *scene) beat(m *member, options ...option) *response {
	s.Helper()
	return s.heartbeat("heartbeat", m, options)
}

// leave sends a member's last heartbeat.
func (s *scene) leave(m *member, epoch int32, options ...option) {
	s.Helper()
	m.at = [2]memberState{}
	s.heartbeat("leave", m, append([]option{silent, epochPlus(epoch)}, options...))
}

func (m *member) joined() bool { return m.at[kafka].epoch > 0 && m.at[balsa].epoch > 0 }

// start joins members, and settles the group after each.
func (s *scene) start(members ...*member) {
	s.Helper()
	for _, m := range members {
		s.join(m)
		s.settle()
	}
}

// settle sends enough heartbeats to create the internal topics, to revoke tasks and to assign them.
func (s *scene) settle() {
	s.Helper()
	for range 4 {
		for _, m := range s.members {
			if m.joined() {
				s.beat(m)
			}
		}
	}
}

// heartbeat sends a heartbeat to both brokers, and compares the responses and the descriptions of the group afterwards.
// It returns Kafka's response.
func (s *scene) heartbeat(kind string, m *member, options []option) *response {
	s.Helper()
	var exchanges [2]*exchange
	var responses [2]*response
	var groups [2]description
	for i, d := range s.sides {
		exchanges[i] = s.newExchange(m, d, options)
		responses[i] = d.call(exchanges[i].request).(*response)
		if !exchanges[i].unobserved {
			groups[i] = d.describe(s.group)
			unconfigure(groups[i])
		}
		creates := func(status kmsg.StreamsGroupHeartbeatResponseStatus) bool {
			return status.StatusCode == missingInternalTopics
		}
		if slices.ContainsFunc(responses[i].Status, creates) && !s.failingCreations {
			s.awaitInternalTopics(d, responses[i].Status)
		}
	}
	x := exchanges[kafka]
	what := fmt.Sprintf("%s of %s in epoch %d", kind, m.id, x.MemberEpoch)
	if !x.verbatim && !x.unobserved {
		complete(exchanges, responses, groups[kafka])
	}

	// The tasks' histories, and what the member learns.
	s.noteGroups(what, groups)
	for i, d := range s.sides {
		d.note("told", assignmentOf(responses[i]))
		exchanges[i].learn(responses[i])
	}
	s.checkOwners(what)
	if s.split {
		return responses[kafka]
	}

	// After an expected difference, the groups may differ too.
	differs := s.expected != nil
	s.compare(what, s.comparable(s.sides[kafka], *responses[kafka]), s.comparable(s.sides[balsa], *responses[balsa]))
	if !differs && !x.unobserved {
		s.compareGroups("the group after the "+what, groups)
	}
	return responses[kafka]
}

func (s *scene) newExchange(m *member, d *side, options []option) *exchange {
	state := &m.at[d.index]
	x := &exchange{state: state, request: &request{
		Version: m.version, Group: s.group, MemberID: m.id, MemberEpoch: state.epoch, InstanceID: m.instance,
		RebalanceTimeoutMillis: -1, EndpointInformationEpoch: state.endpointEpoch,
	}}
	x.report(state.told)
	for _, o := range options {
		o(x)
	}

	// Kafka is always asked for the current endpoints. A member of Balsa must know them without asking.
	if d.index == kafka && !x.verbatim && !x.unobserved {
		x.EndpointInformationEpoch = -1
	}
	return x
}

// complete makes two successful responses comparable. It adds to Balsa's the endpoints that the member already knows,
// and to Kafka's the assignment that Balsa must repeat (see resent).
func complete(exchanges [2]*exchange, responses [2]*response, onKafka description) {
	if r := responses[balsa]; r.MemberEpoch > 0 && r.PartitionsByUserEndpoint == nil {
		r.PartitionsByUserEndpoint = append([]endpoint{}, exchanges[balsa].state.endpoints...)
	}
	x, r := exchanges[kafka], responses[kafka]
	if r.MemberEpoch <= 0 || r.ActiveTasks != nil || x.ActiveTasks == nil {
		return
	}
	for _, m := range onKafka.Members {
		if m.MemberID == x.MemberID && !sameTasks(m.Assignment, x.reported()) {
			r.ActiveTasks = append([]kmsg.TaskIDs{}, m.Assignment.ActiveTasks...)
			r.StandbyTasks = append([]kmsg.TaskIDs{}, m.Assignment.StandbyTasks...)
			r.WarmupTasks = append([]kmsg.TaskIDs{}, m.Assignment.WarmupTasks...)
		}
	}
}

// learn updates the member's state as a client would.
func (x *exchange) learn(r *response) {
	state := x.state
	if r.ErrorCode == 0 && x.ActiveTasks != nil {
		state.reported = x.reported()
	}
	switch {
	case r.ErrorCode == kerr.FencedMemberEpoch.Code || r.ErrorCode == kerr.UnknownMemberID.Code:
		*state = memberState{}
	case r.ErrorCode == 0 && r.MemberEpoch > 0 && !x.lost:
		state.epoch, state.endpointEpoch = r.MemberEpoch, r.EndpointInformationEpoch
		if r.ActiveTasks != nil {
			state.told = assignmentOf(r)
		}
		if r.PartitionsByUserEndpoint != nil {
			state.endpoints = r.PartitionsByUserEndpoint
		}
	}
}

func (s *scene) comparable(d *side, r response) response {
	s.renameTasks(d, &r.ActiveTasks, &r.StandbyTasks, &r.WarmupTasks)
	r.PartitionsByUserEndpoint = s.renameEndpoints(d, r.PartitionsByUserEndpoint)
	r.Status = slices.Clone(r.Status)
	for i := range r.Status {
		r.Status[i].StatusDetail = s.comparableDetail(r.Status[i].StatusDetail)
	}
	return r
}

// describe returns the description of a streams group, with its members sorted.
func (d *side) describe(group string) description {
	resp := d.call(&kmsg.StreamsGroupDescribeRequest{Version: 1, Groups: []string{group}})
	g := resp.(*kmsg.StreamsGroupDescribeResponse).Groups[0]
	slices.SortFunc(g.Members, func(a, b kmsg.StreamsGroupDescribeResponseGroupMember) int {
		return cmp.Compare(a.MemberID, b.MemberID)
	})
	return g
}

func (s *scene) describeBoth() [2]description {
	return [2]description{s.sides[kafka].describe(s.group), s.sides[balsa].describe(s.group)}
}

// noteGroups adds the targets and the assignments to the tasks' histories, and finds out whether the scene is split.
func (s *scene) noteGroups(what string, groups [2]description) {
	s.Helper()
	before := s.sameHistories()
	for i, d := range s.sides {
		for _, m := range groups[i].Members {
			d.note("target of "+m.MemberID, m.TargetAssignment)
		}
	}
	if before && !s.sameHistories() && s.expected == nil {
		s.split = true
		if !s.maySplit {
			s.Fatalf("%s: the targets differ, want a script that leaves the assignors no choice\nKafka: %s\nBalsa: %s",
				what, s.render(kafka, groups[kafka]), s.render(balsa, groups[balsa]))
		}
	}
	for i, d := range s.sides {
		for _, m := range groups[i].Members {
			d.note("assignment of "+m.MemberID, m.Assignment)
		}
	}
}

func (s *scene) compareGroups(what string, groups [2]description) {
	s.Helper()
	for i, d := range s.sides {
		groups[i].Members = slices.Clone(groups[i].Members)
		for j := range groups[i].Members {
			m := &groups[i].Members[j]
			for _, a := range []*kmsg.StreamsAssignment{&m.Assignment, &m.TargetAssignment} {
				s.renameTasks(d, &a.ActiveTasks, &a.StandbyTasks, &a.WarmupTasks)
			}
		}
	}
	s.compare(what, groups[kafka], groups[balsa])
}

// wantState compares the descriptions of the group, and checks that the script has reached the state that it is about.
func (s *scene) wantState(state string) {
	s.Helper()
	groups := s.describeBoth()
	if state != "Stable" {
		unconfigure(groups[kafka])
		unconfigure(groups[balsa])
	}
	s.compareGroups("the group", groups)
	if got := groups[kafka].State; got != state {
		s.Errorf("the group is %q on Kafka, want %q", got, state)
	}
}

// awaitMembers waits until timers have reduced the group to a size on both brokers.
func (s *scene) awaitMembers(n int) {
	for _, d := range s.sides {
		await(s.T, "wait for a timeout", func() bool { return len(d.describe(s.group).Members) == n })
	}
}
