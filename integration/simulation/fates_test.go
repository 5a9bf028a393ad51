//go:build linux

package simulation

import (
	"errors"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

var (
	firstFateSeed = flag.Uint64("fates.seed", 1, "the first seed of TestEveryConfirmedMessageHasAFateUnderFaults")
	fateSeeds     = flag.Uint64("fates.count", 3, "the number of its seeds")
)

// Clients and operators use two brokers while the third is killed or paused. See queuetest.Fates for the invariants.
func TestEveryConfirmedMessageHasAFateUnderFaults(t *testing.T) {
	wholeOnly(t)
	for seed := *firstFateSeed; seed < *firstFateSeed+*fateSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			o := Options{Seed: seed, Brokers: 3, Dir: tempDir(t), Policy: "fsync", SyncTime: time.Millisecond}
			if seed%2 == 0 {
				o.Sleep = 2 * time.Second
			}
			bubble(t, func(t *testing.T) { scene{startCluster(t, o), t}.followFates() })
		})
	}
}

func (s scene) followFates() {
	var counters []*drops.Counter
	for _, b := range s.Brokers {
		counters = append(counters, queuesOf(b).Drops)
	}
	fates := queuetest.NewFates(s.t, s.o.Seed, func(id int32) *queue.Service {
		if id < 1 {
			return nil
		}
		if p := s.Brokers[id-1].Process(); p != nil {
			return p.Queues
		}
		return nil
	})
	steps := func(count int, brokers []*Broker) {
		for range count {
			fates.Step(queuesOf(brokers[s.intN(len(brokers))]).Service)
		}
	}

	// Each fault begins during a step, and the steps continue while the broker is away and when it returns.
	for range 3 {
		steps(5, s.Brokers)
		order := s.shuffled()
		victim, process := order[0], order[0].Process()
		fates.Endanger(process.Queues)
		s.duringFault(victim, func() { steps(10, order[1:]) })
		if restarted := victim.Process(); restarted != process {
			counters = append(counters, restarted.Queues.Drops)
		}
	}
	fates.Judge(queuesOf(s.shuffled()[0]).Service, counters...)

	// In the cluster that has recovered, the counts are exact again.
	steps(15, s.Brokers)
	fates.Judge(queuesOf(s.shuffled()[0]).Service, counters...)
}

// duringFault calls f while a broker is killed or paused, and then waits until that broker is ready again.
func (s scene) duringFault(victim *Broker, f func()) {
	delay, length := s.between(0, 100*time.Millisecond), s.between(time.Second, 20*time.Second)
	kind := []Kind{Pause, Kill, Power}[s.intN(3)]
	s.t.Logf("%v of broker %d after %v, for %v", kind, victim.ID, delay, length)

	ended := make(chan error, 1)
	go func() {
		time.Sleep(delay)
		if kind != Pause {
			err := victim.Kill(kind == Power)
			time.Sleep(length)
			ended <- errors.Join(err, victim.Start())
			return
		}
		heal := s.cut(victim, s.Brokers[victim.ID%3], s.Brokers[(victim.ID+1)%3])
		victim.paused.close()
		time.Sleep(length)
		victim.paused.open()
		heal()
		ended <- nil
	}()

	// The fault must also end if f fails the test.
	defer func() { s.must(errors.Join(<-ended, s.WaitReady(recoveryLimit))) }()
	f()
}
