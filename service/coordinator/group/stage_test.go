package group

import (
	"context"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// stage is a coordinator over an in-memory partition of __consumer_offsets, with one leader at a time.
type stage struct {
	t   *testing.T
	c   *Coordinator
	log *testLog

	mu    sync.Mutex
	lead  *testLead
	shard *shard // nil if there is no leader
	topic map[string]*meta.Topic
	skew  time.Duration // the offset of this broker's clock from the others
	clock error         // why the clock is not to be trusted
	// starts has the log starts that the leaders of partitions report.
	starts map[meta.PartitionKey]locate.Offsets
}

// onStage runs f in a bubble, where time is fake.
func onStage(t *testing.T, settings map[string]string, f func(w *stage)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		all := map[string]string{"group.initial.rebalance.delay.ms": "0"}
		maps.Copy(all, settings)
		b, err := config.NewBroker(all)
		if err != nil {
			t.Fatal(err)
		}
		w := &stage{t: t, log: newTestLog(), topic: map[string]*meta.Topic{}}
		w.c = New(Options{Config: func() *config.Broker { return b }, Now: w.now})
		w.c.lead = func(string) (*shard, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if w.shard == nil {
				return nil, kerr.NotCoordinator
			}
			return w.shard, nil
		}
		w.c.leads = func() ([]*shard, bool) {
			s, err := w.c.lead("")
			if err != nil {
				return nil, true
			}
			return []*shard{s}, true
		}
		n := coordinator.Node(w)
		w.c.node.Store(&n)
		w.begin()
		f(w)
		w.end()
	})
}

// begin starts a leadership, end ends it.
func (w *stage) begin() {
	lead := w.log.begin(w.t)
	s := w.c.newShard(lead)
	s.begin()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lead, w.shard = lead, s
}

func (w *stage) end() {
	w.mu.Lock()
	lead, s := w.lead, w.shard
	w.lead, w.shard = nil, nil
	w.mu.Unlock()
	if lead != nil {
		lead.end(0)
		s.end()
	}
	synctest.Wait()
}

// The stage is its own node.

func (w *stage) Self() int32 { return 1 }

func (w *stage) Controller() int32 { return 1 }

func (w *stage) Leader(meta.TopicID, int32) (locate.Leader, bool) { return locate.Leader{}, false }

func (w *stage) CreateTopics(context.Context, []admin.TopicSpec, bool) ([]*meta.Topic, []error) {
	return nil, []error{kerr.PolicyViolation}
}

func (w *stage) Clock() (time.Duration, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return -w.skew, w.clock
}

func (w *stage) now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Now().Add(w.skew)
}

// setClock skews the broker's clock, and sets the reason why it is not trusted.
func (w *stage) setClock(skew time.Duration, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.skew, w.clock = skew, err
}

func (w *stage) Image() *meta.Image {
	w.mu.Lock()
	defer w.mu.Unlock()
	img := &meta.Image{Version: testVersions.Add(1)}
	img.Features.Levels = map[string]int16{
		meta.FeatureGroup: 1, meta.FeatureShare: 1, meta.FeatureStreams: 1, meta.FeatureBalsa: meta.BalsaLevel,
	}
	return img.WithTopics(slices.Collect(maps.Values(w.topic))...)
}

// create creates or recreates a topic with three partitions.
func (w *stage) create(name string, id byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.topic[name] = &meta.Topic{Name: name, ID: meta.TopicID{id}, Partitions: make([]meta.Partition, 3)}
}

func (w *stage) drop(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.topic, name)
}

// joiner is a client that joins the group "g".
type joiner struct {
	w        *stage
	req      kmsg.JoinGroupRequest
	id       string
	instance *string
	gen      int32
	leader   bool
}

func (w *stage) joiner(version int16, protocols ...string) *joiner {
	j := &joiner{w: w}
	j.req = kmsg.NewJoinGroupRequest()
	j.req.Version, j.req.Group, j.req.SessionTimeoutMillis, j.req.RebalanceTimeoutMillis = version, "g", 10_000, 60_000
	j.req.ProtocolType = "consumer"
	if len(protocols) == 0 {
		protocols = []string{"range"}
	}
	for _, p := range protocols {
		m := kmsg.NewConsumerMemberMetadata()
		m.Topics = []string{"t"}
		j.req.Protocols = append(j.req.Protocols, kmsg.JoinGroupRequestProtocol{Name: p, Metadata: m.AppendTo(nil)})
	}
	return j
}

func (j *joiner) static(instance string) *joiner {
	j.instance = &instance
	return j
}

// send sends one JoinGroup.
func (j *joiner) send() *kmsg.JoinGroupResponse {
	req := j.req
	req.Protocols = slices.Clone(req.Protocols)
	req.MemberID, req.InstanceID = j.id, j.instance
	resp := j.w.c.JoinGroup(j.w.t.Context(), Client{ID: "c", Host: "/h"}, &req)
	if resp.ErrorCode == 0 || resp.ErrorCode == kerr.MemberIDRequired.Code {
		j.id = resp.MemberID
	}
	if resp.ErrorCode == 0 {
		j.gen, j.leader = resp.Generation, resp.LeaderID == j.id
	}
	return resp
}

// join sends JoinGroup as a client does, with the id that it is given.
func (j *joiner) join() *kmsg.JoinGroupResponse {
	resp := j.send()
	if resp.ErrorCode == kerr.MemberIDRequired.Code {
		resp = j.send()
	}
	return resp
}

// sync sends SyncGroup; a leader assigns each of the members its own id.
func (j *joiner) sync(members ...kmsg.JoinGroupResponseMember) *kmsg.SyncGroupResponse {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group, req.Generation, req.MemberID, req.InstanceID = 5, "g", j.gen, j.id, j.instance
	req.ProtocolType, req.Protocol = new("consumer"), new("range")
	for _, m := range members {
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: []byte("of " + m.MemberID)})
	}
	return j.w.c.SyncGroup(j.w.t.Context(), req)
}

// enter joins and syncs.
func (j *joiner) enter() (int16, string) {
	resp := j.join()
	if resp.ErrorCode != 0 {
		return resp.ErrorCode, ""
	}
	s := j.sync(resp.Members...)
	return s.ErrorCode, string(s.MemberAssignment)
}

func (j *joiner) beat() int16 {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Version, req.Group, req.Generation, req.MemberID, req.InstanceID = 4, "g", j.gen, j.id, j.instance
	return j.w.c.Heartbeat(j.w.t.Context(), req).ErrorCode
}

// live sends heartbeats every second for d; it returns the first error, and after how long.
func (j *joiner) live(d time.Duration) (time.Duration, int16) {
	start := time.Now()
	for time.Since(start) < d {
		time.Sleep(time.Second)
		if code := j.beat(); code != 0 {
			return time.Since(start), code
		}
	}
	return 0, 0
}

func (j *joiner) leave() int16 {
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Version, req.Group = 5, "g"
	req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: j.id, InstanceID: j.instance}}
	resp := j.w.c.LeaveGroup(j.w.t.Context(), req)
	if resp.ErrorCode != 0 {
		return resp.ErrorCode
	}
	return resp.Members[0].ErrorCode
}

// later runs f concurrently.
func later[T any](f func() T) <-chan T {
	c := make(chan T, 1)
	go func() { c <- f() }()
	return c
}

// waits reports whether no result has arrived yet.
func waits[T any](c <-chan T) bool {
	synctest.Wait()
	return len(c) == 0
}

// state returns the group as DescribeGroups reports it.
func (w *stage) state() (string, int) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Version, req.Groups = 6, []string{"g"}
	g := w.c.DescribeGroups(w.t.Context(), req).Groups[0]
	return g.State, len(g.Members)
}

func (w *stage) is(state string, members int) {
	w.t.Helper()
	if s, n := w.state(); s != state || n != members {
		w.t.Fatalf("the group is %s with %d members, not %s with %d", s, n, state, members)
	}
}

func (w *stage) code(got int16, want *kerr.Error) {
	w.t.Helper()
	c := int16(0)
	if want != nil {
		c = want.Code
	}
	if got != c {
		w.t.Fatalf("%v, not %v", kerr.ErrorForCode(got), kerr.ErrorForCode(c))
	}
}

// pair is a stable group of two, the first of which leads.
func (w *stage) pair() (a, b *joiner) {
	w.t.Helper()
	return w.pairOf(w.joiner(9), w.joiner(9))
}

func (w *stage) pairOf(a, b *joiner) (*joiner, *joiner) {
	w.t.Helper()
	if code, got := a.enter(); code != 0 || got != "of "+a.id {
		w.t.Fatal(code, got)
	}
	w.rebalance(a, b)
	return a, b
}

// rebalance makes all members rejoin and sync. New members go first, then the leader, because a follower's join starts
// no rebalance.
func (w *stage) rebalance(all ...*joiner) {
	w.t.Helper()
	type entered struct {
		code int16
		got  string
	}
	var cs []<-chan entered
	order := func(j *joiner) int {
		switch {
		case j.id == "":
			return 0
		case j.leader:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(all, func(a, b *joiner) int { return order(a) - order(b) })
	for _, j := range all {
		cs = append(cs, later(func() entered { c, got := j.enter(); return entered{c, got} }))
		synctest.Wait()
	}
	for i, j := range all {
		if e := <-cs[i]; e.code != 0 || e.got != "of "+j.id {
			w.t.Fatalf("member %d: %v %q", i, kerr.ErrorForCode(e.code), e.got)
		}
	}
	w.is("Stable", len(all))
}

// record returns the group's record in the log.
func (w *stage) record() *Classic {
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	if g := w.log.state.Group("g"); g != nil {
		return g.Classic
	}
	return nil
}

func stageConfig(t *testing.T, name, value string) func() *config.Broker {
	b, err := config.NewBroker(map[string]string{"group.initial.rebalance.delay.ms": "0", name: value})
	if err != nil {
		t.Fatal(err)
	}
	return func() *config.Broker { return b }
}
