package partition

import (
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// exhaust opens as many rounds as a new Scheduler allows.
func exhaust(s *Scheduler) (last *slot) {
	for range minRounds {
		last = s.begin("", "other", nil)
	}
	return last
}

func openRounds(s *Scheduler) int {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open.Len()
}

// runRound waits for a turn, and then does the work of a round. It returns how long it waited.
func runRound(s *Scheduler, topic string, work func()) time.Duration {
	asked, turn := time.Now(), make(chan *slot)
	x := s.begin("", topic, func(x *slot) { turn <- x })
	if x == nil {
		x = <-turn
	}
	began := time.Now()
	work()
	s.commit(x)
	return began.Sub(asked)
}

// keepBusy runs the rounds of 1,200 partitions, one after another in each, until the test ends.
func keepBusy(t *testing.T, s *Scheduler, work func()) {
	var all sync.WaitGroup
	for range 1200 {
		all.Go(func() {
			for t.Context().Err() == nil {
				runRound(s, "wide", work)
			}
		})
	}
	t.Cleanup(all.Wait)
}

func TestSchedulerLimitsRoundsThatCompeteForTheCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Scheduler
		cpu := make(chan struct{}, 1)
		work := func() {
			cpu <- struct{}{}
			time.Sleep(time.Millisecond)
			<-cpu
		}
		keepBusy(t, &s, work)
		for range 6 { // the limit must stay low when the rounds before the overload are forgotten
			time.Sleep(fastestFor)
			if n := openRounds(&s); n > 2*int(slowRound/time.Millisecond) {
				t.Fatalf("%d rounds are open", n)
			}
		}
		if waited := runRound(&s, "narrow", work); waited > slowRound {
			t.Errorf("another topic waited for %v", waited)
		}
	})
}

func TestSchedulerDoesNotLimitRoundsOnASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Scheduler
		keepBusy(t, &s, func() { time.Sleep(80 * time.Millisecond) })
		time.Sleep(time.Second)
		if n := openRounds(&s); n != 1200 {
			t.Errorf("only %d rounds are open", n)
		}
	})
}

func TestRoundsThatNeverEndDoNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Scheduler
		var begun atomic.Int32
		exhaust(&s)
		for range 10_000 {
			s.begin("", "wide", func(*slot) { begun.Add(1) })
		}
		if waited := runRound(&s, "wide", func() {}); waited > time.Second {
			t.Errorf("waited for %v behind %d rounds", waited, begun.Load())
		}
	})
}

func TestSlowFollowerDoesNotDelayOtherPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Scheduler
		var n atomic.Int64
		keepBusy(t, &s, func() { time.Sleep(time.Second + time.Duration(n.Add(37)%1000)*time.Millisecond) })
		for round := range 1000 {
			waited := runRound(&s, "wide", func() { time.Sleep(time.Millisecond) })
			if round > 10 && waited > 2*minStall {
				t.Fatalf("round %d waited for %v", round, waited)
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}

func TestWaitingProposalsKeepTheirOrderAndShareARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		l := c.leader()
		other := exhaust(&l.scheduler)
		var all []*Pending
		for _, seq := range []int32{0, 1, 2, 2, 3} { // one is a duplicate
			all = append(all, l.p.Append(batch(1, 7, 0, seq, "x"), -1, time.Minute))
		}
		l.p.sendFence() // must not take the waiting proposals for dropped ones
		if synctest.Wait(); l.p.log.NextOffset() != 0 || l.scheduler.waiting.len != 1 {
			t.Fatal("the proposals do not wait for one round")
		}
		l.scheduler.cancel(other)
		for i, want := range []int64{0, 1, 2, 2, 3} {
			if r := all[i].Result(); r.Err != nil || r.BaseOffset != want {
				t.Errorf("batch %d: %+v", i, r)
			}
		}
		if n := openRounds(&l.scheduler); n != minRounds-1 {
			t.Errorf("%d rounds are open", n)
		}
		c.stopAll()
	})
}

func TestLargeProposalDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		l := c.leader()
		exhaust(&l.scheduler)
		l.p.Append(batch(1, -1, 0, 0, "small"), -1, time.Minute)
		l.p.Append(batch(1, -1, 0, 0, string(make([]byte, fullRound))), -1, time.Minute)
		if synctest.Wait(); l.p.HighWatermark() != 2 {
			t.Error("the proposals wait")
		}
		c.stopAll()
	})
}

func TestFailedProposalsEndTheirRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.startAll()
		l := c.leader()
		c.isolate(l, true)
		var all []*Pending
		for range minRounds + 1 {
			all = append(all, l.p.Append(batch(1, -1, 0, 0, "x"), 1, time.Minute))
		}
		if n := openRounds(&l.scheduler); n != maxSlots {
			t.Errorf("a partition without a majority has %d slots", n)
		}
		c.stopAll()
		for _, w := range all {
			if err := w.Result().Err; !errors.Is(err, ErrNotLeader) {
				t.Error(err)
			}
		}
		if n := openRounds(&l.scheduler); n != 0 {
			t.Errorf("%d rounds are open", n)
		}
	})
}

func TestTeamsTakeTurnsBeforeTheirTopics(t *testing.T) {
	var q turnQueue
	served := ""
	for i := range 1000 {
		q.push("flood", strconv.Itoa(i), func(*slot) { served += "f" })
	}
	for range 2 {
		q.push("bystander", "orders", func(*slot) { served += "b" })
	}

	for range 6 {
		q.pop()(nil)
	}
	if want := "fbfbff"; served != want {
		t.Errorf("beside a team with 1,000 waiting topics, the turns were %s, want %s", served, want)
	}
}
