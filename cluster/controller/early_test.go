package controller

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// startPipelined starts three brokers whose leader has a pipeline to each follower. From then on, the function store
// is called before each write to a log.
func startPipelined(t *testing.T, store func(leads bool)) (leader *testBroker, followers []*testBroker) {
	var leaderNode atomic.Int32
	bs := startThreeTimed(t, Timing{Heartbeat: 2 * time.Second}, func(o *Options) {
		o.OnStore = func() {
			if node := leaderNode.Load(); node != 0 {
				store(o.Node == node)
			}
		}
	})
	for _, b := range bs {
		b.register()
	}
	time.Sleep(time.Second)

	leader = leaderOf(t, bs)
	leaderNode.Store(leader.self.Node)
	return leader, others(bs, leader)
}

func TestLeaderAndFollowersStoreACommandAtTheSameTime(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const storeTime = 40 * time.Millisecond
		leader, followers := startPipelined(t, func(bool) { time.Sleep(storeTime) })

		began := time.Now()
		leader.propose(topic("t", 1))
		for _, b := range followers {
			testkit.Must(t, b.WaitVersion(testContext(t), leader.Image().Version))
		}
		if took := time.Since(began); took > storeTime*5/4 {
			t.Errorf("all brokers have applied a command after %v, want about one write of %v", took, storeTime)
		}
	})
}

func TestRule26CommandWaitsForTheLeadersOwnDisk(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		synced := make(chan struct{})
		release := sync.OnceFunc(func() { close(synced) })
		defer release()
		leader, followers := startPipelined(t, func(leads bool) {
			if leads {
				<-synced
			}
		})

		before := leader.Raft().LastIndex
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := leader.Propose(ctx, topic("t", 1)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a command that the leader has not stored returned %v, want a timeout", err)
		}
		for _, b := range followers {
			if last := b.Raft().LastIndex; last != before+1 || b.Image().Topic("t") != nil {
				t.Errorf("broker %d has the entries up to %d and the topics %v, want entry %d stored but not applied",
					b.self.Node, last, b.Image().TopicNames(), before+1)
			}
		}

		release()
		for _, b := range followers {
			testkit.Must(t, b.WaitVersion(testContext(t), before+1))
		}
	})
}

// Followers that are always writing learn of a commit together with further entries.
func TestBusyFollowerAppliesACommitBeforeItStoresMore(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		const storeTime, commands = 40 * time.Millisecond, 400
		leader, followers := startPipelined(t, func(leads bool) {
			if !leads {
				time.Sleep(storeTime)
			}
		})

		var proposals sync.WaitGroup
		var lag atomic.Int64
		for i := range commands {
			proposals.Go(func() {
				_, err := leader.Propose(testContext(t), topic(fmt.Sprint("t", i), 1))
				committed, version := time.Now(), leader.Image().Version
				if err := errors.Join(err, followers[0].WaitVersion(testContext(t), version)); err != nil {
					t.Error(err)
				}
				lag.Add(int64(time.Since(committed)))
			})
			time.Sleep(time.Millisecond / 2) // less than a round trip, so that entries wait when a commit arrives
		}
		proposals.Wait()

		if mean := time.Duration(lag.Load() / commands); mean > storeTime*5/4 {
			t.Errorf("a follower applies a command %v after its commit, want at most one write of %v", mean, storeTime)
		}
	})
}
