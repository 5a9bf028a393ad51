package group

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/group/topology"
)

// onStreamsStage is onStage with the topics of countingTopology, which then has six tasks, and without a delay.
func onStreamsStage(t *testing.T, settings map[string]string, f func(w *stage)) {
	t.Helper()
	all := map[string]string{"group.streams.initial.rebalance.delay.ms": "0"}
	maps.Copy(all, settings)
	onStage(t, all, func(w *stage) {
		w.create("in", 1)
		w.create("keyed", 2)
		w.create("counts", 3)
		f(w)
	})
}

func newThread(id string) *streamsThread { return &streamsThread{id: id, process: "process-" + id} }

func (w *stage) sendStreams(r *kmsg.StreamsGroupHeartbeatRequest) *kmsg.StreamsGroupHeartbeatResponse {
	resp, _ := w.c.StreamsGroupHeartbeat(w.t.Context(), Client{ID: "c", Host: "/h"}, r)
	return resp
}

// pulse sends a thread's next heartbeat, which has to succeed. The thread does not revoke anything yet.
func (w *stage) pulse(c *streamsThread) *kmsg.StreamsGroupHeartbeatResponse {
	w.t.Helper()
	resp := w.sendStreams(c.request())
	if resp.ErrorCode != 0 {
		w.t.Fatalf("the heartbeat of %s failed with %v, want success", c.id, kerr.ErrorForCode(resp.ErrorCode))
	}
	c.receive(resp)
	return resp
}

// settleThreads lets threads follow their assignments until the group is stable.
func (w *stage) settleThreads(threads ...*streamsThread) {
	w.t.Helper()
	for range 5 {
		for _, c := range threads {
			w.pulse(c)
			c.running = c.told
		}
	}
	w.isStreams("Stable", len(threads))
}

func (w *stage) isStreams(state string, members int) {
	w.t.Helper()
	want := []listed{{id: "g", protocolType: "streams", state: state, kind: "streams", members: members}}
	if got := w.shard.list(w.t.Context()); !slices.Equal(got, want) {
		w.t.Fatalf("the coordinator lists %+v, want %+v", got, want)
	}
}

func statusCodes(resp *kmsg.StreamsGroupHeartbeatResponse) (codes []int8) {
	for _, s := range resp.Status {
		codes = append(codes, s.StatusCode)
	}
	return codes
}

func (w *stage) expectStatus(resp *kmsg.StreamsGroupHeartbeatResponse, want ...int8) {
	w.t.Helper()
	if !slices.Equal(statusCodes(resp), want) {
		w.t.Fatalf("the heartbeat returned the statuses %v, want the codes %v", resp.Status, want)
	}
}

func (w *stage) expectTasks(c *streamsThread, want int) {
	w.t.Helper()
	if len(c.told) != want {
		w.t.Fatalf("%s was assigned %v, want %d tasks", c.id, c.told, want)
	}
}

// This differs from Kafka 4.4 on purpose, which leaves the tasks idle until the next rebalance.
func TestStreamsAssignmentIsRepeatedAfterALostResponse(t *testing.T) {
	onStreamsStage(t, nil, func(w *stage) {
		a, b := newThread("a"), newThread("b")
		w.settleThreads(a, b)
		b.epoch = leaveEpoch
		w.pulse(b)

		// The coordinator logs the new assignment, and fails before its response arrives.
		w.sendStreams(a.request())
		w.end()
		w.begin()
		a.sent = nil
		w.pulse(a)
		w.expectTasks(a, 6)
	})
}

// Kafka 4.4 refuses such a heartbeat, which stops the application.
func TestStreamsMemberMayReportItsTasksAfterTheTopicsHaveShrunk(t *testing.T) {
	onStreamsStage(t, nil, func(w *stage) {
		a := newThread("a")
		w.settleThreads(a)

		// The topics were recreated, or the next coordinator does not know their newest partitions yet.
		w.mu.Lock()
		for name, topic := range w.topic {
			w.topic[name] = &meta.Topic{Name: name, ID: topic.ID, Partitions: topic.Partitions[:2]}
		}
		w.mu.Unlock()
		for range 2 {
			a.sent = nil
			w.pulse(a)
			w.expectTasks(a, 4)
		}

		a.running[modelTask{"0", 7}] = active
		w.code(w.sendStreams(a.request()).ErrorCode, kerr.InvalidRequest)
	})
}

func TestStreamsGroupWaitsForItsTopics(t *testing.T) {
	onStreamsStage(t, nil, func(w *stage) {
		w.drop("in")
		w.drop("counts")
		a := newThread("a")
		w.expectStatus(w.pulse(a), topology.MissingSourceTopics)
		w.isStreams("NotReady", 1)

		w.create("in", 4)
		resp, missing := w.c.StreamsGroupHeartbeat(w.t.Context(), Client{}, a.request())
		a.receive(resp)
		w.expectStatus(resp, topology.MissingInternalTopics)
		if len(missing) != 1 || missing[0].Topic != "counts" || missing[0].NumPartitions != 3 {
			t.Fatalf("the coordinator asks to create %v, want counts with three partitions", missing)
		}
		w.expectTasks(a, 0)

		w.create("counts", 5)
		w.expectStatus(w.pulse(a))
		w.expectTasks(a, 6)

		w.drop("in")
		w.expectStatus(w.pulse(a), topology.MissingSourceTopics)
		w.expectTasks(a, 0)
	})
}

func TestStreamsInitialDelayGathersMembers(t *testing.T) {
	onStreamsStage(t, map[string]string{"group.streams.initial.rebalance.delay.ms": "3000"}, func(w *stage) {
		a, b := newThread("a"), newThread("b")
		w.expectStatus(w.pulse(a), topology.AssignmentDelayed)
		time.Sleep(2 * time.Second)
		w.expectStatus(w.pulse(b), topology.AssignmentDelayed)
		if a.epoch != 1 {
			t.Fatalf("the waiting member has the epoch %d, want 1", a.epoch)
		}

		time.Sleep(time.Second)
		w.expectStatus(w.pulse(a))
		w.pulse(b)
		w.expectTasks(a, 3)
		w.expectTasks(b, 3)
	})
}

func TestStreamsMembersTimeOut(t *testing.T) {
	settings := map[string]string{"group.streams.session.timeout.ms": "50000"}
	onStreamsStage(t, settings, func(w *stage) {
		a, b := newThread("a"), newThread("b")
		w.settleThreads(a, b)

		// The next coordinator starts a session of the streams group's length for the silent member.
		w.end()
		w.begin()
		time.Sleep(49 * time.Second)
		w.pulse(a)
		w.isStreams("Stable", 2)
		time.Sleep(2 * time.Second)
		w.pulse(a)
		w.expectTasks(a, 6)

		// A member that sends heartbeats but revokes nothing is removed after its rebalance timeout.
		c := newThread("c")
		w.pulse(c)
		for range 6 {
			w.pulse(a)
			time.Sleep(10*time.Second + time.Millisecond)
			w.pulse(c)
		}
		w.code(w.sendStreams(a.request()).ErrorCode, kerr.UnknownMemberID)
		w.expectTasks(c, 6)
	})
}

func TestStreamsShutdownLastsUntilTheGroupIsEmpty(t *testing.T) {
	onStreamsStage(t, nil, func(w *stage) {
		a, b := newThread("a"), newThread("b")
		w.settleThreads(a, b)
		a.epoch = leaveEpoch
		fatal := a.request()
		fatal.ShutdownApplication = true
		w.sendStreams(fatal)
		w.expectStatus(w.pulse(b), topology.ShutdownApplication)

		b.epoch = leaveEpoch
		w.pulse(b)
		w.expectStatus(w.pulse(newThread("c")))
	})
}

func TestStreamsRefusalsChangeNothing(t *testing.T) {
	onStreamsStage(t, map[string]string{"group.streams.max.size": "1"}, func(w *stage) {
		a := newThread("a")
		a.instance = new("i")
		w.settleThreads(a)
		a.epoch = leaveStaticEpoch
		w.pulse(a)
		snapshot := func() (b string) {
			w.lead.View(func(st *State) { b = string(st.Snapshot()) })
			return b
		}
		before := snapshot()

		type request = kmsg.StreamsGroupHeartbeatRequest
		for name, c := range map[string]struct {
			edit func(*request)
			want *kerr.Error
		}{
			"another topology": {
				func(r *request) { r.Topology.Subtopologies[0].SourceTopics = []string{"x"} }, kerr.InvalidRequest,
			},
			"an invalid topology": {
				func(r *request) { r.Topology.Subtopologies[0].SourceTopics = nil }, kerr.StreamsInvalidTopology,
			},
			"a topology that is too large": {
				func(r *request) {
					r.Topology.Subtopologies[0].SourceTopics = slices.Repeat([]string{strings.Repeat("x", 200)}, 6000)
				},
				kerr.StreamsInvalidTopology,
			},
			"a full group": {func(r *request) { r.InstanceID = nil }, kerr.GroupMaxSizeReached},
		} {
			back := newThread("b")
			back.instance = a.instance
			r := back.request()
			c.edit(r)
			if got := w.sendStreams(r).ErrorCode; got != c.want.Code {
				t.Errorf("a join with %s got %v, want %v", name, kerr.ErrorForCode(got), c.want)
			}
			if snapshot() != before {
				t.Fatalf("a join with %s changed the group, want no change", name)
			}
		}
	})
}

func TestStreamsGroupsAndOtherTypes(t *testing.T) {
	onStreamsStage(t, nil, func(w *stage) {
		// A classic group with members is not converted.
		w.create("t", 9)
		old := w.joiner(9)
		old.enter()
		a := newThread("a")
		w.code(w.sendStreams(a.request()).ErrorCode, kerr.GroupIDNotFound)
		old.leave()

		// An empty one is, and then keeps the other protocols out.
		w.settleThreads(a)
		w.code(w.joiner(9).join().ErrorCode, kerr.InconsistentGroupProtocol)
		w.code(w.c.ConsumerGroupHeartbeat(w.t.Context(), Client{}, join("x", "t")).ErrorCode, kerr.GroupIDNotFound)
		w.code(w.describeConsumers().ErrorCode, kerr.GroupIDNotFound)

		// Once it is empty, it becomes a classic group again.
		a.epoch = leaveEpoch
		w.pulse(a)
		w.joiner(9).enter()
		w.is("Stable", 1)
		described := w.c.StreamsGroupDescribe(w.t.Context(), &kmsg.StreamsGroupDescribeRequest{Groups: []string{"g"}})
		w.code(described.Groups[0].ErrorCode, kerr.GroupIDNotFound)
	})
}

func TestStreamsOffsetsExpireOnlyAfterTheLastMemberHasLeft(t *testing.T) {
	settings := map[string]string{"offsets.retention.minutes": "2", "offsets.retention.check.interval.ms": "1000"}
	onStreamsStage(t, settings, func(w *stage) {
		a := newThread("a")
		w.settleThreads(a)
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.Version, commit.Group, commit.MemberID, commit.Generation = 9, "g", a.id, a.epoch
		commit.Topics = []kmsg.OffsetCommitRequestTopic{
			{Topic: "keyed", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 7}}},
		}
		w.code(w.c.OffsetCommit(w.t.Context(), commit).Topics[0].Partitions[0].ErrorCode, nil)
		for range 10 {
			time.Sleep(30 * time.Second)
			w.pulse(a)
		}
		a.epoch = leaveEpoch
		w.pulse(a)

		time.Sleep(time.Minute)
		if got := slices.Collect(w.c.Committed(nil)); len(got) != 1 || len(got[0].Offsets) != 1 {
			t.Fatalf("a minute after the leave, the coordinator has %v, want the group with its offset", got)
		}
		time.Sleep(2 * time.Minute)
		if got := slices.Collect(w.c.Committed(nil)); len(got) != 0 {
			t.Fatalf("after the retention, the coordinator has %v, want no group", got)
		}
	})
}

func TestStreamsRecordsWaitForTheirFeature(t *testing.T) {
	onStreamsStage(t, nil, func(w *stage) {
		img := w.Image()
		img.Features.Levels = map[string]int16{meta.FeatureStreams: 0}
		node := &consumerNode{}
		node.img.Store(img)
		w.c.node.Store(new(coordinator.Node(node)))
		w.code(w.sendStreams(newThread("a").request()).ErrorCode, kerr.UnsupportedVersion)
		if got := slices.Collect(w.c.Committed(nil)); len(got) != 0 {
			t.Errorf("without streams.version, the coordinator logged %v, want nothing", got)
		}
	})
}

// BenchmarkStreamsRebalance measures the coordinator's work when a member joins 199 others that run 10,000 tasks, half
// of them with a standby: the assignment, and a round of heartbeats in which each member is a decision of its own.
func BenchmarkStreamsRebalance(b *testing.B) {
	in := draftInput{
		image:   testImage(map[string]int{"in": 5000, "keyed": 5000, "counts": 5000}, nil),
		streams: &streamsLeaderState{}, maxStreamsSize: 200, group: config.Group{Streams: config.Streams{Standbys: 1}},
	}
	var group *ConsumerGroup
	send := func(threads ...*streamsThread) {
		var all []*heartbeat
		for _, c := range threads {
			r := c.request()
			r.UserEndpoint = nil
			h, _ := newStreamsHeartbeat(Client{}, r)
			all = append(all, h)
		}
		d := newDraft(in, "g", group)
		d.handleHeartbeats(all)
		group = d.c
		for i, c := range threads {
			if all[i].err != nil {
				b.Fatal(all[i].err)
			}
			c.receive(all[i].streams.resp)
			c.running = c.told
		}
	}
	var threads []*streamsThread
	for i := range 199 {
		threads = append(threads, newThread(fmt.Sprint(i)))
	}
	send(threads...)

	for b.Loop() {
		extra := newThread("extra")
		send(extra)
		for _, c := range threads {
			send(c)
		}
		b.StopTimer()
		extra.epoch = leaveEpoch
		send(extra)
		for range 3 {
			send(threads...)
		}
		b.StartTimer()
	}
}
