//go:build linux

package simulation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/mirror"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

var (
	firstStandbySeed = flag.Uint64("standby.seed", 1, "the first seed of TestStandbyHasTheQueues")
	standbySeeds     = flag.Uint64("standby.count", 2, "the number of its seeds")
)

// faultTime is how long the clusters suffer faults before a switch or a failover.
const faultTime = 40 * time.Second

// TestStandbyHasTheQueues switches two clusters with busy queues of every kind, and then fails over, under faults of
// brokers and of the network between the clusters. standbyLoad checks the promises of docs/mirror-queues.md.
func TestStandbyHasTheQueues(t *testing.T) {
	wholeOnly(t)
	for seed := *firstStandbySeed; seed < *firstStandbySeed+*standbySeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			plan := planOf(seed, faultTime)
			plan.Dir, plan.Logger = tempDir(t), testLogger()
			plan.Brokers, plan.Policy, plan.MeanGap = 3, "fsync", 10*time.Second
			plan.Settings = map[string]string{"balsa.mirror.dir": "", "log.retention.check.interval.ms": "2000"}
			bubble(t, func(t *testing.T) {
				p, err := NewPair(plan.Options)
				testkit.Must(t, err)
				defer func() { testkit.Must(t, p.Close()) }()
				s := standbyScene{Pair: p, t: t, plan: plan, load: startStandbyLoad(t, p)}
				defer s.load.stop()
				s.play()
			})
		})
	}
}

// standbyScene is a Pair whose Source is always the primary.
type standbyScene struct {
	*Pair
	t    *testing.T
	plan Plan
	load *standbyLoad
}

func (s *standbyScene) play() {
	_, err := s.CreateMirror()
	testkit.Must(s.t, err)

	// A planned switch, which faults may delay or undo.
	end := s.startFaults(0)
	time.Sleep(faultTime * 3 / 4)
	s.load.beginSwitch(s.Target)
	_, _ = s.change(api.MirrorReverse)
	end()
	s.reverse()
	s.load.endSwitch()

	// A failover at any moment. The old primary still confirms messages for a while.
	testkit.Must(s.t, s.AwaitComplete())
	end = s.startFaults(1)
	time.Sleep(s.Source.between(faultTime/4, faultTime))
	s.load.loseConsumers(s.Source)
	end()
	s.link(s.Source.Brokers, s.Source.net.Cut)
	s.load.beginSwitch(s.Target)
	var result *api.MirrorResult
	testkit.Must(s.t, s.operate(func(ctx context.Context, m *mirror.Service) (err error) {
		result, err = m.Change(ctx, mirrorName, api.MirrorFailover, api.MirrorChange{DryRun: true})
		return err
	}))
	s.load.failOver(result.Mirror.CompleteUpTo)
	s.insist(api.MirrorFailover)
	s.load.drain(result.Mirror.CompleteUpTo)

	// The way back brings the messages that only the old primary has.
	s.link(s.Source.Brokers, s.Source.net.Heal)
	s.reverse()
	s.load.rescue()
	for s.insist(api.MirrorRescue).Left > 0 {
		s.t.Log("the rescue continues")
	}
	testkit.Must(s.t, s.AwaitComplete())
	s.load.drain(time.Now())
	s.t.Log(s.load)
}

// startFaults disturbs both clusters and the network between them. The result waits for the end, and heals them.
func (s *standbyScene) startFaults(phase uint64) (end func()) {
	var nemeses []*Nemesis
	for i, c := range []*Cluster{s.Source, s.Target} {
		faults := Schedule(s.plan.Seed*4+phase*2+uint64(i), 3, "fsync", faultTime, s.plan.MeanGap, s.plan.MeanFor)

		// Due times and TTLs follow the clocks of the majority, so only one may be wrong.
		skews := 0
		faults = slices.DeleteFunc(faults, func(f Fault) bool {
			if f.Kind == Skew {
				skews++
			}
			return f.Kind == Delete || (f.Kind == Skew && skews > 1)
		})
		nemeses = append(nemeses, c.StartNemesis(c.newLoad(c.any().Image().Queue(vhost, "plain"), 0), faults))
	}
	disturbed := make(chan struct{})
	go func() {
		defer close(disturbed)
		s.disturbLinks(s.plan.Seed*2+phase, faultTime/2, faultTime)
	}()

	return func() {
		<-disturbed
		for _, n := range nemeses {
			n.Wait()
			s.t.Log(n.Log())
			testkit.Must(s.t, errors.Join(n.c.Heal(), n.c.WaitReady(recoveryLimit)))
			if errs := n.Errors(); len(errs) > 0 {
				s.t.Error(errs)
			}
		}
	}
}

func (s *standbyScene) change(do api.MirrorAction) (*api.MirrorResult, error) {
	p := s.Target.Brokers[s.Target.intN(3)].Process()
	if p == nil {
		return nil, errors.New("the broker is down")
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), callLimit)
	defer cancel()
	return p.Mirrors.Change(ctx, mirrorName, do, api.MirrorChange{})
}

func (s *standbyScene) insist(do api.MirrorAction) (result *api.MirrorResult) {
	s.t.Helper()
	testkit.Must(s.t, s.operate(func(context.Context, *mirror.Service) (err error) {
		result, err = s.change(do)
		return err
	}))
	return result
}

// reverse repeats a reversal until the primary has become the standby.
func (s *standbyScene) reverse() {
	s.t.Helper()
	testkit.Must(s.t, s.operate(func(ctx context.Context, m *mirror.Service) error {
		status, err := m.Status(ctx, mirrorName, false)
		if err != nil {
			return err
		}
		old := s.Source.any().Image().Mirror(mirrorName)
		if status.State == api.MirrorPromoted && !status.Reversing && old != nil && old.Phase.Copies() {
			if theirs, err := s.Source.up()[0].Process().Mirrors.Status(ctx, mirrorName, false); err == nil &&
				theirs.State == api.MirrorCopying {
				return nil
			}
		}
		if !status.Reversing {
			_, err = s.change(api.MirrorReverse)
		}
		return fmt.Errorf("the reversal has not finished: %w: %+v", err, *status)
	}))
	s.Source, s.Target = s.Target, s.Source
}

// The other brokers may elect a new leader, whose acknowledgements a ledger from the old one would undo.
func TestRuleM24IsolatedLeaderOffersNoLedger(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := startCluster(t, Options{Seed: 1, Brokers: 3, Policy: "fsync", Dir: tempDir(t)})
		jobs := queue.Declare{VHost: vhost, Name: "jobs", Durable: true}
		_, err := queuesOf(c.Brokers[0]).DeclareQueue(t.Context(), jobs)
		testkit.Must(t, err)
		_, err = queuesOf(c.Brokers[0]).Publish(vhost, &message.Message{RoutingKey: "jobs"}, ignoreConfirms{}, 0)
		testkit.Must(t, err)
		time.Sleep(time.Second)
		leader, _ := c.awaitSettled(t, c.Brokers[0].Process().Node.Image().Queue(vhost, "jobs").ID)
		offered := func() *api.MirrorLedger {
			read, err := leader.Process().Mirrors.Ledgers(t.Context(), api.MirrorLedgerRequest{})
			testkit.Must(t, err)
			return read.Queues[0].Ledgers[0]
		}
		if offered() == nil {
			t.Fatal("a connected leader offers no ledger")
		}

		for _, b := range c.Brokers {
			if b != leader {
				c.net.Cut(leader.ip(), b.ip())
				c.net.Cut(b.ip(), leader.ip())
			}
		}
		if l := offered(); l != nil {
			t.Errorf("an isolated leader offers %+v", l)
		}
	})
}
