package rocketmq

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var (
	faultCount   = flag.Int("faults", 3, "the number of kills, of freezes and of cuts in TestFaults")
	clusterCount = flag.Int("clusters", 1, "the number of clusters that share the faults of TestFaults")
	faultSeed    = flag.Uint64("seed", 1, "selects the order, the victims and the lengths of the faults in TestFaults")
)

// longestFault ends a fault during which the producers make no progress, for example because their routes are old.
const longestFault = 5 * time.Second

// fault disturbs a broker, and returns the function that ends the disturbance.
type fault func(r *faultRun, victim *harness.Node) (heal func() error, err error)

func kill(_ *faultRun, victim *harness.Node) (func() error, error) {
	return victim.Start, victim.Kill()
}

func freeze(_ *faultRun, victim *harness.Node) (func() error, error) {
	return victim.Resume, victim.Pause()
}

// cut separates a broker from all others, and in half of the cases also from the clients.
func cut(r *faultRun, victim *harness.Node) (func() error, error) {
	if r.random.IntN(2) == 0 {
		return r.network.Apply(r.network.IsolateRules(victim.ID))
	}
	var rules []harness.Rule
	for _, other := range r.c.balsa.Nodes {
		if other != victim {
			rules = append(rules, r.network.LinkRules(victim.ID, other.ID)...)
		}
	}
	return r.network.Apply(rules)
}

// TestFaults checks, while brokers are killed, frozen and cut off, that no acknowledged message is lost, orderly
// consumers keep the order, no lock has two holders, and a half message is delivered if and only if it was committed.
func TestFaults(t *testing.T) {
	t.Parallel()
	skipOnPeer(t)
	if err := harness.NetworkUnavailable(); err != nil {
		t.Skip(err)
	}
	plans := make([][]fault, *clusterCount)
	for i := range 3 * *faultCount {
		at := i % len(plans)
		plans[at] = append(plans[at], []fault{kill, freeze, cut}[i / *faultCount])
	}
	// The clusters mostly wait, so they all run at once, regardless of the flag -parallel.
	var running sync.WaitGroup
	for i, plan := range plans {
		running.Go(func() {
			t.Run(fmt.Sprint("cluster-", i), func(t *testing.T) {
				r := startFaultRun(t, rand.New(rand.NewPCG(*faultSeed, uint64(i))))
				r.random.Shuffle(len(plan), func(a, b int) { plan[a], plan[b] = plan[b], plan[a] })
				for _, f := range plan {
					r.inject(t, f)
				}
				r.check(t, len(plan))
			})
		})
	}
	running.Wait()
}

// faultRun is a cluster under load.
type faultRun struct {
	*load
	network *harness.Network
	random  *rand.Rand
}

func startFaultRun(t *testing.T, random *rand.Rand) *faultRun {
	network, err := harness.NewNetwork()
	testkit.Must(t, err)
	t.Cleanup(network.Close)
	c := startBalsa(t, harness.Options{Net: network, Set: []string{"offsets.topic.num.partitions=3"}})
	r := &faultRun{startLoad(t, c), network, random}
	r.awaitAllClients(t)
	return r
}

// inject keeps up a fault until all queues accept messages again, so that their leaders must move, and a little longer.
func (r *faultRun) inject(t *testing.T, f fault) {
	victim := r.c.balsa.Nodes[r.random.IntN(len(r.c.balsa.Nodes))]
	heal, err := f(r, victim)
	testkit.Must(t, err)
	began := r.now()
	ctx, cancel := context.WithTimeout(t.Context(), longestFault)
	defer cancel()
	harness.Until(ctx, pause, "the failover", func() error { return r.sentSince(began) })
	retry.Sleep(ctx, time.Duration(r.random.Int64N(int64(time.Second))))

	testkit.Must(t, heal())
	testkit.Must(t, victim.WaitReady(deadline(t)))
	healed := r.now()
	await(t, fmt.Sprintf("sends after a fault of broker %d", victim.ID), func() error { return r.sentSince(healed) })
}

// awaitAllClients waits until every kind of client has succeeded once more.
func (r *faultRun) awaitAllClients(t *testing.T) {
	since := r.now()
	await(t, "progress of all clients", func() (err error) {
		r.record(func(h *history) {
			switch {
			case len(h.delivered) == 0 || h.delivered[len(h.delivered)-1].at < since:
				err = errors.New("the orderly consumers receive nothing")
			case len(h.tenures) == 0 || h.tenures[len(h.tenures)-1].from < since:
				err = errors.New("nobody gets the lock")
			case r.lastHalf < since:
				err = errors.New("no half message is acknowledged")
			}
		})
		return errors.Join(err, r.sentSince(since))
	})
}

// check stops the load, lets the cluster and the consumers finish their work, and checks the history.
func (r *faultRun) check(t *testing.T, faults int) {
	r.awaitAllClients(t)
	r.stop()
	r.running.Wait()
	await(t, "decisions for all half messages", func() error {
		var queues []struct{ Messages int }
		err := r.c.query(t, &queues, "queue", "describe", "%HALF%"+payersGroup)
		if err == nil && queues[0].Messages > 0 {
			err = fmt.Errorf("%d are left", queues[0].Messages)
		}
		return err
	})
	queues, payments := r.readTopic(t, orderedTopic), slices.Concat(r.readTopic(t, paymentsTopic)...)
	r.record(func(h *history) { h.queues, h.payments = queues, payments })

	// Only the violations of the form "not delivered" can disappear while the consumers catch up.
	await(t, "check the history", func() (err error) {
		r.record(func(h *history) {
			if found := h.violations(); len(found) > 0 {
				err = fmt.Errorf("%d violations:\n%s", len(found), strings.Join(found[:min(len(found), 20)], "\n"))
			}
		})
		return err
	})
	r.record(func(h *history) {
		t.Logf("%d faults in %v: %d acknowledged messages, %d deliveries, %d locks, %d transactions, of which %d were delivered",
			faults, r.now().Round(time.Second), len(h.acknowledged), len(h.delivered), len(h.tenures), len(h.committed), len(h.booked))
	})
}

// readTopic returns the bodies in each queue of a topic. It reads them with a Kafka client.
func (r *faultRun) readTopic(t *testing.T, topic string) [][]string {
	records, err := r.c.balsa.ReadAll(deadline(t), topic, queueCount)
	testkit.Must(t, err)
	queues := make([][]string, queueCount)
	for queue, all := range records {
		for _, record := range all {
			queues[queue] = append(queues[queue], string(record.Value))
		}
	}
	return queues
}
