//go:build robustness

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/integration/harness"
)

// A liveness fault lasts until partitions in every state have accepted a write. Each must do so within its limit.

// The times in "Slow and sick brokers" of docs/operations.md.
const (
	sickWrite      = 15 * time.Second
	sickCreate     = 25 * time.Second
	maxSyncDelay   = 2 * time.Second
	wakeSyncs      = 30
	firstSyncs     = 20 // in addition to wakeSyncs
	maxLinkDelay   = 500 * time.Millisecond
	wakeRoundTrips = 5
	wakeBase       = time.Second
)

// The states of a partition when the fault begins.
const (
	awake = iota
	sleeping
	unwritten
	states
)

var stateNames = [states]string{"awake", "sleeping", "unwritten"}

// ailment is a liveness fault in effect.
type ailment struct {
	did      string
	undo     func() error
	limits   [states]time.Duration
	election time.Duration // how much later than the awake partitions the sleeping ones may be
	sick     bool          // a topic must also be created and written during the fault
}

type injector func(e *environment, s step, n *harness.Node) (ailment, error)

func livenessKinds() []*kind {
	live := func(name, what string, needs func(*environment) error, inject injector) *kind {
		k := &kind{name: name, what: what, needs: needs, alone: true, liveness: true}
		k.begin = func(e *environment, s step, n *harness.Node) (func() error, string, error) {
			return e.checkLiveness(s, n, inject)
		}
		return k
	}
	needsTUN := func(e *environment) error { return errors.Join(e.noNet, harness.SlowLinksUnavailable()) }
	return []*kind{
		live("slow-disk", "each sync of one broker takes up to 2 s", nil, slowDisks(1)),
		live("slow-disks", "each sync of all brokers takes up to 2 s", nil, slowDisks(brokers)),
		live("slow-links", "all links between brokers take up to 500 ms in each direction", needsTUN, slowLinks),
		live("hung-disk", "a broker's syncs do not return", nil, hungDisk),
		live("blocked-port", "a broker gossips and serves clients, but cannot replicate", needsNet, blockedPort),
	}
}

// upTo returns the maximum in half of the steps, and otherwise at least a tenth of it.
func (s step) upTo(most time.Duration) time.Duration {
	return min(between(s.rng(), most/10, most*10), most).Round(time.Millisecond)
}

func slowDisks(count int) injector {
	return func(e *environment, s step, n *harness.Node) (ailment, error) {
		set := func(f harness.Faults) (err error) {
			for i := range count {
				err = errors.Join(err, e.c.Nodes[(n.ID-1+i)%brokers].SetFaults(f))
			}
			return err
		}
		by := s.upTo(maxSyncDelay)
		wake := wakeSyncs * by
		return ailment{
			did: fmt.Sprintf("%d from broker %d on, by %v", count, n.ID, by), election: wake,
			undo:   func() error { return set(harness.Faults{}) },
			limits: [states]time.Duration{wake, wake, wake + firstSyncs*by},
		}, set(harness.Faults{SyncDelay: by})
	}
}

func slowLinks(e *environment, s step, _ *harness.Node) (ailment, error) {
	by := s.upTo(maxLinkDelay)
	a := ailment{did: fmt.Sprint("by ", by), election: wakeBase + wakeRoundTrips*2*by}
	for state := range states {
		a.limits[state] = a.election
	}
	var undos []func() error
	a.undo = func() (err error) {
		for _, undo := range undos {
			err = errors.Join(err, undo())
		}
		return err
	}
	for _, n := range e.c.Nodes {
		undo, err := e.net.SlowLinks(n.ID, by)
		if err != nil {
			return a, err
		}
		undos = append(undos, undo)
	}
	return a, nil
}

func sickBroker(n *harness.Node, undo func() error) ailment {
	return ailment{
		did: fmt.Sprint("broker ", n.ID), undo: undo, sick: true, election: wakeBase,
		limits: [states]time.Duration{sickWrite, sickWrite, sickWrite},
	}
}

func hungDisk(_ *environment, _ step, n *harness.Node) (ailment, error) {
	undo := func() error { return n.SetFaults(harness.Faults{}) }
	return sickBroker(n, undo), n.SetFaults(harness.Faults{SyncHangs: true})
}

func blockedPort(e *environment, _ step, n *harness.Node) (ailment, error) {
	undo, err := e.net.Apply(e.net.ReplicationRules(n.ID))
	return sickBroker(n, undo), err
}

// checkLiveness is kind.begin for a liveness fault.
func (e *environment) checkLiveness(s step, n *harness.Node, inject injector) (func() error, string, error) {
	healthy, prefix := e.c.Nodes[n.ID%brokers], fmt.Sprintf("live-%x-", s.seed)
	topics, err := e.prepareStates(prefix, healthy)
	if err != nil {
		return noUndo, "", err
	}
	a, err := inject(e, s, n)
	if err != nil {
		return noUndo, "", errors.Join(err, a.undo())
	}
	began := time.Now()
	e.log("%s begins: %s", s.kind.name, a.did)
	e.sleep(10 * time.Millisecond) // the brokers reread their faults
	var took [states]time.Duration
	var errs [states + 1]error
	var probes sync.WaitGroup
	for state, topic := range topics {
		probes.Go(func() {
			errs[state] = e.writeAll(healthy, topic, a.limits[state])
			took[state] = time.Since(began).Round(time.Millisecond)
		})
	}
	if a.sick {
		topics = append(topics, prefix+"created")
		errs[states] = e.createAndWrite(healthy, topics[states])
	}
	probes.Wait()
	did := fmt.Sprintf("%s; %v took %v of %v", a.did, stateNames, took, a.limits)
	err = errors.Join(errs[:]...)
	if err == nil && took[sleeping] > took[awake]+a.election {
		err = fmt.Errorf("the sleeping partitions were more than an election (%v) behind the awake ones", a.election)
	}
	if err != nil {
		return noUndo, "", violated(errors.Join(err, a.undo()), "a write is late during %s: %s", s.kind.name, did)
	}
	e.sum.firstWrites(s.kind.name, took)
	return func() error {
		if err := a.undo(); err != nil {
			return err
		}
		return errors.Join(e.heal(), e.setSleepTime(e.sleepTime), e.deleteTopics(topics...))
	}, did, nil
}

// prepareStates returns a new topic for each state. Each broker leads one of its partitions. Until the sleep time is
// set again, no partition falls asleep.
func (e *environment) prepareStates(prefix string, via *harness.Node) (topics []string, _ error) {
	if err := errors.Join(e.heal(), e.setSleepTime(shortSleep)); err != nil {
		return nil, err
	}
	for _, name := range stateNames {
		topics = append(topics, prefix+name)
		if err := e.createTopic(prefix+name, brokers); err != nil {
			return nil, err
		}
	}
	for _, do := range []func() error{
		func() error { return e.writeAll(via, topics[sleeping], stuckWrites) },
		func() error { return e.c.WaitCaughtUp(e.timeout(stuckReplica), topics[sleeping], brokers) },
		func() error { return e.c.WaitAsleep(e.timeout(stuckWrites), topics[sleeping]) },
		func() error { return e.setSleepTime(time.Hour) },
		func() error { return e.writeAll(via, topics[awake], stuckWrites) },
		func() error { return e.c.WaitCaughtUp(e.timeout(stuckReplica), topics[awake], brokers) },
	} {
		if err := do(); err != nil {
			return nil, violated(err, "new partitions cannot be written and put to sleep without a fault")
		}
	}
	return topics, nil
}

// writeAll writes to all partitions of a topic at once.
func (e *environment) writeAll(via *harness.Node, topic string, limit time.Duration) error {
	ctx := e.timeout(limit)
	var errs [brokers]error
	var probes sync.WaitGroup
	for p := range int32(brokers) {
		probes.Go(func() { errs[p] = e.c.ProbeWrite(ctx, via, topic, p) })
	}
	probes.Wait()
	return errors.Join(errs[:]...)
}

// createAndWrite creates a topic through a healthy broker while another one is sick, and writes to it.
func (e *environment) createAndWrite(via *harness.Node, topic string) error {
	cl, err := e.c.Client(kgo.SeedBrokers(via.KafkaAddr))
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(e.ctx, sickCreate)
	defer cancel()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: brokers, ReplicationFactor: brokers}}
	err = harness.Until(ctx, 100*time.Millisecond, "create "+topic, func() error {
		resp, err := req.RequestWith(ctx, cl.SeedBrokers()[0])
		if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
	if err != nil {
		return err
	}
	return e.writeAll(via, topic, sickWrite)
}
