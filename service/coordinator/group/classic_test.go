package group

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/coordinator"
)

func TestMemberIDIsRequired(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		j := w.joiner(4)
		resp := j.send()
		w.code(resp.ErrorCode, kerr.MemberIDRequired)
		if !strings.HasPrefix(resp.MemberID, "c-") || resp.Generation != -1 {
			t.Fatalf("%+v", resp)
		}
		w.is("Empty", 0)
		w.code(j.send().ErrorCode, nil)
		w.is("CompletingRebalance", 1)
	})
	// A static member can join without a member id.
	onStage(t, nil, func(w *stage) {
		r := w.joiner(9).static("i").send()
		w.code(r.ErrorCode, nil)
		if !strings.HasPrefix(r.MemberID, "i-") {
			t.Fatal(r.MemberID)
		}
	})
}

func TestVersionsBeforeFour(t *testing.T) {
	for _, version := range []int16{0, 1, 3} {
		onStage(t, nil, func(w *stage) {
			j := w.joiner(version)
			w.code(j.send().ErrorCode, nil)
			if r := later(func() *kmsg.SyncGroupResponse { return j.sync(kmsg.JoinGroupResponseMember{MemberID: j.id}) }); string((<-r).MemberAssignment) != "of "+j.id {
				t.Fatal("assignment")
			}
			want := time.Minute
			if version == 0 { // version 0 has one timeout for both
				want = 10 * time.Second
			}
			if got := w.record().Members[0]; got.RebalanceTimeoutMillis != int32(want.Milliseconds()) || got.SessionTimeoutMillis != 10_000 {
				t.Fatalf("%+v", got)
			}
		})
	}
}

func TestJoinErrors(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		for _, c := range []struct {
			want *kerr.Error
			set  func(*joiner)
		}{
			{kerr.InvalidGroupID, func(j *joiner) { j.req.Group = "" }},
			{kerr.InvalidSessionTimeout, func(j *joiner) { j.req.SessionTimeoutMillis = 5_999 }},
			{kerr.InvalidSessionTimeout, func(j *joiner) { j.req.SessionTimeoutMillis = 1_800_001 }},
			{kerr.UnknownMemberID, func(j *joiner) { j.id = "nobody" }},
			{kerr.InconsistentGroupProtocol, func(j *joiner) { j.req.ProtocolType = "" }},
			{kerr.InconsistentGroupProtocol, func(j *joiner) { j.req.Protocols = nil }},
		} {
			j := w.joiner(9)
			c.set(j)
			w.code(j.send().ErrorCode, c.want)
		}
		w.is("Dead", 0) // no group was created
		w.pair()
		other := w.joiner(9)
		other.req.ProtocolType = "connect"
		w.code(other.send().ErrorCode, kerr.InconsistentGroupProtocol)
		w.code(w.joiner(9, "other").send().ErrorCode, kerr.InconsistentGroupProtocol)
		other = w.joiner(9)
		other.id = "nobody"
		w.code(other.send().ErrorCode, kerr.UnknownMemberID)
		w.is("Stable", 2)
	})
	onStage(t, map[string]string{"group.max.size": "2"}, func(w *stage) {
		w.pair()
		w.code(w.joiner(9).send().ErrorCode, kerr.GroupMaxSizeReached)
		w.is("Stable", 2)
	})
}

func TestInitialDelayWaitsForMore(t *testing.T) {
	onStage(t, map[string]string{"group.initial.rebalance.delay.ms": "3000"}, func(w *stage) {
		start := time.Now()
		took := func(j *joiner) <-chan time.Duration {
			return later(func() time.Duration {
				if code := j.join().ErrorCode; code != 0 {
					t.Error(kerr.ErrorForCode(code))
				}
				return time.Since(start)
			})
		}
		a := took(w.joiner(9))
		time.Sleep(2 * time.Second)
		b := took(w.joiner(9))
		time.Sleep(2 * time.Second) // the second wait began at 3 s
		c := took(w.joiner(9))
		for _, d := range []time.Duration{<-a, <-b, <-c} {
			if d != 9*time.Second {
				t.Errorf("a member waited %v", d)
			}
		}
		w.is("CompletingRebalance", 3)
	})
	// The delay does not exceed the rebalance timeout.
	onStage(t, map[string]string{"group.initial.rebalance.delay.ms": "3000"}, func(w *stage) {
		start := time.Now()
		first := w.joiner(9)
		first.req.RebalanceTimeoutMillis = 7_000
		done := later(first.join)
		for range 10 {
			time.Sleep(time.Second)
			j := w.joiner(9)
			j.req.RebalanceTimeoutMillis = 7_000
			later(j.join)
		}
		<-done
		if d := time.Since(start); d != 10*time.Second {
			t.Fatal(d)
		}
	})
}

func TestRebalanceOfTwo(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		if !a.leader || b.leader || a.gen != 2 || b.gen != 2 {
			t.Fatalf("%+v %+v", a, b)
		}
		c := w.record()
		if c.Generation != 2 || c.Protocol != "range" || c.Leader != a.id || len(c.Members) != 2 || string(c.Members[1].Assignment) != "of "+b.id ||
			c.Members[0].ClientID != "c" || c.Members[0].ClientHost != "/h" || c.StateTime <= 0 {
			t.Fatalf("%+v", c)
		}
		// A member that syncs again receives the same assignment.
		if s := b.sync(); s.ErrorCode != 0 || string(s.MemberAssignment) != "of "+b.id || *s.Protocol != "range" || *s.ProtocolType != "consumer" {
			t.Fatalf("%+v", s)
		}
		// A follower that rejoins with unchanged metadata causes no rebalance, but the leader does.
		if r := b.send(); r.ErrorCode != 0 || r.Generation != 2 || len(r.Members) != 0 {
			t.Fatalf("%+v", r)
		}
		w.is("Stable", 2)
		again := later(a.send)
		if !waits(again) {
			t.Fatal("the leader does not wait for the others")
		}
		w.is("PreparingRebalance", 2)
		w.code(b.beat(), kerr.RebalanceInProgress)
		w.code(b.sync().ErrorCode, kerr.RebalanceInProgress)
		b.send()
		r := <-again
		if len(r.Members) != 2 || r.Generation != 3 || *r.Protocol != "range" || *r.ProtocolType != "consumer" {
			t.Fatalf("%+v", r)
		}
		// During CompletingRebalance, a repeated join receives the same response.
		if r2 := a.send(); r2.Generation != 3 || len(r2.Members) != 2 {
			t.Fatalf("%+v", r2)
		}
		waiting := later(func() *kmsg.SyncGroupResponse { return b.sync() })
		if !waits(waiting) {
			t.Fatal("a follower does not wait for the leader")
		}
		w.code(b.beat(), nil)
		a.sync(r.Members...)
		if s := <-waiting; string(s.MemberAssignment) != "of "+b.id {
			t.Fatalf("%+v", s)
		}
		// Changed metadata triggers a rebalance.
		b.req.Protocols[0].Metadata = append(slices.Clone(b.req.Protocols[0].Metadata), 1)
		if !waits(later(b.send)) {
			t.Fatal("no rebalance")
		}
		w.is("PreparingRebalance", 2)
	})
}

func TestSyncAndHeartbeatErrors(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		j := w.joiner(9)
		w.code(j.sync().ErrorCode, kerr.UnknownMemberID)
		w.code(j.beat(), kerr.UnknownMemberID)
		w.code(j.leave(), kerr.UnknownMemberID)
		a, b := w.pair()
		for _, c := range []struct {
			want *kerr.Error
			j    joiner
		}{
			{kerr.IllegalGeneration, joiner{w: w, id: b.id, gen: 1}},
			{kerr.IllegalGeneration, joiner{w: w, id: b.id, gen: 3}},
			{kerr.UnknownMemberID, joiner{w: w, id: "x", gen: 2}},
			{kerr.UnknownMemberID, joiner{w: w, id: b.id, gen: 2, instance: new("x")}},
		} {
			w.code(c.j.beat(), c.want)
			w.code(c.j.sync().ErrorCode, c.want)
		}
		req := kmsg.NewPtrSyncGroupRequest()
		req.Version, req.Group, req.Generation, req.MemberID = 5, "g", 2, a.id
		req.Protocol = new("other")
		w.code(w.c.SyncGroup(w.t.Context(), req).ErrorCode, kerr.InconsistentGroupProtocol)
		req.Protocol, req.ProtocolType = nil, new("connect")
		w.code(w.c.SyncGroup(w.t.Context(), req).ErrorCode, kerr.InconsistentGroupProtocol)
		req.Group = ""
		w.code(w.c.SyncGroup(w.t.Context(), req).ErrorCode, kerr.InvalidGroupID)
		w.code(w.c.Heartbeat(w.t.Context(), kmsg.NewPtrHeartbeatRequest()).ErrorCode, kerr.InvalidGroupID)
		w.code(w.c.LeaveGroup(w.t.Context(), kmsg.NewPtrLeaveGroupRequest()).ErrorCode, kerr.InvalidGroupID)
		w.is("Stable", 2)
	})
}

func TestSessionTimeout(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		if d, code := a.live(time.Minute); d < 10*time.Second || d > 11*time.Second || code != kerr.RebalanceInProgress.Code {
			t.Fatalf("after %v: %v", d, kerr.ErrorForCode(code))
		}
		w.rebalance(a)
		w.code(b.beat(), kerr.UnknownMemberID)
		// When the last member expires, the group is empty and has a new generation.
		time.Sleep(11 * time.Second)
		w.is("Empty", 0)
		if c := w.record(); c.Generation != 4 || len(c.Members) != 0 || c.Protocol != "" || c.Leader != "" || c.ProtocolType != "consumer" {
			t.Fatalf("%+v", c)
		}
		w.code(a.beat(), kerr.UnknownMemberID)
	})
}

// A member that waits for a rebalance need not send heartbeats.
func TestNoSessionWhileWaiting(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		waiting := later(a.send)
		if d, code := b.live(50 * time.Second); code != kerr.RebalanceInProgress.Code || d != time.Second {
			t.Fatal(d, code)
		}
		for range 40 { // alive, but slow to rejoin
			time.Sleep(time.Second)
			b.beat()
		}
		if !waits(waiting) {
			t.Fatal("the one who waits was dropped")
		}
		b.send()
		r := <-waiting
		w.code(r.ErrorCode, nil)
		// The leader is slow too, while the follower waits for its assignment.
		w.code(a.beat(), nil)
		sync := later(func() *kmsg.SyncGroupResponse { return b.sync() })
		if _, code := a.live(30 * time.Second); code != 0 {
			t.Fatal(code)
		}
		a.sync(r.Members...)
		w.code((<-sync).ErrorCode, nil)
		w.code(b.beat(), nil)
	})
}

func TestRebalanceTimeout(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		start := time.Now()
		waiting := later(a.send)
		for time.Since(start) < 59*time.Second {
			time.Sleep(time.Second)
			w.code(b.beat(), kerr.RebalanceInProgress) // alive, but does not rejoin
		}
		if !waits(waiting) {
			t.Fatal("too early")
		}
		if r := <-waiting; time.Since(start) != time.Minute || len(r.Members) != 1 {
			t.Fatalf("after %v: %+v", time.Since(start), r)
		}
		w.code(b.beat(), kerr.UnknownMemberID)
	})
}

func TestSyncTimeout(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		joined := later(a.send)
		synctest.Wait()
		b.send()
		r := <-joined
		start := time.Now()
		waiting := later(func() *kmsg.SyncGroupResponse { return a.sync(r.Members...) })
		w.code((<-waiting).ErrorCode, nil)
		// The group is stable, but b has not requested its assignment.
		for time.Since(start) < 59*time.Second {
			time.Sleep(time.Second)
			w.code(b.beat(), nil)
			w.code(a.beat(), nil)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		w.is("PreparingRebalance", 1)
		w.code(b.beat(), kerr.UnknownMemberID)
		w.code(a.beat(), kerr.RebalanceInProgress)
	})
}

func TestPendingMemberIsForgotten(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		c := w.joiner(9)
		w.code(c.send().ErrorCode, kerr.MemberIDRequired)
		w.is("Stable", 2)
		// A rebalance waits for it.
		waiting := later(a.send)
		synctest.Wait()
		b2 := later(b.send)
		if !waits(waiting) || !waits(b2) {
			t.Fatal("who was asked to come again is not waited for")
		}
		start := time.Now()
		w.code((<-waiting).ErrorCode, nil)
		<-b2
		if d := time.Since(start); d != 10*time.Second {
			t.Fatal(d)
		}
		w.code(c.send().ErrorCode, kerr.UnknownMemberID)
	})
}

func TestLeave(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		w.code(b.leave(), nil)
		w.code(b.leave(), kerr.UnknownMemberID)
		w.code(a.beat(), kerr.RebalanceInProgress)
		w.rebalance(a)
		// A waiting member receives a response when it is removed.
		c := w.joiner(9)
		waiting := later(c.join)
		synctest.Wait()
		w.code(c.leave(), nil)
		w.code((<-waiting).ErrorCode, kerr.UnknownMemberID)
		w.rebalance(a)
		// Up to version 2, the top-level error is the member's.
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Version, req.Group, req.MemberID = 2, "g", "nobody"
		w.code(w.c.LeaveGroup(w.t.Context(), req).ErrorCode, kerr.UnknownMemberID)
		req.MemberID = a.id
		w.code(w.c.LeaveGroup(w.t.Context(), req).ErrorCode, nil)
		w.is("Empty", 0)
		// A pending member can also leave.
		d := w.joiner(9)
		d.send()
		w.code(d.leave(), nil)
		w.code(d.send().ErrorCode, kerr.UnknownMemberID)
	})
}

func TestStaticMemberComesBack(t *testing.T) {
	for _, version := range []int16{5, 9} {
		onStage(t, nil, func(w *stage) {
			a, b := w.pairOf(w.joiner(version).static("a"), w.joiner(version).static("b"))
			oldA, oldB := *a, *b
			// A follower returns without its member id. The generation continues, and the log has the new id with the
			// assignment.
			b.id = ""
			r := b.send()
			if r.ErrorCode != 0 || r.Generation != 2 || r.LeaderID != a.id || r.SkipAssignment || len(r.Members) != 0 || r.MemberID == oldB.id {
				t.Fatalf("%+v", r)
			}
			w.is("Stable", 2)
			if c := w.record(); c.Members[1].ID != b.id || string(c.Members[1].Assignment) != "of "+oldB.id || *c.Members[1].InstanceID != "b" {
				t.Fatalf("%+v", c)
			}
			if s := b.sync(); string(s.MemberAssignment) != "of "+oldB.id {
				t.Fatalf("%+v", s)
			}
			w.code(oldB.beat(), kerr.FencedInstanceID)
			w.code(oldB.sync().ErrorCode, kerr.FencedInstanceID)
			w.code(oldB.send().ErrorCode, kerr.FencedInstanceID)
			w.code(oldB.leave(), kerr.FencedInstanceID)
			w.code(b.beat(), nil)
			// When the leader returns, version 9 and later tell it to skip the assignment. Older versions name another
			// leader.
			a.id = ""
			r = a.send()
			if version >= 9 && (r.LeaderID != a.id || !r.SkipAssignment || len(r.Members) != 2) ||
				version < 9 && (r.LeaderID != oldA.id || r.SkipAssignment || len(r.Members) != 0) {
				t.Fatalf("%+v", r)
			}
			w.is("Stable", 2)
			if c := w.record(); c.Leader != a.id {
				t.Fatalf("%+v", c)
			}
		})
	}
}

func TestStaticMemberInARebalance(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pairOf(w.joiner(9).static("a"), w.joiner(9).static("b"))
		// A new protocol requires a rebalance.
		a.req.Protocols = append(a.req.Protocols, kmsg.JoinGroupRequestProtocol{Name: "sticky", Metadata: []byte{}})
		b.req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "sticky"}, {Name: "range"}}
		b.id = ""
		if !waits(later(func() *kmsg.JoinGroupResponse { c := *b; return c.send() })) {
			// The selected protocol stays the same, because a supports only range.
			w.is("Stable", 2)
		}
	})
	onStage(t, nil, func(w *stage) {
		a, b := w.pairOf(w.joiner(9).static("a"), w.joiner(9).static("b"))
		// While it waits to join, a second client with the same instance fences it.
		_ = a
		waiting := later(a.send)
		synctest.Wait()
		twin := w.joiner(9).static("a")
		waiting2 := later(twin.send)
		w.code((<-waiting).ErrorCode, kerr.FencedInstanceID)
		synctest.Wait()
		b.send()
		r := <-waiting2
		w.code(r.ErrorCode, nil)
		// During CompletingRebalance the leader may be assigning to the old id, so all members rejoin.
		sync := later(func() *kmsg.SyncGroupResponse { return b.sync() })
		synctest.Wait()
		twin2 := w.joiner(9).static("a")
		waiting3 := later(twin2.send)
		w.code((<-sync).ErrorCode, kerr.RebalanceInProgress)
		w.code(twin.beat(), kerr.FencedInstanceID)
		synctest.Wait()
		w.is("PreparingRebalance", 2)
		b.send()
		w.code((<-waiting3).ErrorCode, nil)
	})
}

// A static member that does not rejoin keeps its place until its session expires.
func TestStaticMemberIsKept(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		ja, jb := w.joiner(9).static("a"), w.joiner(9).static("b")
		ja.req.SessionTimeoutMillis, jb.req.SessionTimeoutMillis = 300_000, 300_000
		a, _ := w.pairOf(ja, jb)
		start := time.Now()
		r := a.send()
		if d := time.Since(start); d != time.Minute || len(r.Members) != 2 {
			t.Fatalf("after %v: %+v", d, r.Members)
		}
		a.sync(r.Members...)
		// It is removed if it does not sync either.
		for range 61 {
			time.Sleep(time.Second)
			a.beat()
		}
		w.is("PreparingRebalance", 1)
	})
	// Any client can remove it by its instance id.
	onStage(t, nil, func(w *stage) {
		w.pairOf(w.joiner(9).static("a"), w.joiner(9).static("b"))
		req := kmsg.NewPtrLeaveGroupRequest()
		req.Version, req.Group = 5, "g"
		req.Members = []kmsg.LeaveGroupRequestMember{{InstanceID: new("b"), Reason: new("test")}, {InstanceID: new("x")}, {InstanceID: new("a"), MemberID: "old"}, {}}
		resp := w.c.LeaveGroup(w.t.Context(), req)
		w.code(resp.ErrorCode, nil)
		for i, want := range []*kerr.Error{nil, kerr.UnknownMemberID, kerr.FencedInstanceID, kerr.UnknownMemberID} {
			w.code(resp.Members[i].ErrorCode, want)
		}
		w.is("PreparingRebalance", 1)
	})
}

// A static member may return with a rebalance timeout of 0. The group must not wait for it in a busy loop, which would
// never end under a fake clock.
func TestStaticMemberWithoutPatience(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a := w.joiner(9).static("a")
		a.req.SessionTimeoutMillis = 300_000
		if code, _ := a.enter(); code != 0 {
			t.Fatal(code)
		}
		a.id, a.req.RebalanceTimeoutMillis = "", 0
		w.code(a.send().ErrorCode, nil)
		b := w.joiner(9)
		b.req.RebalanceTimeoutMillis = 10_000
		w.code(b.send().ErrorCode, kerr.MemberIDRequired)
		joining := later(b.send)
		synctest.Wait()
		b.leave()
		<-joining
		time.Sleep(time.Minute)
		w.is("PreparingRebalance", 1)
	})
}

// A client that receives a member id and never returns counts against the group's size, in every state, until its
// session would expire.
func TestPendingMembersAreBounded(t *testing.T) {
	onStage(t, map[string]string{"group.max.size": "3"}, func(w *stage) {
		w.pair()
		for i, want := range []*kerr.Error{kerr.MemberIDRequired, kerr.MemberIDRequired, kerr.MemberIDRequired, kerr.GroupMaxSizeReached} {
			if got := w.joiner(9).send().ErrorCode; got != want.Code {
				t.Fatalf("%d: error %d, want %v", i, got, want)
			}
		}
		time.Sleep(11 * time.Second)
		w.code(w.joiner(9).send().ErrorCode, kerr.MemberIDRequired)
	})
}

// After a failover, members continue in the same generation without a rebalance, each with a full session timeout.
func TestFailoverKeepsTheGroup(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		time.Sleep(9 * time.Second)
		w.end()
		w.code(a.beat(), kerr.NotCoordinator)
		w.begin()
		time.Sleep(9 * time.Second)
		w.code(a.beat(), nil)
		w.code(b.beat(), nil)
		if s := b.sync(); string(s.MemberAssignment) != "of "+b.id {
			t.Fatalf("%+v", s)
		}
		w.is("Stable", 2)
		if _, code := a.live(9 * time.Second); code != 0 {
			t.Fatal(code)
		}
		time.Sleep(1100 * time.Millisecond) // b has expired
		w.code(a.beat(), kerr.RebalanceInProgress)
		w.rebalance(a)
		if a.gen != 3 {
			t.Fatal(a.gen)
		}
	})
}

// Waiting members are notified when the leadership ends, and a generation without an assignment is discarded.
func TestFailoverInARebalance(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		waiting := later(a.send)
		synctest.Wait()
		w.end()
		w.code((<-waiting).ErrorCode, kerr.NotCoordinator)
		w.begin()
		w.is("Stable", 2)
		again := later(a.send)
		synctest.Wait()
		b.send()
		r := <-again
		sync := later(func() *kmsg.SyncGroupResponse { return b.sync() })
		synctest.Wait()
		w.end()
		w.code((<-sync).ErrorCode, kerr.NotCoordinator)
		w.begin()
		// Generation 3 was discarded.
		w.code(a.sync(r.Members...).ErrorCode, kerr.IllegalGeneration)
		w.code(a.beat(), kerr.IllegalGeneration)
		w.rebalance(a, b)
		if a.gen != 3 || w.record().Generation != 3 {
			t.Fatal(a.gen)
		}
	})
}

func TestAssignmentsThatCannotBeLogged(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		joined := later(a.send)
		synctest.Wait()
		b.send()
		r := <-joined
		sync := later(func() *kmsg.SyncGroupResponse { return b.sync() })
		synctest.Wait()
		w.log.failNext(kerr.CoordinatorNotAvailable)
		w.code(a.sync(r.Members...).ErrorCode, kerr.CoordinatorNotAvailable)
		w.code((<-sync).ErrorCode, kerr.CoordinatorNotAvailable)
		w.is("PreparingRebalance", 2)
		if c := w.record(); c.Generation != 2 {
			t.Fatalf("%+v", c)
		}
		w.rebalance(a, b)
		if a.gen != 4 {
			t.Fatal(a.gen)
		}
		// The same for a static member's new id.
		c := w.joiner(9).static("c")
		w.rebalance(a, b, c)
		old := *c
		c.id = ""
		w.log.failNext(kerr.CoordinatorNotAvailable)
		w.code(c.send().ErrorCode, kerr.CoordinatorNotAvailable)
		w.code(old.beat(), nil)
		w.is("Stable", 3)
		// The same for a new group.
		w.log.failNext(kerr.CoordinatorNotAvailable)
		n := w.joiner(9)
		n.req.Group = "new"
		w.code(n.send().ErrorCode, kerr.CoordinatorNotAvailable)
		w.code(n.send().ErrorCode, kerr.MemberIDRequired)
	})
}

// A client disconnects while its JoinGroup waits. A new member is removed, but an existing one has until its session
// expires to return.
func TestAbandonedJoin(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		ctx, cancel := context.WithCancel(w.t.Context())
		c := w.joiner(3)
		gone := later(func() *kmsg.JoinGroupResponse { return w.c.JoinGroup(ctx, Client{ID: "c"}, &c.req) })
		synctest.Wait()
		w.is("PreparingRebalance", 3)
		cancel()
		<-gone
		synctest.Wait()
		w.is("PreparingRebalance", 2)
		w.rebalance(a, b)

		ctx, cancel = context.WithCancel(w.t.Context())
		req := b.req
		req.MemberID = b.id
		req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte{0, 0, 0, 0, 0, 0}}}
		gone = later(func() *kmsg.JoinGroupResponse { return w.c.JoinGroup(ctx, Client{ID: "c"}, &req) })
		synctest.Wait()
		cancel()
		<-gone
		synctest.Wait()
		start := time.Now()
		r := a.send() // waits for b, until its session ends
		if d := time.Since(start); d != 10*time.Second || len(r.Members) != 1 {
			t.Fatalf("after %v: %+v", d, r)
		}
	})
}

// If a member joins again while its first JoinGroup waits, the second request receives the generation.
func TestJoinTwice(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		first := later(a.send)
		synctest.Wait()
		second := later(a.send)
		w.code((<-first).ErrorCode, kerr.RebalanceInProgress)
		b.send()
		r := <-second
		w.code(r.ErrorCode, nil)
		s1 := later(func() *kmsg.SyncGroupResponse { return b.sync() })
		synctest.Wait()
		s2 := later(func() *kmsg.SyncGroupResponse { return b.sync() })
		w.code((<-s1).ErrorCode, kerr.RebalanceInProgress)
		a.sync(r.Members...)
		w.code((<-s2).ErrorCode, nil)
	})
}

func TestProtocolIsChosenByMost(t *testing.T) {
	onStage(t, map[string]string{"group.initial.rebalance.delay.ms": "1000"}, func(w *stage) {
		var all []<-chan *kmsg.JoinGroupResponse
		for _, j := range []*joiner{w.joiner(9, "x", "range", "y"), w.joiner(9, "range", "x"), w.joiner(9, "range", "x", "z")} {
			all = append(all, later(j.join))
		}
		for _, c := range all {
			if r := <-c; r.ErrorCode != 0 || *r.Protocol != "range" {
				t.Errorf("%+v", r)
			}
		}
		w.is("CompletingRebalance", 3)
		w.code(w.joiner(9, "y").send().ErrorCode, kerr.InconsistentGroupProtocol)
	})
}

func TestGroupLargerThanItsLimit(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		w.end()
		w.c.config = stageConfig(t, "group.max.size", "1")
		w.begin()
		synctest.Wait()
		w.code(a.beat(), kerr.RebalanceInProgress)
		waiting := later(b.send)
		synctest.Wait()
		w.code(a.send().ErrorCode, kerr.GroupMaxSizeReached)
		if r := <-waiting; r.ErrorCode != 0 || r.LeaderID != b.id {
			t.Fatalf("%+v", r)
		}
	})
}

// A client that gives up while its JoinGroup is queued or being processed leaves no member behind for the others to
// wait for.
func TestJoinOfOneWhoHasGone(t *testing.T) {
	impatient := func(w *stage) {
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
		defer cancel()
		req := w.joiner(3).req
		w.c.JoinGroup(ctx, Client{ID: "c", Host: "/h"}, &req)
	}
	onStage(t, nil, func(w *stage) {
		w.create("t", 1)
		a, _ := w.pair()
		w.log.slow(4 * time.Second)
		commit := later(func() int16 { return w.commit(1, a.by) })
		synctest.Wait()
		impatient(w)
		w.code(<-commit, nil)
		w.is("Stable", 2)
	})
	onStage(t, nil, func(w *stage) {
		w.log.slow(4 * time.Second)
		impatient(w) // the group is being created
		time.Sleep(4 * time.Second)
		w.is("Empty", 0)
	})
}

// The Java consumer fails if SyncGroup reports that the coordinator is loading. It rejoins after REBALANCE_IN_PROGRESS.
func TestSyncErrorsAreKnownToClients(t *testing.T) {
	if got := syncError(coordinator.ErrLoading).ErrorCode; got != kerr.RebalanceInProgress.Code {
		t.Errorf("code %d", got)
	}
}

// An append that takes longer than a session blocks the group. Members whose heartbeats are queued meanwhile must stay,
// although their session timers are ahead in the queue.
func TestHeartbeatsAreHeardAfterASlowAppend(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		c := w.joiner(9).static("c")
		w.rebalance(a, b, c)
		w.log.slow(15 * time.Second) // a session is 10 s
		c.id = ""
		back := later(c.send) // its new id is logged
		var beats []<-chan int16
		for range 4 {
			time.Sleep(3 * time.Second)
			beats = append(beats, later(a.beat), later(b.beat))
		}
		w.code((<-back).ErrorCode, nil)
		w.log.slow(0)
		for _, beat := range beats {
			w.code(<-beat, nil)
		}
		time.Sleep(time.Second)
		w.is("Stable", 3)
	})
}

// ListGroups waits for pending decisions, but no longer than listLimit.
func TestListGroupsEndsWhileTheLogHangs(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		a, b := w.pair()
		c := w.joiner(9).static("c")
		w.rebalance(a, b, c)
		w.log.slow(time.Hour)
		c.id = ""
		back := later(c.send)
		synctest.Wait()
		start := time.Now()
		resp := w.c.ListGroups(w.t.Context(), kmsg.NewPtrListGroupsRequest())
		if d := time.Since(start); d > listLimit || resp.ErrorCode == 0 {
			t.Errorf("after %v: %d groups, code %d", d, len(resp.Groups), resp.ErrorCode)
		}
		<-back
	})
}
