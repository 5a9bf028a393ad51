package group

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/logtest"
)

// A model of a group whose members use either protocol, so that it converts back and forth while they join, leave,
// pause and crash. The coordinator can move at any time, and the log is slow or fails. These invariants hold at every
// step:
//
//   - No partition is used by two clients that are both members, in the current generation or at a valid epoch.
//   - Committed offsets never decrease, and no acknowledged commit is lost.
//   - A former member cannot commit.
//
// Once the faults stop, the group's type matches its members, all of them have joined, and every partition has an
// owner. The compacted log replays to the same state as the full log.

// mixedClient is a client of either protocol. Its identity and partitions are written with mixed.h.mu held.
type mixedClient struct {
	m        *mixed
	id       string
	instance *string
	epoch    int32 // or the generation
	modern   bool
	ctx      context.Context
	cancel   context.CancelFunc
	done     chan struct{}
	freeze   atomic.Int64

	uses []int         // partitions not yet revoked
	next map[int]int64 // the next offset to commit, for each partition in use

	told []int // KIP-848: the assignment
	full bool  // the next heartbeat is a full one
}

// mixed is a group of mixedClients.
type mixed struct {
	w       *stage
	h       *history
	clients []*mixedClient
	seen    map[string]int // counts events, to verify that they occurred
}

func (m *mixed) start(modern bool, instance string) *mixedClient {
	c := &mixedClient{m: m, modern: modern, done: make(chan struct{}), full: true}
	if instance != "" {
		c.instance = &instance
	}
	c.ctx, c.cancel = context.WithCancel(m.w.t.Context())
	m.h.mu.Lock()
	m.clients = append(m.clients, c)
	m.h.mu.Unlock()
	go func() {
		defer close(c.done)
		for c.ctx.Err() == nil {
			if c.modern {
				c.heartbeat()
				c.work()
			} else if !c.generation() {
				c.sleep(100 * time.Millisecond)
			}
		}
	}()
	return c
}

func (c *mixedClient) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.ctx.Done():
	}
}

// be sets the client's member id, and its epoch or generation.
func (c *mixedClient) be(id string, epoch int32) {
	c.m.h.mu.Lock()
	defer c.m.h.mu.Unlock()
	c.id, c.epoch = id, epoch
}

// use sets the partitions that the client uses.
func (c *mixedClient) use(parts []int) {
	c.m.h.mu.Lock()
	c.uses = slices.Clone(parts)
	next := map[int]int64{}
	for _, p := range parts {
		if at, ok := c.next[p]; ok {
			next[p] = at
		}
	}
	c.next = next
	c.m.h.mu.Unlock()
	c.m.alone()
}

// alone looks for a partition that two members use.
func (m *mixed) alone() {
	m.w.log.mu.Lock()
	defer m.w.log.mu.Unlock()
	m.h.mu.Lock()
	defer m.h.mu.Unlock()
	owner := map[int]*mixedClient{}
	for _, c := range m.clients {
		if len(c.uses) == 0 || !m.w.log.state.Group("g").member(c.id, c.epoch) {
			continue
		}
		for _, p := range c.uses {
			if o := owner[p]; o != nil {
				m.h.wrong = append(m.h.wrong, fmt.Sprintf("partition %d is used by %s at %d and %s at %d", p, o.id, o.epoch, c.id, c.epoch))
			}
			owner[p] = c
		}
	}
}

// member reports whether the log contains a member. In a classic group, it must be in the given generation.
func (g *Group) member(id string, generation int32) bool {
	switch {
	case g == nil:
		return false
	case g.Consumer != nil:
		return g.Consumer.Members[id] != nil
	case g.Classic != nil:
		return g.Classic.Generation == generation && slices.ContainsFunc(g.Classic.Members, func(m ClassicMember) bool { return m.ID == id })
	}
	return false
}

// generation runs the classic protocol eagerly, so the client uses no partitions while it joins.

func (c *mixedClient) generation() bool {
	c.use(nil)
	sub := kmsg.NewConsumerMemberMetadata()
	sub.Topics = []string{"t"}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.ProtocolType = 9, "g", c.id, c.instance, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 10_000, 60_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: sub.AppendTo(nil)}}
	r := c.m.w.c.JoinGroup(c.ctx, Client{ID: "c", Host: "/h"}, req)
	if r.ErrorCode == kerr.MemberIDRequired.Code {
		c.be(r.MemberID, c.epoch)
		req.MemberID = r.MemberID
		r = c.m.w.c.JoinGroup(c.ctx, Client{ID: "c", Host: "/h"}, req)
	}
	if r.ErrorCode != 0 {
		c.refused(r.ErrorCode)
		return false
	}
	c.be(r.MemberID, r.Generation)
	s := kmsg.NewPtrSyncGroupRequest()
	s.Version, s.Group, s.Generation, s.MemberID, s.InstanceID = 5, "g", c.epoch, c.id, c.instance
	if r.LeaderID == c.id && !r.SkipAssignment {
		for i, member := range r.Members {
			a := kmsg.NewConsumerMemberAssignment()
			t := kmsg.ConsumerMemberAssignmentTopic{Topic: "t"}
			for p := i; p < modelPartitions; p += len(r.Members) {
				t.Partitions = append(t.Partitions, int32(p))
			}
			if len(t.Partitions) > 0 {
				a.Topics = append(a.Topics, t)
			}
			s.GroupAssignment = append(s.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: member.MemberID, MemberAssignment: a.AppendTo(nil)})
		}
	}
	sr := c.m.w.c.SyncGroup(c.ctx, s)
	if sr.ErrorCode != 0 {
		c.refused(sr.ErrorCode)
		return false
	}
	a := kmsg.NewConsumerMemberAssignment()
	if len(sr.MemberAssignment) > 0 {
		if err := a.ReadFrom(sr.MemberAssignment); err != nil {
			c.m.h.fault("%s: an assignment that cannot be read: %v", c.id, err)
		}
	}
	var parts []int
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			parts = append(parts, int(p))
		}
	}
	c.use(parts)
	for c.ctx.Err() == nil {
		c.work()
		req := kmsg.NewPtrHeartbeatRequest()
		req.Version, req.Group, req.Generation, req.MemberID, req.InstanceID = 4, "g", c.epoch, c.id, c.instance
		switch code := c.m.w.c.Heartbeat(c.ctx, req).ErrorCode; code {
		case 0, kerr.NotCoordinator.Code, kerr.RequestTimedOut.Code, kerr.CoordinatorNotAvailable.Code:
		default:
			c.refused(code)
			return true
		}
	}
	return true
}

func (c *mixedClient) refused(code int16) {
	if code == kerr.UnknownMemberID.Code || code == kerr.FencedInstanceID.Code {
		c.use(nil)
		c.be("", c.epoch)
	}
}

// heartbeat runs KIP-848. The client uses new partitions immediately, and revokes old ones just before its next
// heartbeat.

func (c *mixedClient) heartbeat() {
	if c.id == "" {
		c.be(newConsumerID(), c.epoch)
	}
	c.use(c.told)
	r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	r.Version, r.Group, r.MemberID, r.MemberEpoch, r.InstanceID = 1, "g", c.id, c.epoch, c.instance
	if c.full || c.epoch == 0 {
		r.RebalanceTimeoutMillis, r.SubscribedTopicNames = 20_000, []string{"t"}
	}
	r.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	if len(c.told) > 0 && c.epoch != 0 {
		t := kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: meta.TopicID{1}}
		for _, p := range c.told {
			t.Partitions = append(t.Partitions, int32(p))
		}
		r.Topics = append(r.Topics, t)
	}
	c.full = true // until it is answered
	resp := c.m.w.c.ConsumerGroupHeartbeat(c.ctx, Client{ID: "c", Host: "/h"}, r)
	switch resp.ErrorCode {
	case 0:
		c.full = false
		c.be(c.id, resp.MemberEpoch)
		if resp.Assignment == nil {
			return
		}
		c.told = nil
		for _, t := range resp.Assignment.Topics {
			for _, p := range t.Partitions {
				c.told = append(c.told, int(p))
			}
		}
		all := slices.Concat(c.uses, c.told)
		slices.Sort(all)
		c.use(slices.Compact(all))
	case kerr.FencedMemberEpoch.Code:
		c.told = nil
		c.use(nil)
		c.be(c.id, 0)
	case kerr.UnknownMemberID.Code, kerr.GroupIDNotFound.Code, kerr.FencedInstanceID.Code, kerr.UnreleasedInstanceID.Code:
		c.told = nil
		c.use(nil)
		c.be("", 0)
	}
}

// work consumes from the committed offsets for a while, or pauses.
func (c *mixedClient) work() {
	if d := time.Duration(c.freeze.Swap(0)); d > 0 {
		c.sleep(d)
	}
	for _, p := range c.uses {
		if c.ctx.Err() != nil {
			return
		}
		if _, ok := c.next[p]; !ok {
			reader := &consumer{w: c.m.w, h: c.m.h, ctx: c.ctx}
			if o, ok := reader.fetch(p); ok {
				c.next[p] = o + 1
			}
		} else if c.commit(p, c.next[p]) {
			c.next[p]++
		}
	}
	c.sleep(700 * time.Millisecond)
}

func (c *mixedClient) commit(p int, offset int64) bool {
	in := func() bool {
		c.m.w.log.mu.Lock()
		defer c.m.w.log.mu.Unlock()
		return c.m.w.log.state.Group("g").member(c.id, c.epoch)
	}
	before := in()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.MemberID, req.InstanceID, req.Generation = 9, "g", c.id, c.instance, c.epoch
	rp := kmsg.NewOffsetCommitRequestTopicPartition()
	rp.Partition, rp.Offset = int32(p), offset
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{rp}}}
	if code := c.m.w.c.OffsetCommit(c.ctx, req).Topics[0].Partitions[0].ErrorCode; code != 0 {
		c.m.note("refused commits")
		return false
	}
	if !before && !in() {
		c.m.h.fault("%s is no member at %d and commits", c.id, c.epoch)
	}
	c.m.h.mu.Lock()
	defer c.m.h.mu.Unlock()
	c.m.h.committed[p] = max(c.m.h.committed[p], offset)
	return true
}

// stop ends the client, silently or by leaving. A static KIP-848 member leaves temporarily.
func (c *mixedClient) stop(leave bool) {
	c.cancel()
	<-c.done
	c.m.h.mu.Lock()
	c.m.clients = slices.DeleteFunc(c.m.clients, func(o *mixedClient) bool { return o == c })
	c.m.h.mu.Unlock()
	switch {
	case !leave || c.id == "":
	case c.modern:
		r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		r.Version, r.Group, r.MemberID, r.MemberEpoch, r.InstanceID = 1, "g", c.id, leaveEpoch, c.instance
		if c.instance != nil {
			r.MemberEpoch = leaveStaticEpoch
		}
		c.m.w.c.ConsumerGroupHeartbeat(c.m.w.t.Context(), Client{ID: "c", Host: "/h"}, r)
	default:
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Version, req.Group = 5, "g"
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: c.id, InstanceID: c.instance}}
		c.m.w.c.LeaveGroup(c.m.w.t.Context(), req)
	}
}

func (m *mixed) note(what string) {
	m.h.mu.Lock()
	defer m.h.mu.Unlock()
	m.seen[what]++
}

// mixedStep is one event.
type mixedStep struct {
	modelStep
	modern, commit bool
}

func drawMixedSteps(t *rapid.T) []mixedStep {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) mixedStep {
		return mixedStep{
			kind: rapid.SampledFrom([]string{
				"start", "start", "leave", "crash", "swap", "swap", "swap", "swap", "freeze", "failover",
				"failover", "slow", "fail", "wait", "commit", "transact", "end", "forget", "delete",
			}).Draw(t, "kind"),
			who: rapid.IntRange(0, 4).Draw(t, "who"),
			sleep: time.Millisecond *
				time.Duration(rapid.SampledFrom([]int{0, 1, 30, 200, 750, 4000, 15_000, 70_000}).Draw(t, "sleep")),
			keep:   rapid.IntRange(0, 3).Draw(t, "keep"),
			modern: rapid.Bool().Draw(t, "KIP-848"),
			commit: rapid.Bool().Draw(t, "commit"),
		}
	}), 15, 50).Draw(t, "steps")
}

func TestMixedGroupModel(t *testing.T) {
	seen, taken := map[string]int{}, 0
	rapid.Check(t, func(rt *rapid.T) {
		steps := drawMixedSteps(rt)
		m := &mixed{h: &history{owner: map[int32]map[int]string{}, committed: map[int]int64{}}, seen: seen}
		var whole logtest.Log
		onStage(t, map[string]string{
			"group.consumer.min.session.timeout.ms": "5000", "group.consumer.session.timeout.ms": "10000",
			"group.consumer.min.heartbeat.interval.ms": "500", "group.consumer.heartbeat.interval.ms": "700",
			"offsets.retention.check.interval.ms": "20000",
		}, func(w *stage) {
			m.w = w
			m.play(steps)
			whole = w.log.whole
		})
		seed := rapid.Uint64().Draw(rt, "seed")
		took, err := logtest.CheckCompaction(seed, whole[:seed%uint64(len(whole)+1)], 4, NewState, sameState)
		if taken = max(taken, took); err != nil {
			m.h.fault("%v", err)
		}
		if len(m.h.wrong) > 0 {
			t.Log(strings.Join(m.h.wrong, "\n")) // member ids are random, so rapid may not reproduce it
			rt.Fatal(m.h.wrong[0])
		}
	})
	t.Logf("%v; compaction took %d records at most", seen, taken)
	if testing.Short() {
		return
	}
	for _, what := range []string{"up", "down", "refused commits", "deleted", "expired"} {
		if seen[what] == 0 {
			t.Errorf("it never happened: %s (%v)", what, seen)
		}
	}
	if taken < 50 {
		t.Errorf("compaction took %d records at most", taken)
	}
}

// play runs the steps and then lets the group stabilize. Clients 0 and 1 are static.
func (m *mixed) play(steps []mixedStep) {
	w := m.w
	w.create("t", 1)
	alive := map[int]*mixedClient{}
	other := func(s mixedStep) (string, Partition) {
		return fmt.Sprintf("other%d", s.who%2), Partition{"t", int32(s.who)}
	}
	kind := ""
	for i, s := range steps {
		instance := ""
		if s.who < 2 {
			instance = fmt.Sprintf("static%d", s.who)
		}
		switch s.kind {
		case "start":
			if alive[s.who] == nil {
				alive[s.who] = m.start(s.modern, instance)
			}
		case "swap": // as a program is restarted with the other protocol
			if c := alive[s.who]; c != nil {
				c.stop(s.commit)
				alive[s.who] = m.start(!c.modern, instance)
			}
		case "leave", "crash":
			if c := alive[s.who]; c != nil {
				c.stop(s.kind == "leave")
				delete(alive, s.who)
			}
		case "freeze":
			if c := alive[s.who]; c != nil {
				c.freeze.Store(int64(s.sleep))
			}
			continue // the others go on
		case "failover":
			w.mu.Lock()
			lead, sh := w.lead, w.shard
			w.lead, w.shard = nil, nil
			w.mu.Unlock()
			lead.end(s.keep)
			sh.end()
			time.Sleep(s.sleep % time.Second)
			w.begin()
		case "slow", "fail":
			w.log.mu.Lock()
			if w.log.delay = s.sleep % time.Second; s.kind == "fail" {
				w.log.fail = kerr.CoordinatorNotAvailable
			}
			w.log.mu.Unlock()
		// Other groups in the partition commit and delete offsets in all possible ways.
		case "commit":
			id, p := other(s)
			req := kmsg.NewPtrOffsetCommitRequest()
			req.Version, req.Group, req.Generation, req.RetentionTimeMillis = 4, id, -1, -1
			if s.commit {
				req.RetentionTimeMillis = 30_000
			}
			rp := kmsg.NewOffsetCommitRequestTopicPartition()
			rp.Partition, rp.Offset = p.ID, int64(s.keep)
			req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: p.Topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{rp}}}
			w.c.OffsetCommit(w.t.Context(), req)
		case "transact":
			id, p := other(s)
			w.log.transact(int64(s.keep), offsetRecord(id, p, Offset{Offset: int64(i), LeaderEpoch: -1, ExpireTime: -1}))
		case "end":
			w.log.endTxn(int64(s.keep), s.commit)
		case "forget":
			id, p := other(s)
			req := kmsg.NewPtrOffsetDeleteRequest()
			req.Group = id
			req.Topics = []kmsg.OffsetDeleteRequestTopic{{Topic: p.Topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: p.ID}}}}
			w.c.OffsetDelete(w.t.Context(), req)
		case "delete":
			id, _ := other(s)
			req := kmsg.NewPtrDeleteGroupsRequest()
			req.Groups = []string{id}
			if s.who == 0 && len(alive) == 0 && s.commit { // the group itself, which starts over
				req.Groups = []string{"g"}
			}
			if w.c.DeleteGroups(w.t.Context(), req).Groups[0].ErrorCode == 0 {
				m.note("deleted")
				if req.Groups[0] == "g" {
					m.forget()
				}
			}
		}
		time.Sleep(s.sleep)
		m.h.look(w)
		m.alone()
		now := m.kind()
		if kind == typeClassic && now == typeConsumer {
			m.note("up")
		} else if kind == typeConsumer && now == typeClassic {
			m.note("down")
		}
		kind = now
	}
	w.log.mu.Lock()
	w.log.fail, w.log.delay = nil, 10*time.Millisecond
	w.log.mu.Unlock()
	time.Sleep(5 * time.Minute)
	synctest.Wait()
	m.rest(alive)
	for _, c := range alive {
		c.stop(false)
	}
	m.h.neverBack(w.log)
	if w.c.expired.Load() > 0 {
		m.note("expired")
	}
}

// kind returns the group type that its members imply, or "" if it has none.
func (m *mixed) kind() string {
	m.w.log.mu.Lock()
	defer m.w.log.mu.Unlock()
	switch g := m.w.log.state.Group("g"); {
	case g == nil:
	case g.Consumer != nil && len(g.Consumer.Members) > 0:
		return typeConsumer
	case g.Classic != nil && len(g.Classic.Members) > 0:
		return typeClassic
	}
	return ""
}

// forget discards the committed offsets after the group was deleted.
func (m *mixed) forget() {
	m.h.mu.Lock()
	defer m.h.mu.Unlock()
	m.h.committed = map[int]int64{}
}

// rest checks that the group's type matches its members, all of them have joined, and every partition has an owner.
func (m *mixed) rest(alive map[int]*mixedClient) {
	m.h.look(m.w)
	m.alone()
	var have []int
	modern := 0
	_, classic := m.w.state() // the log may have missed the last member's departure
	m.w.log.mu.Lock()
	g, members := m.w.log.state.Group("g"), 0
	m.h.mu.Lock()
	for _, c := range alive {
		if have = append(have, c.uses...); c.modern {
			modern++
		}
		if !g.member(c.id, c.epoch) {
			m.h.wrong = append(m.h.wrong, fmt.Sprintf("at rest %s (%d, KIP-848 %v) is no member", c.id, c.epoch, c.modern))
		}
	}
	m.h.mu.Unlock()
	switch {
	case g != nil && g.Consumer != nil:
		if members = len(g.Consumer.Members); members > 0 && g.Consumer.stateName() != "Stable" {
			m.h.fault("at rest the group is %s", g.Consumer.stateName())
		}
	case g != nil && g.Classic != nil:
		members = classic
	}
	m.w.log.mu.Unlock()
	slices.Sort(have)
	if members != len(alive) || len(alive) > 0 && !slices.Equal(have, []int{0, 1, 2}) {
		m.h.fault("at rest there are %d members of %d, who use %v", members, len(alive), have)
	}
	if kind := m.kind(); len(alive) > 0 && (kind == typeConsumer) != (modern > 0) {
		m.h.fault("at rest the group is a %s one with %d members of KIP-848 among %d", kind, modern, len(alive))
	}
}
