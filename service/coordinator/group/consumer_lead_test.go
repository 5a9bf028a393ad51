package group

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// consumerNode is a node that knows topics.
type consumerNode struct {
	coordinator.Node
	img atomic.Pointer[meta.Image]
}

func (n *consumerNode) Image() *meta.Image { return n.img.Load() }

func (n *consumerNode) Clock() (time.Duration, error) { return 0, nil }

func (n *consumerNode) Controller() int32 { return 1 }

func (n *consumerNode) Offsets(context.Context, []meta.PartitionKey) map[meta.PartitionKey]locate.Offsets {
	return nil
}

// consumerBench is a shard over a log in memory, and its clients.
type consumerBench struct {
	*testing.T
	log  *testLog
	lead *testLead
	node *consumerNode
	c    *Coordinator
	s    *shard
}

func newConsumerBench(t *testing.T, topics map[string]int, settings ...string) *consumerBench {
	all := map[string]string{}
	for i := 0; i < len(settings); i += 2 {
		all[settings[i]] = settings[i+1]
	}
	cfg, err := config.NewBroker(all)
	if err != nil {
		t.Fatal(err)
	}
	b := &consumerBench{T: t, log: newTestLog(), node: &consumerNode{}, c: New(Options{Config: func() *config.Broker { return cfg }})}
	b.node.img.Store(testImage(topics, map[string]byte{}))
	n := coordinator.Node(b.node)
	b.c.node.Store(&n)
	b.takeOver()
	return b
}

// takeOver ends the leadership and begins the next.
func (b *consumerBench) takeOver() {
	if b.lead != nil {
		b.lead.end(0)
	}
	b.lead = b.log.begin(b.T)
	b.s = b.c.newShard(b.lead)
	b.s.begin()
}

func (b *consumerBench) send(r *kmsg.ConsumerGroupHeartbeatRequest) (*kmsg.ConsumerGroupHeartbeatResponse, error) {
	h := &heartbeat{req: r, client: Client{ID: "c", Host: "/h"}}
	if err := b.s.submitHeartbeat(b.Context(), "g", h); err != nil {
		return nil, err
	}
	return h.resp, h.err
}

// join is the heartbeat by which a member joins.
func join(member string, topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Version, r.Group, r.MemberID, r.RebalanceTimeoutMillis = 1, "g", member, 60_000
	r.SubscribedTopicNames, r.Topics = append([]string{}, topics...), []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return r
}

// beatOf returns a heartbeat without changes.
func beatOf(member string, epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Version, r.Group, r.MemberID, r.MemberEpoch = 1, "g", member, epoch
	return r
}

// owning adds the member's owned partitions to a heartbeat.
func owning(r *kmsg.ConsumerGroupHeartbeatRequest, a *kmsg.ConsumerGroupHeartbeatResponseAssignment) *kmsg.ConsumerGroupHeartbeatRequest {
	r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for _, t := range a.Topics {
		rt := kmsg.NewConsumerGroupHeartbeatRequestTopic()
		rt.TopicID, rt.Partitions = t.TopicID, t.Partitions
		r.Topics = append(r.Topics, rt)
	}
	return r
}

// must sends a heartbeat that has to succeed, and returns the response.
func (b *consumerBench) must(r *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	b.Helper()
	resp, err := b.send(r)
	if err != nil {
		b.Fatal(err)
	}
	return resp
}

func (b *consumerBench) refused(r *kmsg.ConsumerGroupHeartbeatRequest, want *kerr.Error) {
	b.Helper()
	if _, err := b.send(r); !errors.Is(err, want) {
		b.Fatalf("got %v, want %v", err, want)
	}
}

func (b *consumerBench) group() (c *ConsumerGroup) {
	b.lead.View(func(s *State) {
		if g := s.Group("g"); g != nil && g.Consumer != nil {
			c = g.Consumer.clone()
		}
	})
	return c
}

func (b *consumerBench) records() int {
	b.log.mu.Lock()
	defer b.log.mu.Unlock()
	return len(b.log.records)
}

func count(a *kmsg.ConsumerGroupHeartbeatResponseAssignment) (n int) {
	for _, t := range a.Topics {
		n += len(t.Partitions)
	}
	return n
}

// Two members share a topic. The second waits until the first has revoked half of the partitions.
func TestConsumerHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 4})
		one := b.must(join("one", "a"))
		if one.MemberEpoch != 1 || *one.MemberID != "one" || count(one.Assignment) != 4 || one.HeartbeatIntervalMillis != 5000 {
			t.Fatalf("%+v", one)
		}
		two := b.must(join("two", "a"))
		if two.MemberEpoch != 2 || two.Assignment == nil || count(two.Assignment) != 0 {
			t.Fatalf("%+v", two)
		}
		if s := b.group().stateName(); s != "Reconciling" {
			t.Fatal(s)
		}
		less := b.must(beatOf("one", 1))
		if less.MemberEpoch != 1 || less.Assignment == nil || count(less.Assignment) != 2 {
			t.Fatalf("%+v", less)
		}
		if r := b.must(beatOf("two", 2)); r.Assignment != nil {
			t.Fatalf("before it was given up: %+v", r)
		}
		if r := b.must(owning(beatOf("one", 1), less.Assignment)); r.MemberEpoch != 2 || r.Assignment != nil {
			t.Fatalf("%+v", r)
		}
		if r := b.must(beatOf("two", 2)); r.Assignment == nil || count(r.Assignment) != 2 {
			t.Fatalf("%+v", r)
		}
		if s := b.group().stateName(); s != "Stable" {
			t.Fatal(s)
		}
		before := b.records()
		b.must(beatOf("one", 2))
		b.must(beatOf("two", 2))
		if b.records() != before {
			t.Fatal("heartbeats that change nothing were logged")
		}
	})
}

func TestConsumerErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 4})
		change := func(r *kmsg.ConsumerGroupHeartbeatRequest, f func(*kmsg.ConsumerGroupHeartbeatRequest)) *kmsg.ConsumerGroupHeartbeatRequest {
			f(r)
			return r
		}
		type req = kmsg.ConsumerGroupHeartbeatRequest
		for _, f := range []func(*req){
			func(r *req) { r.Group = "" },
			func(r *req) { r.MemberID = "" },
			func(r *req) { r.RebalanceTimeoutMillis = -1 },
			func(r *req) { r.RebalanceTimeoutMillis = -2 },
			func(r *req) { r.Topics = nil },
			func(r *req) { r.Topics = make([]kmsg.ConsumerGroupHeartbeatRequestTopic, 1) },
			func(r *req) { r.SubscribedTopicNames = nil },
			func(r *req) { r.InstanceID = new("") },
			func(r *req) { r.RackID = new("") },
			func(r *req) { r.MemberEpoch = -3 },
			func(r *req) { r.MemberEpoch = -2 },
		} {
			b.refused(change(join("m", "a"), f), kerr.InvalidRequest)
		}
		b.refused(change(join("m", "a"), func(r *req) { r.ServerAssignor = new("best") }), kerr.UnsupportedAssignor)
		b.refused(change(join("m", "a"), func(r *req) { r.SubscribedTopicRegex = new("a(") }), kerr.InvalidRegularExpression)
		b.refused(beatOf("m", 1), kerr.GroupIDNotFound)
		b.refused(beatOf("m", -1), kerr.GroupIDNotFound)
		if b.records() != 0 {
			t.Fatal("something was logged")
		}
		v0 := b.must(change(join("", "a"), func(r *req) { r.Version = 0 }))
		if len(*v0.MemberID) != 22 {
			t.Fatalf("named %q", *v0.MemberID)
		}
		one := *v0.MemberID
		b.must(join("two", "a"))
		b.refused(beatOf("three", 1), kerr.UnknownMemberID)
		b.refused(beatOf("three", -1), kerr.UnknownMemberID)
		b.refused(beatOf(one, 9), kerr.FencedMemberEpoch)
		full := b.must(owning(beatOf(one, 1), &kmsg.ConsumerGroupHeartbeatResponseAssignment{})) // nothing to revoke: on to epoch 2
		if full.MemberEpoch != 2 || count(full.Assignment) != 2 {
			t.Fatalf("%+v", full)
		}
		b.refused(beatOf(one, 1), kerr.FencedMemberEpoch)                                                             // it omits its owned partitions
		b.must(owning(beatOf(one, 1), full.Assignment))                                                               // the response was lost
		b.refused(owning(beatOf(one, 1), b.must(join("two", "a")).Assignment), kerr.FencedMemberEpoch)                // it owns partitions that are not assigned to it
		b.must(beatOf(one, 2))                                                                                        //
		b.must(join("five", "a"))                                                                                     // epoch 3
		b.refused(owning(beatOf("two", 1), &kmsg.ConsumerGroupHeartbeatResponseAssignment{}), kerr.FencedMemberEpoch) // two behind
		r := b.must(beatOf("five", -1))
		if r.MemberEpoch != -1 || *r.MemberID != "five" {
			t.Fatalf("%+v", r)
		}
		b.refused(beatOf("five", 3), kerr.UnknownMemberID)
	})
}

// A silent member is removed when its session expires, and its partitions are reassigned.
func TestConsumerSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 4})
		b.must(join("one", "a"))
		b.must(join("two", "a"))
		for range 4 {
			time.Sleep(11 * time.Second)
			b.must(beatOf("two", 2))
		}
		if n := len(b.group().Members); n != 2 {
			t.Fatalf("%d members after 44 s", n)
		}
		time.Sleep(2 * time.Second)
		if c := b.group(); len(c.Members) != 1 || c.Members["two"] == nil {
			t.Fatalf("%+v", c.Members)
		}
		if r := b.must(beatOf("two", 2)); count(r.Assignment) != 4 {
			t.Fatalf("%+v", r)
		}
		b.refused(beatOf("one", 1), kerr.UnknownMemberID)
		// A new coordinator restarts the session timeout.
		time.Sleep(40 * time.Second)
		b.takeOver()
		time.Sleep(40 * time.Second)
		b.must(beatOf("two", 3))
		time.Sleep(46 * time.Second)
		if c := b.group(); len(c.Members) != 0 || c.stateName() != "Empty" {
			t.Fatalf("%+v", c.Members)
		}
	})
}

// A member that does not revoke its partitions within its rebalance timeout is removed, even if the coordinator moved.
func TestConsumerRebalanceTimeout(t *testing.T) {
	for _, failover := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newConsumerBench(t, map[string]int{"a": 4})
			b.must(join("one", "a"))
			b.must(join("two", "a"))
			b.must(beatOf("one", 1)) // it is told to revoke two
			if failover {
				time.Sleep(20 * time.Second)
				b.takeOver() // the timeout restarts
			}
			for range 5 {
				time.Sleep(10 * time.Second)
				b.must(beatOf("one", 1))
				b.must(beatOf("two", 2))
			}
			time.Sleep(11 * time.Second)
			b.refused(beatOf("one", 1), kerr.UnknownMemberID)
			if r := b.must(owning(beatOf("two", b.group().Members["two"].Epoch), &kmsg.ConsumerGroupHeartbeatResponseAssignment{})); r.MemberEpoch != 3 {
				t.Fatalf("%+v", r)
			}
		})
	}
}

// After the broker was paused, its timers fire late. Members whose heartbeats are still in the sockets must stay.
func TestLateTimersWait(t *testing.T) {
	const late = -50 * time.Second
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 4})
		b.must(join("one", "a"))
		b.must(join("two", "a"))
		b.s.withExclusive(b.s.group("g"), func(g *group) {
			b.s.setTimer(g, timerKey{"one", sessionTimer}, late)
			b.s.setTimer(g, timerKey{"two", sessionTimer}, late)
		})
		time.Sleep(time.Second)
		b.must(beatOf("one", 1))
		time.Sleep(10 * time.Second)
		if c := b.group(); len(c.Members) != 1 || c.Members["one"] == nil {
			t.Fatalf("%+v", c.Members)
		}
	})
	onStage(t, nil, func(w *stage) {
		a, c := w.pair()
		w.shard.withExclusive(w.shard.group("g"), func(g *group) {
			for _, m := range g.classic.order {
				w.shard.session(g, m, late)
			}
		})
		time.Sleep(time.Second)
		w.code(a.beat(), nil)
		time.Sleep(9500 * time.Millisecond)
		w.code(a.beat(), kerr.RebalanceInProgress)
		w.code(c.beat(), kerr.UnknownMemberID)
		w.shard.withExclusive(w.shard.group("g"), func(g *group) { w.shard.session(g, g.classic.order[0], late) })
		begin := time.Now()
		w.end() // does not wait for it
		if d := time.Since(begin); d > 0 {
			t.Fatalf("the leadership took %v to end", d)
		}
	})
}

// A member that revokes partitions in time, and must then revoke others, gets a full rebalance timeout for those.
func TestConsumerRebalanceTimeoutBeginsAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 6})
		beat := func(d time.Duration) {
			for start := time.Now(); time.Since(start) < d; time.Sleep(10 * time.Second) {
				for id, m := range b.group().Members {
					b.must(beatOf(id, m.Epoch))
				}
			}
		}
		b.must(join("one", "a"))
		b.must(join("two", "a"))
		less := b.must(beatOf("one", 1))
		beat(30 * time.Second)
		b.must(join("three", "a"))
		beat(20 * time.Second)
		fewer := b.must(owning(beatOf("one", 1), less.Assignment))
		if count(less.Assignment) != 3 || fewer.Assignment == nil || count(fewer.Assignment) != 2 || fewer.MemberEpoch != 1 {
			t.Fatalf("%+v, then %+v", less, fewer)
		}
		beat(50 * time.Second)
		b.must(beatOf("one", 1))
		time.Sleep(11 * time.Second)
		b.refused(beatOf("one", 1), kerr.UnknownMemberID)
	})
}

// A static member that leaves temporarily keeps its partitions until its session expires, and regains them under a new
// id.
func TestConsumerStatic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 4})
		static := func(r *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatRequest {
			r.InstanceID = new("i")
			return r
		}
		b.must(static(join("one", "a")))
		b.refused(static(join("other", "a")), kerr.UnreleasedInstanceID)
		b.refused(static(beatOf("other", 1)), kerr.FencedInstanceID)
		b.refused(static(beatOf("other", -1)), kerr.FencedInstanceID)
		if r := b.must(static(beatOf("one", -2))); r.MemberEpoch != -2 {
			t.Fatalf("%+v", r)
		}
		before := b.group()
		time.Sleep(44 * time.Second)
		r := b.must(static(join("again", "a")))
		if r.MemberEpoch != 1 || count(r.Assignment) != 4 || b.group().Epoch != before.Epoch {
			t.Fatalf("%+v", r)
		}
		b.refused(static(beatOf("one", 1)), kerr.FencedInstanceID)
		b.must(static(beatOf("again", 1)))
		b.must(static(beatOf("again", -2)))
		time.Sleep(46 * time.Second)
		if c := b.group(); len(c.Members) != 0 || c.static["i"] != "" {
			t.Fatalf("%+v", c)
		}
		b.refused(static(beatOf("again", 1)), kerr.UnknownMemberID)
	})
}

// Heartbeat responses reflect new partitions, new topics that match a pattern, and deleted topics.
func TestConsumerTopicsChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 2})
		r := join("m")
		r.SubscribedTopicRegex = new("[ab]")
		if r := b.must(r); count(r.Assignment) != 2 {
			t.Fatalf("%+v", r)
		}
		if re := b.group().Regexes["[ab]"]; len(re.Topics) != 1 || re.Topics[0] != "a" {
			t.Fatalf("%+v", re)
		}
		epoch := int32(1)
		for _, c := range []struct {
			topics map[string]int
			want   int
		}{{map[string]int{"a": 3}, 3}, {map[string]int{"a": 3, "b": 4, "abc": 5}, 7}, {map[string]int{"b": 4}, 4}} {
			b.node.img.Store(testImage(c.topics, map[string]byte{}))
			r := b.must(beatOf("m", epoch))
			if r.Assignment == nil || count(r.Assignment) != c.want {
				t.Fatalf("%v: %+v", c.topics, r)
			}
			if r.MemberEpoch == epoch { // it has partitions to revoke
				r = b.must(owning(beatOf("m", epoch), r.Assignment))
			}
			epoch = r.MemberEpoch
		}
		before := b.records()
		b.node.img.Store(testImage(map[string]int{"b": 4, "other": 1}, map[string]byte{}))
		b.must(beatOf("m", epoch))
		if b.records() != before {
			t.Fatal("a topic that concerns nobody was logged about")
		}
		none := beatOf("m", epoch)
		none.SubscribedTopicRegex, none.SubscribedTopicNames = new(""), []string{}
		b.must(none)
		if c := b.group(); len(c.Regexes) != 0 || len(c.Target["m"]) != 0 {
			t.Fatalf("%+v", c)
		}
	})
}

// If many members join while the first one's records are being appended, only one more assignment is computed.
func TestConsumersTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 400})
		b.log.slow(time.Millisecond)
		start := time.Now()
		var wg sync.WaitGroup
		for i := range 200 {
			wg.Go(func() { b.must(join(fmt.Sprintf("m%03d", i), "a")) })
			if i == 0 {
				synctest.Wait()
			}
		}
		wg.Wait()
		if c := b.group(); len(c.Members) != 200 || c.Epoch != 2 || time.Since(start) > 2*time.Millisecond {
			t.Fatalf("%d members, epoch %d after %v", len(c.Members), c.Epoch, time.Since(start))
		}
	})
}

// Queued heartbeats are processed in bounded batches, and none is lost.
func TestConsumersInPortions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 10})
		b.log.slow(time.Millisecond)
		var wg sync.WaitGroup
		for i := range 2*maxHeartbeatBatch + 10 {
			wg.Go(func() { b.must(join(fmt.Sprintf("m%04d", i), "a")) })
			if i == 0 {
				synctest.Wait() // it is being appended, while the others queue up
			}
		}
		wg.Wait()
		if c := b.group(); len(c.Members) != 2*maxHeartbeatBatch+10 || c.Epoch != 4 {
			t.Fatalf("%d members, epoch %d", len(c.Members), c.Epoch)
		}
		if n := b.c.rebalances.Load(); n != 4 {
			t.Fatalf("%d rebalances counted", n)
		}
	})
}

func TestConsumerGroupsHaveALimit(t *testing.T) {
	for _, c := range []struct {
		groups census
		want   error
	}{
		{census{maxGroups - 1, maxTeamGroups - 1}, nil},
		{census{all: maxGroups}, kerr.PolicyViolation},
		{census{maxTeamGroups, maxTeamGroups}, kerr.PolicyViolation},
	} {
		d := newDraft(draftInput{image: testImage(nil, nil), groups: c.groups, maxSize: 1, assignors: []string{"uniform"}}, "g", nil)
		h := &heartbeat{req: join("m", "a")}
		if d.handleHeartbeats([]*heartbeat{h}); !errors.Is(h.err, c.want) {
			t.Errorf("with %+v groups, a join returns %v, want %v", c.groups, h.err, c.want)
		}
	}
}

func TestGroupsAreCountedByTeam(t *testing.T) {
	s := NewState()
	orders := Partition{Topic: "orders"}
	for _, id := range []string{"@a@1", "@a@2", "@a@2", "@a@3", "@b@1", "1"} {
		s.Replay(offsetRecord(id, orders, Offset{}), Position{ProducerID: -1})
	}
	s.Replay(Record{Key: offsetRecord("@a@3", orders, Offset{}).Key}, Position{ProducerID: -1})

	loaded := NewState()
	if err := loaded.Restore(s.Snapshot()); err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]census{"@a@new": {4, 2}, "@c@new": {4, 0}, "new": {4, 0}} {
		if s.census(id) != want || loaded.census(id) != want {
			t.Errorf("%s meets %+v, and %+v after a snapshot; want %+v", id, s.census(id), loaded.census(id), want)
		}
	}
}

// A deposed coordinator refuses to give responses that cannot be taken back.
func TestConsumerStaleLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 1})
		b.must(join("m", "a"))
		verified := 0
		b.s = b.c.newShard(verifyingLead{b.lead, func() error { verified++; return coordinator.ErrNotCoordinator }})
		again := join("m", "a")
		if _, err := b.send(again); !errors.Is(err, kerr.NotCoordinator) || verified != 1 {
			t.Fatal(err, verified)
		}
		if _, err := b.send(beatOf("other", 1)); !errors.Is(err, kerr.NotCoordinator) || verified != 2 {
			t.Fatal(err, verified)
		}
		if _, err := b.send(beatOf("m", 1)); err != nil || verified != 2 {
			t.Fatal(err, verified)
		}
	})
}

// A member may commit at its current epoch, or at an older one for partitions that it has owned ever since. No other
// client may commit while the group has members.
func TestConsumerCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 4})
		b.must(join("one", "a"))
		b.must(join("two", "a"))
		less := b.must(beatOf("one", 1))
		c := b.group()
		one := c.Members["one"]
		id := less.Assignment.Topics[0].TopicID
		kept, leaving := one.Assigned[id][0].partition, one.Revoking[id][0].partition
		check := func(want *kerr.Error, member string, epoch int32, partitions ...int32) {
			t.Helper()
			var tps []topicPartition
			for _, p := range partitions {
				tps = append(tps, topicPartition{id, p})
			}
			if err := b.group().checkCommit(member, epoch, tps...); want == nil && err != nil || want != nil && !errors.Is(err, want) {
				t.Errorf("%s at %d of %v: %v, want %v", member, epoch, partitions, err, want)
			}
		}
		check(nil, "one", 1, kept, leaving)
		check(kerr.UnknownMemberID, "", -1, kept)
		check(kerr.UnknownMemberID, "three", 1, kept)
		check(kerr.StaleMemberEpoch, "one", 2, kept)
		b.must(owning(beatOf("one", 1), less.Assignment)) // it is at epoch 2, and does not know it yet
		check(nil, "one", 2, leaving)                     // Kafka looks at the epoch alone
		check(nil, "one", 1, kept)
		check(kerr.StaleMemberEpoch, "one", 1, kept, leaving)
		check(kerr.StaleMemberEpoch, "one", 1)
		check(kerr.StaleMemberEpoch, "one", 0, kept)
		b.must(beatOf("two", 2))
		check(kerr.StaleMemberEpoch, "two", 1, leaving) // it has owned it since epoch 2
		b.must(beatOf("one", -1))
		b.must(beatOf("two", -1))
		check(nil, "", -1, kept)
	})
}

// A producer that names a group but no member can commit offsets in a transaction, under either protocol. Outside of a
// transaction, only members can commit.
func TestTransactionsOfNoMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 4})
		b.must(join("m", "a"))
		for _, c := range []struct {
			by   Committer
			txn  bool
			want error
		}{
			{Committer{Generation: -1, Version: 3}, true, nil},
			{Committer{Generation: -1, Version: 9}, false, kerr.UnknownMemberID},
			{Committer{Generation: -1, Version: 3, MemberID: "other"}, true, kerr.UnknownMemberID},
			{Committer{Generation: -1, Version: 3, InstanceID: new("i")}, true, kerr.UnknownMemberID},
			{Committer{Generation: 0, Version: 3}, true, kerr.UnknownMemberID},
		} {
			if err := b.s.checkCommit(b.s.group("g"), c.by, c.txn); !errors.Is(err, c.want) {
				t.Errorf("%+v, in a transaction %v: %v, want %v", c.by, c.txn, err, c.want)
			}
		}
	})
}

// successor is a leadership that ends after each read of the state. The next leader's records then remove the member m.
type successor struct{ leadership }

func (l successor) View(f func(*State)) {
	l.leadership.View(f)
	l.leadership.View(func(st *State) {
		if g := st.Group("g"); g != nil && g.Consumer != nil {
			delete(g.Consumer.Members, "m")
		}
	})
}

// A heartbeat reads the members once, under the lock, because a new leader's records can arrive at any time.
func TestConsumerLooksAtMembersOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newConsumerBench(t, map[string]int{"a": 1})
		b.must(join("m", "a"))
		session := b.s.group("g").consumer.timers[timerKey{"m", sessionTimer}]
		before := session.deadline
		time.Sleep(10 * time.Second)
		synctest.Wait()
		b.s.lead = successor{b.lead}
		b.must(beatOf("m", 1))
		if later := session.deadline.Sub(before); later != 10*time.Second {
			t.Errorf("the member that was heard of has its session for %v longer, not 10 s", later)
		}
	})
}
