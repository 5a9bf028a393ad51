package transport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A replica that opens late is soon contacted by its leader. One that never opens is retried less and less often.
func TestLateReplica(t *testing.T) { synctest.Test(t, testLateReplica) }

func testLateReplica(t *testing.T) {
	muxes, servers, l, _ := twoOfThree(t)
	time.Sleep(23 * time.Second) // Raft itself would try at 20 s and 31 s
	testkit.Must(t, l.raft.Apply([]byte("x"), 0).Error())
	start := time.Now()
	late := join(t, muxes[2], 3, &modelLog{}, servers, nil)
	testkit.Until(t, "the late replica is equal", func() bool { return sameData([]*member{l, late}) })
	if took := time.Since(start); took > 4*time.Second {
		t.Errorf("it was left alone for %v", took)
	}
	late.stop()
	time.Sleep(time.Minute)
	before := muxes[2].counts.received[classControl].Load()
	time.Sleep(10 * time.Minute)
	if got := muxes[2].counts.received[classControl].Load() - before; got > 40<<10 { // 24,000 are pings and Raft's own heartbeats
		t.Errorf("a replica that is gone got %d bytes in ten minutes", got)
	}
}

// twoOfThree is a group whose third replica is not open yet.
func twoOfThree(t *testing.T) (muxes []*Mux, servers []raft.Server, leads, follows *member) {
	n := newPipes(t)
	for i := range int32(3) {
		muxes = append(muxes, n.mux(i+1, nil))
		a := Address(i+1, uint64(i+1))
		servers = append(servers, raft.Server{ID: raft.ServerID(a), Address: a})
	}
	ms := []*member{join(t, muxes[0], 1, &modelLog{}, servers, nil), join(t, muxes[1], 2, &modelLog{}, servers, nil)}
	testkit.Must(t, muxes[0].TimeoutNow(1))
	if leads = leader(t, ms); leads == ms[0] {
		return muxes, servers, leads, ms[1]
	}
	return muxes, servers, leads, ms[0]
}

// A replica that opens after its leader has lost the majority gets no heartbeat from it. Otherwise it would wait for
// that leader instead of starting an election.
func TestLateReplicaOfADeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		muxes, servers, l, other := twoOfThree(t)
		time.Sleep(23 * time.Second)
		other.stop()
		testkit.Until(t, "the leader steps down", func() bool { return l.raft.State() != raft.Leader })
		late := join(t, muxes[2], 3, &modelLog{}, servers, nil)
		for range 500 { // before any election
			if a, _ := late.raft.LeaderWithID(); a != "" {
				t.Fatalf("it follows %s, which is %s", a, l.raft.State())
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// A leadership check is answered immediately, even if the last heartbeat was so long ago that this one could be a
// regular one.
func TestVerificationDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, l, _ := twoOfThree(t)
		l.log.verifying.Store(true)
		for i := range 200 {
			time.Sleep(time.Second + time.Duration(i)*7*time.Millisecond)
			start := time.Now()
			testkit.Must(t, l.raft.VerifyLeader().Error())
			if took := time.Since(start); took > 10*time.Millisecond {
				t.Fatalf("verification %d took %v", i, took)
			}
		}
	})
}

// A new leader's first AppendEntries may be empty. Raft sends no entries until it has the response, so the request must
// not wait for the batching interval.
func TestEmptyAppendOutsideAPipelineDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, l, follower := twoOfThree(t)
		testkit.Must(t, l.raft.Barrier(0).Error())
		term, last := l.raft.CurrentTerm(), l.raft.LastIndex()
		for i := range 20 {
			var resp raft.AppendEntriesResponse
			start := time.Now()
			testkit.Must(t, l.e.AppendEntries("", follower.e.LocalAddr(), appendReq(last, term), &resp))
			if took := time.Since(start); took > 0 || !resp.Success {
				t.Fatalf("request %d took %v of simulated time: %+v", i, took, resp)
			}
		}
	})
}
