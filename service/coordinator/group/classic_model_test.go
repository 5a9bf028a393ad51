package group

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"
)

// A model of a classic group. Consumers join, leave and crash, the coordinator can move at any time, and the log is
// slow and may lose pending appends. These invariants hold at every step:
//
//   - An assignment's generation is not lower than any that a member had received before the request.
//   - Within a generation, each partition has at most one owner.
//   - Committed offsets never decrease, and no acknowledged commit is lost.
//
// Once the faults stop, the group becomes stable with the live members, and every partition has an owner.

const modelPartitions = 3

type modelStep struct {
	kind  string
	who   int
	sleep time.Duration
	keep  int // in a failover, how many pending appends survive
}

// history is what the consumers saw.
type history struct {
	mu        sync.Mutex
	given     int32                    // the highest generation with a received assignment
	owner     map[int32]map[int]string // generation -> partition -> member
	committed map[int]int64            // the highest acknowledged
	wrong     []string
}

func (h *history) fault(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.wrong = append(h.wrong, fmt.Sprintf(format, args...))
}

func (h *history) generation() int32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.given
}

func (h *history) acked(p int) int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.committed[p]
}

// consumer behaves like a real client. It joins, syncs, fetches offsets, and then sends heartbeats and commits until it
// must rejoin.
type consumer struct {
	w      *stage
	h      *history
	j      *joiner
	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{}
	owns   []int
	freeze atomic.Int64 // how long to pause before the next commit
}

func startConsumer(w *stage, h *history, instance string) *consumer {
	c := &consumer{w: w, h: h, j: w.joiner(9), done: make(chan struct{})}
	if instance != "" {
		c.j.static(instance)
	}
	c.ctx, c.cancel = context.WithCancel(w.t.Context())
	go func() {
		defer close(c.done)
		for c.ctx.Err() == nil {
			if !c.generation() {
				select {
				case <-time.After(100 * time.Millisecond):
				case <-c.ctx.Done():
				}
			}
		}
	}()
	return c
}

// refused resets the client if the error requires it.
func (c *consumer) refused(code int16) {
	if code == kerr.UnknownMemberID.Code || code == kerr.FencedInstanceID.Code {
		c.j.id = ""
	}
}

// generation takes part in one generation, from joining until the next rebalance. It returns false if the join failed.
func (c *consumer) generation() bool {
	join := func() *kmsg.JoinGroupResponse {
		req := c.j.req
		req.Protocols = slices.Clone(req.Protocols)
		req.MemberID, req.InstanceID = c.j.id, c.j.instance
		return c.w.c.JoinGroup(c.ctx, Client{ID: "c", Host: "/h"}, &req)
	}
	r := join()
	if r.ErrorCode == kerr.MemberIDRequired.Code {
		c.j.id = r.MemberID
		r = join()
	}
	if r.ErrorCode != 0 {
		c.refused(r.ErrorCode)
		return false
	}
	c.j.id, c.j.gen = r.MemberID, r.Generation
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group, req.Generation, req.MemberID, req.InstanceID = 5, "g", c.j.gen, c.j.id, c.j.instance
	if r.LeaderID == c.j.id && !r.SkipAssignment {
		parts := make([]string, len(r.Members))
		for p := range modelPartitions {
			parts[p%len(parts)] += fmt.Sprintf("%d ", p)
		}
		for i, m := range r.Members {
			req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: []byte(parts[i])})
		}
	}
	before := c.h.generation()
	s := c.w.c.SyncGroup(c.ctx, req)
	if s.ErrorCode != 0 {
		c.refused(s.ErrorCode)
		return false
	}
	c.owns = nil
	for f := range strings.FieldsSeq(string(s.MemberAssignment)) {
		var p int
		_, _ = fmt.Sscan(f, &p)
		c.owns = append(c.owns, p)
	}
	c.given(before)
	c.consume()
	return true
}

// given records the consumer's assignment. A static member's assignment is recorded under its instance id.
func (c *consumer) given(before int32) {
	name := c.j.id
	if c.j.instance != nil {
		name = *c.j.instance
	}
	gen := c.j.gen
	if gen < before {
		c.h.fault("%s is given a part of generation %d after one of %d was", name, gen, before)
	}
	c.h.mu.Lock()
	defer c.h.mu.Unlock()
	c.h.given = max(c.h.given, gen)
	if c.h.owner[gen] == nil {
		c.h.owner[gen] = map[int]string{}
	}
	for _, p := range c.owns {
		if o := c.h.owner[gen][p]; o != "" && o != name {
			c.h.wrong = append(c.h.wrong, fmt.Sprintf("generation %d: partition %d is %s's and %s's", gen, p, o, name))
		}
		c.h.owner[gen][p] = name
	}
}

// consume continues from the committed offsets until the group rebalances.
func (c *consumer) consume() {
	next := map[int]int64{}
	for c.ctx.Err() == nil {
		if d := time.Duration(c.freeze.Swap(0)); d > 0 {
			select {
			case <-time.After(d):
			case <-c.ctx.Done():
				return
			}
		}
		for _, p := range c.owns {
			if _, ok := next[p]; !ok {
				if o, ok := c.fetch(p); ok {
					next[p] = o + 1
				}
			} else if c.commit(p, next[p]) {
				next[p]++
			}
		}
		select {
		case <-time.After(700 * time.Millisecond):
		case <-c.ctx.Done():
			return
		}
		req := kmsg.NewPtrHeartbeatRequest()
		req.Version, req.Group, req.Generation, req.MemberID, req.InstanceID = 4, "g", c.j.gen, c.j.id, c.j.instance
		switch code := c.w.c.Heartbeat(c.ctx, req).ErrorCode; code {
		case 0, kerr.NotCoordinator.Code, kerr.RequestTimedOut.Code:
		default:
			c.refused(code)
			return
		}
	}
}

func (c *consumer) fetch(p int) (int64, bool) {
	acked := c.h.acked(p)
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Version, req.Group = 7, "g"
	req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{int32(p)}}}
	resp := c.w.c.OffsetFetch(c.ctx, req)
	if resp.ErrorCode != 0 {
		return 0, false
	}
	o := resp.Topics[0].Partitions[0].Offset
	if max(o, 0) < acked {
		c.h.fault("partition %d: fetched %d after %d was acknowledged", p, o, acked)
	}
	return max(o, 0), true
}

func (c *consumer) commit(p int, offset int64) bool {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group = 9, "g"
	c.j.by(req)
	rp := kmsg.NewOffsetCommitRequestTopicPartition()
	rp.Partition, rp.Offset = int32(p), offset
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{rp}}}
	if c.w.c.OffsetCommit(c.ctx, req).Topics[0].Partitions[0].ErrorCode != 0 {
		return false
	}
	c.h.mu.Lock()
	defer c.h.mu.Unlock()
	c.h.committed[p] = max(c.h.committed[p], offset)
	return true
}

func (c *consumer) stop(leave bool) {
	c.cancel()
	<-c.done
	if leave {
		c.j.leave()
	}
}

func drawSteps(t *rapid.T) []modelStep {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) modelStep {
		return modelStep{
			kind:  rapid.SampledFrom([]string{"start", "start", "leave", "crash", "freeze", "freeze", "failover", "failover", "slow", "fail", "wait", "wait"}).Draw(t, "kind"),
			who:   rapid.IntRange(0, 3).Draw(t, "who"),
			sleep: time.Duration(rapid.SampledFrom([]int{0, 1, 30, 200, 750, 4000, 15_000, 70_000}).Draw(t, "sleep")) * time.Millisecond,
			keep:  rapid.IntRange(0, 3).Draw(t, "keep"),
		}
	}), 1, 40).Draw(t, "steps")
}

func TestClassicGroupModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		steps := drawSteps(rt)
		h := &history{owner: map[int32]map[int]string{}, committed: map[int]int64{}}
		onStage(t, nil, func(w *stage) { playModel(w, h, steps) })
		if len(h.wrong) > 0 {
			rt.Fatal(strings.Join(h.wrong, "\n"))
		}
	})
}

// playModel runs the steps and then lets the group stabilize. Consumers 0 and 1 are static.
func playModel(w *stage, h *history, steps []modelStep) {
	w.create("t", 1)
	alive := map[int]*consumer{}
	for _, s := range steps {
		switch s.kind {
		case "start":
			if alive[s.who] == nil {
				instance := ""
				if s.who < 2 {
					instance = fmt.Sprintf("static%d", s.who)
				}
				alive[s.who] = startConsumer(w, h, instance)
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
		}
		time.Sleep(s.sleep)
		h.look(w)
	}
	w.log.mu.Lock()
	w.log.fail, w.log.delay = nil, 10*time.Millisecond
	w.log.mu.Unlock()
	time.Sleep(5 * time.Minute)
	synctest.Wait()
	h.look(w)
	var have []int
	for _, c := range alive {
		have = append(have, c.owns...)
	}
	sort.Ints(have)
	switch state, n := w.state(); {
	case len(alive) == 0:
		if n != 0 {
			h.fault("nobody lives, and the group is %s with %d members", state, n)
		}
	case state != "Stable" || n != len(alive) || len(have) != modelPartitions || have[0] != 0 || have[2] != 2:
		h.fault("at rest the group is %s with %d members of %d, who own %v", state, n, len(alive), have)
	}
	for _, c := range alive {
		c.stop(false)
	}
	h.neverBack(w.log)
}

// neverBack checks that commits in the log never decrease, since each consumer continues from the offset that it
// fetched.
func (h *history) neverBack(l *testLog) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := map[int32]int64{}
	for _, r := range l.records {
		k, err := decodeKey(r.Key)
		if err != nil || k.kind != kindOffset || k.group != "g" {
			continue
		}
		if r.Value == nil { // the group was deleted
			delete(last, k.partition)
			continue
		}
		o, err := decodeOffset(r.Value)
		if err != nil || o.Offset < last[k.partition] {
			h.fault("partition %d: %d is committed after %d: %v", k.partition, o.Offset, last[k.partition], err)
		}
		last[k.partition] = o.Offset
	}
}

// look reads the committed offsets as an administrator would.
func (h *history) look(w *stage) {
	c := &consumer{w: w, h: h, ctx: w.t.Context()}
	for p := range modelPartitions {
		if o, ok := c.fetch(p); ok {
			h.mu.Lock()
			h.committed[p] = max(h.committed[p], o) // an observed offset must persist
			h.mu.Unlock()
		}
	}
}
