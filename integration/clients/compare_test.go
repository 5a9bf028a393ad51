package clients

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestCompare runs one script of requests against Balsa and against kfake and compares all that is answered, except for
// what has to differ (ids, addresses, times). differences lists where the answers differ, and who is right: Apache
// Kafka's documented behaviour is the judge. A difference that is not listed fails, and so does one that is listed and
// not there.
func TestCompare(t *testing.T) {
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(3))
	testkit.Must(t, err)
	t.Cleanup(fake.Close)
	longSession(t, "next", "60000")
	ours, theirs := play(t, brokers(t)), play(t, fake.ListenAddrs())
	if *onKfake {
		for _, step := range theirs {
			t.Logf("%s: %s", step.name, step.answer)
		}
		return
	}
	known := map[string]string{}
	for _, d := range differences {
		known[d.step] = d.why
	}
	for i, step := range ours {
		for _, r := range everywhere {
			theirs[i].answer = strings.ReplaceAll(theirs[i].answer, r.theirs, r.kafka)
		}
		same := step.answer == theirs[i].answer
		why, listed := known[step.name]
		delete(known, step.name)
		switch {
		case same && listed:
			t.Errorf("%s: no longer differs (%s): take it out of the list\n%s", step.name, why, step.answer)
		case !same && !listed:
			t.Errorf("%s\n  Balsa: %s\n  kfake: %s", step.name, step.answer, theirs[i].answer)
		case !same:
			t.Logf("%s: differs: %s\n  Balsa: %s\n  kfake: %s", step.name, why, step.answer, theirs[i].answer)
		}
	}
	for name := range known {
		t.Errorf("%s: listed as a difference, and no step of the script", name)
	}
}

type step struct{ name, answer string }

// stage is the script's view of one cluster.
type stage struct {
	t        *testing.T
	now, old *kgo.Client // the newest protocol; Kafka 3.7's
	steps    []step
	names    map[string]string // ids that a cluster chose, by what the script calls them
	topic    string
	topicID  [16]byte
}

// volatile fields are the cluster's own affair.
var volatile = []string{
	"ThrottleMillis", "Version", "UnknownTags", "Host", "Port", "NodeID", "CoordinatorID", "ErrorMessage", "ClientHost", "ClientID",
	"ProducerID", "StartTimestamp", "LastTimestamp", "TopicID", "Rack", "HeartbeatIntervalMillis", "CurrentTxnStartOffset",
}

// say notes the answer under a name: errors by name, ids as the script calls them.
func (s *stage) say(name string, resp any, err error) {
	s.t.Helper()
	answer := ""
	if err != nil {
		answer = "error: " + err.Error()
	} else {
		b, err := json.Marshal(resp)
		testkit.Must(s.t, err)
		var v any
		testkit.Must(s.t, json.Unmarshal(b, &v))
		b, err = json.Marshal(s.clean(v))
		testkit.Must(s.t, err)
		answer = string(b)
	}
	s.steps = append(s.steps, step{name, answer})
}

func (s *stage) clean(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for k, x := range v {
			switch {
			case slices.Contains(volatile, k):
				delete(v, k)
			case k == "ErrorCode":
				v[k] = "NONE"
				if e := kerr.TypedErrorForCode(int16(x.(float64))); e != nil {
					v[k] = e.Message
				}
			default:
				v[k] = s.clean(x)
			}
		}
	case []any:
		for i := range v {
			v[i] = s.clean(v[i])
		}
		slices.SortFunc(v, func(a, b any) int { // what has no order comes in any
			x, _ := json.Marshal(a)
			y, _ := json.Marshal(b)
			return bytes.Compare(x, y)
		})
	case string:
		for id, name := range s.names {
			if v == id {
				return name
			}
		}
	}
	return v
}

// call sends a request and notes the answer. Answers that say to ask again are asked again.
func (s *stage) call(name string, cl *kgo.Client, req kmsg.Request) kmsg.Response {
	s.t.Helper()
	ctx := deadline(s.t, 20*time.Second)
	for {
		resp, err := cl.Request(ctx, req)
		if err == nil && ctx.Err() == nil {
			b, _ := json.Marshal(resp)
			again := false
			for _, e := range []*kerr.Error{kerr.ConcurrentTransactions, kerr.CoordinatorLoadInProgress, kerr.NotCoordinator, kerr.CoordinatorNotAvailable} {
				again = again || strings.Contains(string(b), fmt.Sprintf(`"ErrorCode":%d,`, e.Code))
			}
			if again {
				time.Sleep(20 * time.Millisecond)
				continue
			}
		}
		s.say(name, resp, err)
		return resp
	}
}

func play(t *testing.T, seeds []string) []step {
	t.Helper()
	open := func(opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(seeds...), kgo.AlwaysRetryEOF())...)
		testkit.Must(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	s := &stage{t: t, now: open(), old: open(kgo.MaxVersions(kversion.V3_7_0())), names: map[string]string{}, topic: "compared"}
	ctx := deadline(t, 30*time.Second)
	a := kadm.NewClient(s.now)
	create(t, a, 2, s.topic)
	l, err := a.ListTopics(ctx, s.topic)
	testkit.Must(t, err)
	s.topicID = [16]byte(l[s.topic].ID)
	s.offsets()
	s.classic()
	s.static()
	s.nextGen()
	s.transactions()
	_, err = a.DeleteTopic(context.Background(), s.topic)
	testkit.Must(t, err)
	return s.steps
}

func (s *stage) commitReq(group, member string, generation int32, topic string, partition int32, offset int64) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID, req.Generation = group, member, generation
	rt := kmsg.NewOffsetCommitRequestTopic()
	rt.Topic = topic
	if topic == s.topic {
		rt.TopicID = s.topicID
	} else {
		rt.TopicID = [16]byte{1, 2, 3}
	}
	rp := kmsg.NewOffsetCommitRequestTopicPartition()
	rp.Partition, rp.Offset = partition, offset
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	return req
}

func (s *stage) fetchReq(group string, topics ...string) *kmsg.OffsetFetchRequest {
	req := kmsg.NewPtrOffsetFetchRequest()
	rg := kmsg.NewOffsetFetchRequestGroup()
	rg.Group = group
	for _, name := range topics {
		rt := kmsg.NewOffsetFetchRequestGroupTopic()
		rt.Topic, rt.TopicID, rt.Partitions = name, s.topicID, []int32{0, 1}
		rg.Topics = append(rg.Topics, rt)
	}
	req.Groups = append(req.Groups, rg)
	return req
}

// offsets commits and fetches offsets without a member, and asks for what is not there.
func (s *stage) offsets() {
	for _, v := range []struct {
		name string
		cl   *kgo.Client
	}{{"now", s.now}, {"3.7", s.old}} {
		g := "offsets-" + v.name
		s.call("fetch offsets of an unknown group, "+v.name, v.cl, s.fetchReq(g, s.topic))
		s.call("fetch all offsets of an unknown group, "+v.name, v.cl, s.fetchReq(g))
		s.call("commit to an unknown group with a generation, "+v.name, v.cl, s.commitReq(g, "member", 3, s.topic, 0, 5))
		s.call("commit, unknown topic, "+v.name, v.cl, s.commitReq(g, "", -1, "no-such-topic", 0, 5))
		s.call("commit, unknown partition, "+v.name, v.cl, s.commitReq(g, "", -1, s.topic, 9, 5))
		s.call("commit without a group, "+v.name, v.cl, s.commitReq("", "", -1, s.topic, 0, 5))
		s.call("commit simply, "+v.name, v.cl, s.commitReq(g, "", -1, s.topic, 0, 5))
		s.call("commit simply with a generation, "+v.name, v.cl, s.commitReq(g, "", 7, s.topic, 0, 6))
		long := s.commitReq(g, "", -1, s.topic, 1, 5)
		text := strings.Repeat("x", 4097)
		long.Topics[0].Partitions[0].Metadata = &text
		s.call("commit with long metadata, "+v.name, v.cl, long)
		s.call("fetch offsets, "+v.name, v.cl, s.fetchReq(g, s.topic))
		s.call("fetch all offsets, "+v.name, v.cl, s.fetchReq(g))
	}
	g := "offsets-now"
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{g, "no-such-group"}
	s.call("describe a group of offsets only, and an unknown one", s.now, describe)
	describe = kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{"no-such-group"}
	s.call("describe an unknown group, 3.7", s.old, describe)
	del := func(group string, partition int32) *kmsg.OffsetDeleteRequest {
		req := kmsg.NewPtrOffsetDeleteRequest()
		req.Group = group
		rt := kmsg.NewOffsetDeleteRequestTopic()
		rt.Topic = s.topic
		rt.Partitions = []kmsg.OffsetDeleteRequestTopicPartition{{Partition: partition}}
		req.Topics = append(req.Topics, rt)
		return req
	}
	s.call("delete offsets of an unknown group", s.now, del("no-such-group", 0))
	s.call("delete an offset that was never committed", s.now, del(g, 1))
	s.call("delete an offset of an unknown partition", s.now, del(g, 9))
	s.call("delete an offset", s.now, del(g, 0))
	s.call("fetch offsets after the last was deleted", s.now, s.fetchReq(g, s.topic))
	dg := kmsg.NewPtrDeleteGroupsRequest()
	dg.Groups = []string{"offsets-3.7", "no-such-group"}
	s.call("delete groups", s.now, dg)
	s.call("fetch offsets of a deleted group", s.now, s.fetchReq("offsets-3.7", s.topic))
	find := func(kind int8, keys ...string) *kmsg.FindCoordinatorRequest {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.CoordinatorType, req.CoordinatorKeys = kind, keys
		return req
	}
	s.call("find coordinators of groups", s.now, find(0, "a", "b"))
	s.call("find the coordinator of an unknown kind", s.now, find(9, "a"))
	s.call("find the coordinator of a group without a name", s.now, find(0, ""))
	s.call("find the coordinator of a transactional id", s.now, find(1, "a"))
}

func joinReq(group, member, protocolType string, protocols ...string) *kmsg.JoinGroupRequest {
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.MemberID, req.ProtocolType = group, member, protocolType
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10_000, 5_000
	for _, p := range protocols {
		rp := kmsg.NewJoinGroupRequestProtocol()
		rp.Name, rp.Metadata = p, []byte("metadata")
		req.Protocols = append(req.Protocols, rp)
	}
	return req
}

func syncReq(group, member string, generation int32, assign ...string) *kmsg.SyncGroupRequest {
	req := kmsg.NewPtrSyncGroupRequest()
	typ, name := "consumer", "range"
	req.Group, req.MemberID, req.Generation, req.ProtocolType, req.Protocol = group, member, generation, &typ, &name
	for _, m := range assign {
		ra := kmsg.NewSyncGroupRequestGroupAssignment()
		ra.MemberID, ra.MemberAssignment = m, []byte("assignment")
		req.GroupAssignment = append(req.GroupAssignment, ra)
	}
	return req
}

func beatReq(group, member string, generation int32) *kmsg.HeartbeatRequest {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group, req.MemberID, req.Generation = group, member, generation
	return req
}

func leaveReq(group string, members ...string) *kmsg.LeaveGroupRequest {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group = group
	for _, m := range members {
		rm := kmsg.NewLeaveGroupRequestMember()
		rm.MemberID = m
		req.Members = append(req.Members, rm)
	}
	return req
}

// enter joins a dynamic member: the id first, then the group. It returns the id.
func (s *stage) enter(name string, req *kmsg.JoinGroupRequest) (string, *kmsg.JoinGroupResponse) {
	first, err := s.now.Request(deadline(s.t, 20*time.Second), req)
	testkit.Must(s.t, err)
	id := first.(*kmsg.JoinGroupResponse).MemberID
	s.names[id] = "<" + name + ">"
	s.say("join: "+name+" is given an id", first, nil)
	req.MemberID = id
	resp := s.call("join: "+name, s.now, req)
	jr, _ := resp.(*kmsg.JoinGroupResponse)
	return id, jr
}

// classic takes a group through the states of the classic protocol.
func (s *stage) classic() {
	const g = "classic"
	s.call("heartbeat, unknown group", s.now, beatReq(g, "m", 1))
	s.call("sync, unknown group", s.now, syncReq(g, "m", 1))
	s.call("leave, unknown group", s.now, leaveReq(g, "m"))
	s.call("join without a group", s.now, joinReq("", "", "consumer", "range"))
	s.call("join without protocols", s.now, joinReq(g, "", "consumer"))
	s.call("join without a protocol type", s.now, joinReq(g, "", "", "range"))
	s.call("join with an unknown member", s.now, joinReq(g, "unknown", "consumer", "range"))
	short := joinReq(g, "", "consumer", "range")
	short.SessionTimeoutMillis = 1
	s.call("join with a short session", s.now, short)
	short.SessionTimeoutMillis = 10_000_000
	s.call("join with a long session", s.now, short)

	a, _ := s.enter("a", joinReq(g, "", "consumer", "range", "sticky"))
	s.call("heartbeat before sync", s.now, beatReq(g, a, 1))
	s.call("commit before sync", s.now, s.commitReq(g, a, 1, s.topic, 0, 1))
	s.call("sync with another generation", s.now, syncReq(g, a, 7, a))
	wrong := syncReq(g, a, 1, a)
	typ := "connect"
	wrong.ProtocolType = &typ
	s.call("sync with another protocol type", s.now, wrong)
	wrong = syncReq(g, a, 1, a)
	name := "sticky"
	wrong.Protocol = &name
	s.call("sync with another protocol", s.now, wrong)
	s.call("sync", s.now, syncReq(g, a, 1, a))
	s.call("sync again", s.now, syncReq(g, a, 1))
	s.call("heartbeat", s.now, beatReq(g, a, 1))
	s.call("heartbeat with an older generation", s.now, beatReq(g, a, 0))
	s.call("heartbeat with a later generation", s.now, beatReq(g, a, 2))
	s.call("heartbeat of an unknown member", s.now, beatReq(g, "unknown", 1))
	s.call("commit", s.now, s.commitReq(g, a, 1, s.topic, 0, 1))
	s.call("commit with another generation", s.now, s.commitReq(g, a, 2, s.topic, 0, 2))
	s.call("commit of an unknown member", s.now, s.commitReq(g, "unknown", 1, s.topic, 0, 2))
	s.call("commit without a member to a live group", s.now, s.commitReq(g, "", -1, s.topic, 0, 2))
	s.call("fetch committed offsets", s.now, s.fetchReq(g, s.topic))
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups, describe.IncludeAuthorizedOperations = []string{g}, false
	s.call("describe a stable group", s.now, describe)
	describeNext := kmsg.NewPtrConsumerGroupDescribeRequest()
	describeNext.Groups = []string{g, "no-such-group"}
	s.call("describe a classic group as one of KIP-848", s.now, describeNext)
	s.call("join with another protocol type", s.now, joinReq(g, "", "connect", "range"))
	s.call("join with another protocol", s.now, joinReq(g, "", "consumer", "roundrobin"))
	dg := kmsg.NewPtrDeleteGroupsRequest()
	dg.Groups = []string{g}
	s.call("delete a live group", s.now, dg)
	s.call("rejoin of the leader with the same metadata", s.now, joinReq(g, a, "consumer", "range", "sticky"))
	s.call("sync after the rejoin", s.now, syncReq(g, a, 2, a))
	s.call("leave: an unknown member and one of the group", s.now, leaveReq(g, "unknown", a))
	s.call("heartbeat after leaving", s.now, beatReq(g, a, 2))
	s.call("describe an empty group", s.now, describe)
	s.call("commit simply to an empty group", s.now, s.commitReq(g, "", -1, s.topic, 1, 9))
	s.call("fetch offsets of an empty group", s.now, s.fetchReq(g, s.topic))
	s.call("delete an empty group", s.now, dg)
	s.call("describe a deleted group", s.now, describe)
}

// static has members with a group.instance.id replace and fence each other.
func (s *stage) static() {
	const g = "static"
	instance := "i"
	join := func(member string) *kmsg.JoinGroupRequest {
		req := joinReq(g, member, "consumer", "range")
		req.InstanceID = &instance
		return req
	}
	first, err := s.now.Request(deadline(s.t, 20*time.Second), join(""))
	testkit.Must(s.t, err)
	a := first.(*kmsg.JoinGroupResponse).MemberID
	s.names[a] = "<static>"
	s.say("static: join", first, nil)
	sync := syncReq(g, a, 1, a)
	sync.InstanceID = &instance
	s.call("static: sync", s.now, sync)
	second, err := s.now.Request(deadline(s.t, 20*time.Second), join(""))
	testkit.Must(s.t, err)
	b := second.(*kmsg.JoinGroupResponse).MemberID
	s.names[b] = "<static, again>"
	s.say("static: join again", second, nil)
	beat := beatReq(g, a, 1)
	beat.InstanceID = &instance
	s.call("static: heartbeat of the one before", s.now, beat)
	beat.MemberID = b
	s.call("static: heartbeat", s.now, beat)
	other := "other"
	beat.InstanceID = &other
	s.call("static: heartbeat with an unknown instance", s.now, beat)
	commit := s.commitReq(g, a, 1, s.topic, 0, 1)
	commit.InstanceID = &instance
	s.call("static: commit of the one before", s.now, commit)
	s.call("static: join of the one before", s.now, join(a))
	leave := leaveReq(g, "")
	leave.Members[0].InstanceID = &other
	s.call("static: an unknown instance leaves", s.now, leave)
	leave.Members[0].InstanceID, leave.Members[0].MemberID = &instance, a
	s.call("static: the one before leaves", s.now, leave)
	leave.Members[0].MemberID = ""
	s.call("static: the instance leaves", s.now, leave)
}

func (s *stage) nextGenReq(group, member string, epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = group, member, epoch
	return req
}

// nextGen takes a group through KIP-848.
func (s *stage) nextGen() {
	const g, m = "next", "AAAAAAAAAAAAAAAAAAAAAQ"
	join := func() *kmsg.ConsumerGroupHeartbeatRequest {
		req := s.nextGenReq(g, m, 0)
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 30_000, []string{s.topic}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		return req
	}
	// Joins that have to be refused, each to a group of its own: kfake takes some of them.
	n := 0
	bad := func() *kmsg.ConsumerGroupHeartbeatRequest {
		r := join()
		n++
		r.Group = fmt.Sprintf("next-%d", n)
		return r
	}
	s.call("next: join without a group", s.now, func() kmsg.Request { r := bad(); r.Group = ""; return r }())
	s.call("next: join without a member", s.now, func() kmsg.Request { r := bad(); r.MemberID = ""; return r }())
	s.call("next: join without a rebalance timeout", s.now, func() kmsg.Request { r := bad(); r.RebalanceTimeoutMillis = -1; return r }())
	s.call("next: join without partitions", s.now, func() kmsg.Request { r := bad(); r.Topics = nil; return r }())
	s.call("next: join without a subscription", s.now, func() kmsg.Request { r := bad(); r.SubscribedTopicNames = nil; return r }())
	s.call("next: join with an unknown assignor", s.now, func() kmsg.Request { r := bad(); x := "x"; r.ServerAssignor = &x; return r }())
	s.call("next: join with an invalid regular expression", s.now, func() kmsg.Request { r := bad(); x := "(["; r.SubscribedTopicRegex = &x; return r }())
	s.call("next: join with an empty instance", s.now, func() kmsg.Request { r := bad(); x := ""; r.InstanceID = &x; return r }())
	s.call("next: epoch -2 without an instance", s.now, s.nextGenReq(g, m, -2))
	s.call("next: epoch -3", s.now, s.nextGenReq(g, m, -3))
	s.call("next: heartbeat, unknown group", s.now, s.nextGenReq("no-such-group", m, 5))
	s.call("next: leave, unknown group", s.now, s.nextGenReq("no-such-group", m, -1))

	epoch := int32(0)
	if r, ok := s.call("next: join", s.now, join()).(*kmsg.ConsumerGroupHeartbeatResponse); ok {
		epoch = r.MemberEpoch
	}
	own := s.nextGenReq(g, m, epoch)
	ot := kmsg.NewConsumerGroupHeartbeatRequestTopic()
	ot.TopicID, ot.Partitions = s.topicID, []int32{0, 1}
	own.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{ot}
	s.call("next: heartbeat with the partitions", s.now, own)
	s.call("next: heartbeat", s.now, s.nextGenReq(g, m, epoch))
	s.call("next: heartbeat with a later epoch", s.now, s.nextGenReq(g, m, epoch+5))
	s.call("next: heartbeat with an older epoch", s.now, s.nextGenReq(g, m, epoch-1))
	s.call("next: heartbeat of an unknown member", s.now, s.nextGenReq(g, "AAAAAAAAAAAAAAAAAAAAAw", epoch))
	s.call("next: leave of an unknown member", s.now, s.nextGenReq(g, "AAAAAAAAAAAAAAAAAAAAAw", -1))
	s.call("next: commit", s.now, s.commitReq(g, m, epoch, s.topic, 0, 4))
	s.call("next: commit with a later epoch", s.now, s.commitReq(g, m, epoch+1, s.topic, 0, 5))
	s.call("next: commit with an older epoch", s.now, s.commitReq(g, m, epoch-1, s.topic, 0, 5))
	s.call("next: commit with an older epoch, 3.7", s.old, s.commitReq(g, m, epoch-1, s.topic, 0, 5))
	s.call("next: commit of an unknown member", s.now, s.commitReq(g, "unknown", epoch, s.topic, 0, 5))
	s.call("next: commit without a member to a live group", s.now, s.commitReq(g, "", -1, s.topic, 0, 5))
	fetch := func(member string, epoch int32) *kmsg.OffsetFetchRequest {
		req := s.fetchReq(g, s.topic)
		req.Groups[0].MemberID, req.Groups[0].MemberEpoch = &member, epoch
		return req
	}
	s.call("next: fetch offsets as the member", s.now, fetch(m, epoch))
	s.call("next: fetch offsets with a later epoch", s.now, fetch(m, epoch+1))
	s.call("next: fetch offsets as an unknown member", s.now, fetch("unknown", epoch))
	s.call("next: fetch offsets without a member", s.now, s.fetchReq(g, s.topic))
	describe := kmsg.NewPtrConsumerGroupDescribeRequest()
	describe.Groups = []string{g}
	s.names[m] = "<next>"
	s.call("next: describe", s.now, describe)
	classic := kmsg.NewPtrDescribeGroupsRequest()
	classic.Groups = []string{g}
	s.call("next: describe as a classic group", s.now, classic)
	s.call("next: classic heartbeat", s.now, beatReq(g, m, epoch))
	s.call("next: classic sync", s.now, syncReq(g, m, epoch))
	dg := kmsg.NewPtrDeleteGroupsRequest()
	dg.Groups = []string{g}
	s.call("next: delete a live group", s.now, dg)
	s.call("next: leave", s.now, s.nextGenReq(g, m, -1))
	s.call("next: describe an empty group", s.now, describe)
	s.call("next: delete an empty group", s.now, dg)
}

// transactions takes a transactional id through its states in the older protocol, and in KIP-890's.
func (s *stage) transactions() {
	id := "transactional"
	initReq := func(timeout int32) *kmsg.InitProducerIDRequest {
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = &id, timeout, -1, -1
		return req
	}
	s.call("txn: init with a long timeout", s.old, initReq(1<<30))
	s.call("txn: init with a timeout of zero", s.old, initReq(0))
	describe := kmsg.NewPtrDescribeTransactionsRequest()
	describe.TransactionalIDs = []string{id}
	s.call("txn: describe an unknown one", s.now, describe)
	pid, epoch := int64(-1), int16(-1)
	open := func(name string, cl *kgo.Client) {
		if r, ok := s.call(name, cl, initReq(30_000)).(*kmsg.InitProducerIDResponse); ok {
			pid, epoch = r.ProducerID, r.ProducerEpoch
		}
	}
	open("txn: init", s.old)
	open("txn: init again", s.old)
	s.call("txn: describe", s.now, describe)
	end := func(epoch int16, commit bool) *kmsg.EndTxnRequest {
		req := kmsg.NewPtrEndTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = id, pid, epoch, commit
		return req
	}
	add := func(pid int64, epoch int16, topics ...string) *kmsg.AddPartitionsToTxnRequest {
		req := kmsg.NewPtrAddPartitionsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = id, pid, epoch
		for _, name := range topics {
			rt := kmsg.NewAddPartitionsToTxnRequestTopic()
			rt.Topic, rt.Partitions = name, []int32{0}
			req.Topics = append(req.Topics, rt)
		}
		return req
	}
	s.call("txn: commit nothing, 3.7", s.old, end(epoch, true))
	s.call("txn: abort nothing, 3.7", s.old, end(epoch, false))
	s.call("txn: add partitions, one of them unknown", s.old, add(pid, epoch, s.topic, "no-such-topic"))
	s.call("txn: add partitions of another producer", s.old, add(pid+77, epoch, s.topic))
	s.call("txn: add partitions in an older epoch", s.old, add(pid, epoch-1, s.topic))
	s.call("txn: add partitions in a later epoch", s.old, add(pid, epoch+1, s.topic))
	s.call("txn: add partitions", s.old, add(pid, epoch, s.topic))
	s.call("txn: describe an open one", s.now, describe)
	offsets := func(group string) *kmsg.AddOffsetsToTxnRequest {
		req := kmsg.NewPtrAddOffsetsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = id, pid, epoch, group
		return req
	}
	s.call("txn: add offsets", s.old, offsets("txn-group"))
	commit := func(group, member string, generation int32, topic string) *kmsg.TxnOffsetCommitRequest {
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = id, pid, epoch
		req.Group, req.MemberID, req.Generation = group, member, generation
		rt := kmsg.NewTxnOffsetCommitRequestTopic()
		rt.Topic, rt.TopicID = topic, s.topicID
		rp := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		rp.Offset = 11
		rt.Partitions = append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
		return req
	}
	s.call("txn: commit offsets as an unknown member", s.old, commit("txn-group", "unknown", 3, s.topic))
	s.call("txn: commit offsets with a generation only", s.old, commit("txn-group", "", 3, s.topic))
	s.call("txn: commit offsets of an unknown topic", s.old, commit("txn-group", "", -1, "no-such-topic"))
	s.call("txn: commit offsets", s.old, commit("txn-group", "", -1, s.topic))
	s.call("txn: fetch offsets while it is open", s.old, s.fetchReq("txn-group", s.topic))
	stable := s.fetchReq("txn-group", s.topic)
	stable.RequireStable = true
	s.call("txn: fetch stable offsets while it is open", s.old, stable)
	dg := kmsg.NewPtrDeleteGroupsRequest()
	dg.Groups = []string{"txn-group"}
	list := kmsg.NewPtrListTransactionsRequest()
	list.StateFilters = []string{"Ongoing", "NoSuchState"}
	s.call("txn: list, with an unknown state", s.now, list)
	s.call("txn: commit in an older epoch, 3.7", s.old, end(epoch-1, true))
	s.call("txn: commit, 3.7", s.old, end(epoch, true))
	s.call("txn: commit again, 3.7", s.old, end(epoch, true))
	s.call("txn: abort after the commit, 3.7", s.old, end(epoch, false))
	s.call("txn: fetch stable offsets after the commit", s.old, stable)
	open("txn: init after the commit", s.old)
	s.call("txn: add partitions once more", s.old, add(pid, epoch, s.topic))
	open("txn: init while one is open", s.old)
	s.call("txn: describe after it was ended by init", s.now, describe)
	s.call("txn: the older epoch is fenced", s.old, end(epoch-1, true))

	open("txn: KIP-890: init", s.now)
	bumped := func(name string, epoch int16, commit bool) int16 {
		if r, ok := s.call(name, s.now, end(epoch, commit)).(*kmsg.EndTxnResponse); ok && r.ProducerEpoch >= 0 {
			if r.ProducerID >= 0 {
				pid = r.ProducerID
			}
			return r.ProducerEpoch
		}
		return epoch
	}
	s.call("txn: KIP-890: commit offsets without adding them", s.now, commit("txn-group", "", -1, s.topic))
	s.call("txn: KIP-890: describe", s.now, describe)
	was := epoch
	epoch = bumped("txn: KIP-890: commit", epoch, true)
	s.call("txn: KIP-890: commit again in the epoch before", s.now, end(was, true))
	s.call("txn: KIP-890: abort in the epoch before", s.now, end(was, false))
	s.call("txn: KIP-890: commit nothing", s.now, end(epoch, true))
	epoch = bumped("txn: KIP-890: abort nothing", epoch, false)
	s.call("txn: KIP-890: fetch offsets", s.now, s.fetchReq("txn-group", s.topic))
	unknown := "no-such-transactional-id"
	ghost := end(0, true)
	ghost.TransactionalID, ghost.ProducerID = unknown, 5
	s.call("txn: end of an unknown id", s.old, ghost)
	producers := kmsg.NewPtrDescribeProducersRequest()
	pt := kmsg.NewDescribeProducersRequestTopic()
	pt.Topic, pt.Partitions = "no-such-topic", []int32{0}
	producers.Topics = append(producers.Topics, pt)
	s.call("describe producers of an unknown topic", s.now, producers)
}

// everywhere are differences of kfake that many steps show.
var everywhere = []struct{ theirs, kafka, why string }{
	{`"Metadata":null`, `"Metadata":""`, "Kafka stores no metadata as an empty text, and answers so for what was never committed"},
}

// differences are the steps in which Balsa and kfake answer differently, and why.
var differences = []struct{ step, why string }{
	{"fetch offsets of an unknown group, now", unknownGroup},
	{"fetch all offsets of an unknown group, now", unknownGroup},
	{"fetch offsets of an unknown group, 3.7", unknownGroup},
	{"fetch all offsets of an unknown group, 3.7", unknownGroup},
	{"fetch offsets of a deleted group", unknownGroup},
	{"delete an offset of an unknown partition", "Kafka answers UNKNOWN_TOPIC_OR_PARTITION"},
	{"commit to an unknown group with a generation, now", "from OffsetCommit 9 on Kafka answers GROUP_ID_NOT_FOUND, before that ILLEGAL_GENERATION"},
	{"commit to an unknown group with a generation, 3.7", "from OffsetCommit 9 on Kafka answers GROUP_ID_NOT_FOUND, before that ILLEGAL_GENERATION"},
	{"commit simply with a generation, now", "with a generation Kafka looks for the member, and an empty group has none"},
	{"commit simply with a generation, 3.7", "with a generation Kafka looks for the member, and an empty group has none"},
	{"commit with long metadata, now", "kfake has no offset.metadata.max.bytes"},
	{"commit with long metadata, 3.7", "kfake has no offset.metadata.max.bytes"},
	{"fetch offsets, now", "what the long metadata's commit left in kfake"},
	{"fetch all offsets, now", "what the long metadata's commit left in kfake"},
	{"fetch offsets, 3.7", "what the long metadata's commit left in kfake"},
	{"fetch all offsets, 3.7", "what the long metadata's commit left in kfake"},
	{"heartbeat, unknown group", unknownMember},
	{"sync, unknown group", unknownMember},
	{"leave, unknown group", unknownMember},
	{"join with an unknown member", "Kafka gives the member id back with the error"},
	{"static: join of the one before", "Kafka gives the member id back with the error"},
	{"static: the one before leaves", "Kafka fences a leave by an instance whose member id is another's; kfake lets it take the other out"},
	{"static: the instance leaves", "kfake has lost it to the one before"},
	{"next: join without a group", "KIP-848: INVALID_REQUEST"},
	{"next: join without a member", strict},
	{"next: join without a rebalance timeout", strict},
	{"next: join without a subscription", strict},
	{"next: join with an empty instance", strict},
	{"next: join with an invalid regular expression", "Kafka has INVALID_REGULAR_EXPRESSION for it"},
	{"next: epoch -2 without an instance", strict},
	{"next: epoch -3", strict},
	{"next: heartbeat, unknown group", "Kafka 4 answers GROUP_ID_NOT_FOUND"},
	{"next: leave, unknown group", "Kafka 4 answers GROUP_ID_NOT_FOUND"},
	{"next: describe", "kfake leaves out the assignor and the topics' names"},
	{"next: describe an empty group", "kfake leaves out the assignor"},
	{"next: describe as a classic group", "Kafka does not describe one group by the other protocol's request"},
	{"txn: init with a long timeout", "a refused InitProducerId gives epoch -1 in Kafka"},
	{"txn: init with a timeout of zero", "a refused InitProducerId gives epoch -1 in Kafka"},
	{"txn: abort nothing, 3.7", "only KIP-890's EndTxn 5 may abort what has not begun"},
	{"txn: list, with an unknown state", "Kafka names the filters that it does not know"},
	{"txn: init while one is open", fencing},
	{"txn: describe after it was ended by init", fencing},
	{"txn: KIP-890: init", fencing},
	{"txn: fetch offsets while it is open", unknownGroup},
	{"txn: fetch stable offsets while it is open", "Kafka answers UNSTABLE_OFFSET_COMMIT; kfake does not know the group yet"},
	{"txn: KIP-890: describe", "Kafka lists the partition of __consumer_offsets; and " + fencing},
	{"txn: KIP-890: commit", fencing},
	{"txn: KIP-890: commit again in the epoch before", fencing},
	{"txn: KIP-890: commit nothing", "Kafka takes a commit of nothing for a repeated one only in the epoch before"},
	{"txn: KIP-890: abort nothing", fencing},
}

const (
	unknownGroup  = "Kafka answers offset -1 without an error for a group that is not there"
	strict        = "Kafka refuses it with INVALID_REQUEST (the rules of KIP-848's first and last heartbeats)"
	fencing       = "Kafka bumps the epoch to fence the open transaction, and again for the producer that begins: one more than kfake from here on"
	unknownMember = "a classic member of a group that is not there is an unknown member in Kafka"
)
