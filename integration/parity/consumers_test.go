//go:build integration

package parity

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// consumerScripts are about groups of KIP-848. Their members subscribe to the topic "in".
var consumerScripts = []script{
	{"KIP-848 removal of members", removalOfMembers},
	{"KIP-848 change of the assignor", changeOfAssignor},
	{"KIP-848 unrevoked partitions", unrevokedPartitions},
	{"KIP-848 return as a classic member", returnAsClassic},
	{"KIP-848 commits", consumerCommits},
}

type consumerRequest = kmsg.ConsumerGroupHeartbeatRequest

// consume sends a KIP-848 heartbeat, which is a join if the member has no epoch. Members ask for the assignor range,
// whose choice is the same on both brokers.
func (s *scene) consume(m *member, changes ...func(*consumerRequest)) {
	s.Helper()
	responses := s.ask("ConsumerGroupHeartbeat of "+m.id, func(d *side) kmsg.Request {
		r := &consumerRequest{
			Version: 1, Group: s.group, MemberID: m.id, MemberEpoch: m.at[d.index].epoch, InstanceID: m.instance,
			RebalanceTimeoutMillis: -1,
		}
		if r.MemberEpoch == joinEpoch {
			r.RebalanceTimeoutMillis, r.SubscribedTopicNames = 600_000, []string{s.topic("in")}
			r.ServerAssignor, r.Topics = new("range"), []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		for _, change := range changes {
			change(r)
		}
		return r
	})
	for i, r := range responses {
		m.at[i].epoch = max(r.(*kmsg.ConsumerGroupHeartbeatResponse).MemberEpoch, joinEpoch)
	}
}

// createConsumerGroup creates an empty group that has the same epoch on both brokers (see firstEpoch).
func (s *scene) createConsumerGroup() {
	m := &member{id: "first"}
	s.expect(firstEpoch, "MemberEpoch:2", "MemberEpoch:1")
	s.consume(m)
	s.sides[balsa].call(&consumerRequest{
		Version: 1, Group: s.group, MemberID: m.id, MemberEpoch: 1, RebalanceTimeoutMillis: -1,
		SubscribedTopicNames: []string{},
	})
	s.consume(m, func(r *consumerRequest) { r.MemberEpoch = leaveEpoch })
}

// owning reports partitions of the topic "in".
func (s *scene) owning(m *member, partitions ...int32) {
	s.Helper()
	next := kafka
	s.consume(m, func(r *consumerRequest) {
		id := s.sides[next].metadata(s.topic("in")).TopicID
		r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: id, Partitions: partitions}}
		next++
	})
}

func leaveTemporarily(r *consumerRequest) { r.MemberEpoch = leaveStaticEpoch }

func (s *scene) describeConsumers() {
	s.Helper()
	s.askBoth("ConsumerGroupDescribe", &kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{s.group}})
}

func (s *scene) removeMembers(members ...kmsg.LeaveGroupRequestMember) {
	s.Helper()
	s.askBoth("LeaveGroup", &kmsg.LeaveGroupRequest{Version: 5, Group: s.group, Members: members})
}

// classicMember is a consumer with the classic protocol. Its epoch is the generation.
type classicMember struct {
	member
	ids [2]string // chosen by the brokers
}

func (s *scene) classic(alias string, instance *string) *classicMember {
	return &classicMember{id: alias, instance: instance}
}

// joinClassic sends JoinGroup, again if the broker first hands out a member ID. It must not have to wait for others.
func (s *scene) joinClassic(m *classicMember) {
	s.Helper()
	subscription := kmsg.ConsumerMemberMetadata{Version: 3, Topics: []string{s.topic("in")}, Generation: -1}
	var responses [2]*kmsg.JoinGroupResponse
	for i, d := range s.sides {
		for responses[i] == nil || responses[i].ErrorCode == kerr.MemberIDRequired.Code {
			responses[i] = d.call(&kmsg.JoinGroupRequest{
				Version: 9, Group: s.group, MemberID: m.ids[i], InstanceID: m.instance, ProtocolType: "consumer",
				SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
				Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
			}).(*kmsg.JoinGroupResponse)
			m.ids[i] = responses[i].MemberID
		}
		if m.ids[i] != "" {
			d.aliases[m.ids[i]] = m.id
		}
		m.at[i].epoch = responses[i].Generation
	}
	s.compare("JoinGroup of "+m.id, responses[kafka], responses[balsa])
}

// syncClassic sends SyncGroup without assignments, and compares the partitions that the member gets.
func (s *scene) syncClassic(m *classicMember) {
	s.Helper()
	var answers [2]struct {
		ErrorCode int16
		Topics    []kmsg.ConsumerMemberAssignmentTopic
	}
	for i, d := range s.sides {
		resp := d.call(&kmsg.SyncGroupRequest{
			Version: 5, Group: s.group, MemberID: m.ids[i], InstanceID: m.instance, Generation: m.at[i].epoch,
			ProtocolType: new("consumer"), Protocol: new("range"),
		}).(*kmsg.SyncGroupResponse)
		var assignment kmsg.ConsumerMemberAssignment
		if len(resp.MemberAssignment) > 0 {
			testkit.Must(s, assignment.ReadFrom(resp.MemberAssignment))
		}
		answers[i].ErrorCode, answers[i].Topics = resp.ErrorCode, assignment.Topics
	}
	s.compare("SyncGroup of "+m.id, answers[kafka], answers[balsa])
}

func (s *scene) leaveClassic(m *classicMember) {
	s.Helper()
	s.ask("LeaveGroup of "+m.id, func(d *side) kmsg.Request {
		members := []kmsg.LeaveGroupRequestMember{{MemberID: m.ids[d.index]}}
		return &kmsg.LeaveGroupRequest{Version: 5, Group: s.group, Members: members}
	})
}

func removalOfMembers(s *scene) {
	s.create("in", 3)
	s.createConsumerGroup()
	a := s.member("a")
	for _, m := range []*member{a, s.static("b", "i"), s.static("c", "j")} {
		s.consume(m)
	}
	s.removeMembers(
		kmsg.LeaveGroupRequestMember{MemberID: "other", InstanceID: new("i")},
		kmsg.LeaveGroupRequestMember{MemberID: "a"},
		kmsg.LeaveGroupRequestMember{MemberID: "b", InstanceID: new("i")},
		kmsg.LeaveGroupRequestMember{InstanceID: new("j")},
		kmsg.LeaveGroupRequestMember{InstanceID: new("unknown")},
		kmsg.LeaveGroupRequestMember{MemberID: "unknown"},
	)
	s.describeConsumers()
	s.consume(a)
}

func changeOfAssignor(s *scene) {
	s.create("in", 2)
	s.createConsumerGroup()
	for i, assignor := range []string{"uniform", "uniform", "range", "uniform"} {
		m := s.static(fmt.Sprint("m", i), "i")
		s.consume(m, func(r *consumerRequest) { r.ServerAssignor = &assignor })
		s.describeConsumers()
		s.consume(m, leaveTemporarily)
	}
}

func unrevokedPartitions(s *scene) {
	s.create("in", 2)
	s.createConsumerGroup()
	a, b := s.static("a", "i"), s.static("b", "j")
	s.consume(a)
	s.consume(b)
	s.consume(a)
	s.describeConsumers()
	s.owning(a, 0)
	s.describeConsumers()
	s.consume(b)
	s.describeConsumers()
}

func returnAsClassic(s *scene) {
	s.create("in", 2)
	s.createConsumerGroup()
	a, other := s.static("a", "i"), s.classic("other", new("j"))
	s.consume(a)
	s.joinClassic(other)
	s.consume(a)
	s.owning(a, 0)
	s.joinClassic(other)
	s.syncClassic(other)
	s.describeConsumers()

	// The other member does not rejoin.
	s.consume(a, leaveTemporarily)
	back := s.classic("back", a.instance)
	s.joinClassic(back)
	s.syncClassic(back)
	s.syncClassic(other)
	s.list()
}

func consumerCommits(s *scene) {
	s.create("in", 1)
	s.createConsumerGroup()
	a := s.static("a", "i")
	s.consume(a)
	s.consume(a, func(r *consumerRequest) { r.SubscribedTopicNames = []string{s.topic("in"), s.topic("missing")} })
	for _, m := range []*member{a, stranger, nil} {
		s.tryCommits(m)
		s.tryTransactions(m)
	}

	// The partitions of a static member that has left and returned.
	s.consume(a, leaveTemporarily)
	a2 := s.static("a2", "i")
	s.consume(a2)
	for back := range a2.at[kafka].epoch + 2 {
		s.commit(a2, 9, -back, "in", 0)
	}
}

func disabledMigration(s *scene) {
	s.create("in", 1)
	s.createConsumerGroup()
	a, old := s.static("a", "i"), s.classic("old", nil)
	s.consume(a)
	s.joinClassic(old)
	s.consume(a, leaveTemporarily)
	s.joinClassic(s.classic("back", a.instance))
	s.describeConsumers()

	// An empty group is converted, but one with members is not.
	s.removeMembers(kmsg.LeaveGroupRequestMember{InstanceID: a.instance})
	s.joinClassic(old)
	s.syncClassic(old)
	s.consume(a)
	s.leaveClassic(old)
	s.createConsumerGroup()
}
