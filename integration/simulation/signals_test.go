//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// withSignals runs a test on three healthy brokers whose partitions sleep.
func withSignals(t *testing.T, test func(*testing.T, *impatientOperator)) {
	bubble(t, func(t *testing.T) {
		o := newImpatientOperator(t, rand.New(rand.NewPCG(1, 1)), 3, time.Second)
		o.awaitHealth()
		o.awaitSleep()
		test(t, o)
	})
}

func (o *impatientOperator) awaitHealth() {
	o.await("the cluster is not healthy", recoveryLimit, func(ctx context.Context) error {
		return errors.Join(o.probesPass(ctx, nil), o.checkPasses(ctx, nil))
	})
}

func (o *impatientOperator) awaitSleep() {
	testkit.Until(o.t, "all replicas sleep", func() bool {
		return !slices.ContainsFunc(o.c.up(), func(b *Broker) bool { return nodeOf(b).Status().Awake > 0 })
	})
}

// mustRefuse checks that no signal allows a broker to stop.
func (o *impatientOperator) mustRefuse(b *Broker) {
	o.t.Helper()
	for _, signal := range stopSignals {
		for range 3 {
			ctx, cancel := context.WithTimeout(o.t.Context(), 20*time.Second)
			if signal.allows(o, ctx, b) == nil {
				o.t.Errorf("the %s allows broker %d to stop", signal.name, b.ID)
			}
			cancel()
			time.Sleep(time.Second)
		}
	}
	o.undrain(b)
}

func TestRule25NewDiskHoldsTheNextStop(t *testing.T) {
	withSignals(t, func(t *testing.T, o *impatientOperator) {
		b := o.c.Brokers[2]
		o.throttle(0)
		testkit.Must(t, errors.Join(b.Kill(false), b.disk.Wipe(1), b.Start()))
		o.await("not ready for clients", time.Minute, func(ctx context.Context) error {
			return o.http(b).Get(ctx, "/readyz", nil)
		})
		testkit.Must(t, o.probesPass(t.Context(), b))
		o.mustRefuse(o.c.Brokers[0])
		o.throttle(1 << 20)
		o.awaitHealth()
	})
}

func TestRule25IsolatedBrokerHoldsTheNextStop(t *testing.T) {
	withSignals(t, func(t *testing.T, o *impatientOperator) {
		controller := o.c.Brokers[o.c.any().Controller()-1]
		isolated := o.c.Brokers[controller.ID%3]
		for _, b := range o.c.Brokers {
			o.c.net.Block(b.ip(), isolated.ip(), clusterPort)
			o.c.net.Block(isolated.ip(), b.ip(), clusterPort)
		}
		if s := nodeOf(controller).Surveys.Safety(t.Context()); s.Of(controller.ID).CanStop {
			t.Errorf("before the fault is detected: %+v", s)
		}
		time.Sleep(20 * time.Second)
		if s := nodeOf(controller).Surveys.Safety(t.Context()).Of(isolated.ID); s.Up || !s.NotWorking || !s.CanStop {
			t.Errorf("the isolated broker: %+v", s)
		}
		o.mustNameFault(isolated, "is cut off")
		testkit.Must(t, o.probesPass(t.Context(), isolated))
		o.mustRefuse(controller)
	})
}

func TestRule25RebuildHoldsTheNextStop(t *testing.T) {
	withSignals(t, func(t *testing.T, o *impatientOperator) {
		b := o.c.Brokers[o.topic.Partitions[idlePartition].Replicas[2].Node-1]
		o.throttle(0)
		_, err := nodeOf(b).Repair.RebuildReplica(t.Context(), o.topic.Name, idlePartition, b.ID, true)
		testkit.Must(t, err)
		testkit.Until(t, "the probe fails", func() bool { return o.probesPass(t.Context(), nil) != nil })
		testkit.Must(t, o.probesPass(t.Context(), b))
		o.throttle(1 << 20)
		o.awaitHealth()
	})
}

// The survivors of a failure stay in service, and also start without the failed broker, whatever their topics lack.
func TestRule25ProbeIgnoresAFailedBroker(t *testing.T) {
	withSignals(t, func(t *testing.T, o *impatientOperator) {
		topics, errs := o.c.any().Admin.CreateTopics(t.Context(), []admin.TopicSpec{
			{Name: "one", Partitions: 3, ReplicationFactor: 1},
			{Name: "two", Partitions: 3, ReplicationFactor: 2},
		}, false)
		testkit.Must(t, errors.Join(errs...))
		testkit.Must(t, o.c.writeOne(topics[1]))
		o.awaitHealth()
		if s := o.c.any().Surveys.Safety(t.Context()); s.TooFewReplicas.Names() != `"one", "two"` {
			t.Errorf("too few replicas: %+v", s.TooFewReplicas)
		}
		failed := o.c.Brokers[o.c.any().Controller()-1]
		for _, b := range o.c.Brokers { // The election takes longer than a probe.
			o.c.net.Delay(b.ip(), o.c.Brokers[b.ID%3].ip(), 50*time.Millisecond)
		}
		testkit.Must(t, failed.Kill(false))
		for range 100 {
			testkit.Must(t, o.probesPass(t.Context(), failed))
			time.Sleep(50 * time.Millisecond)
		}
		one, two := o.c.up()[0], o.c.up()[1]
		testkit.Must(t, errors.Join(one.Kill(true), two.Kill(true), one.Start(), two.Start()))
		o.await("no cold start", time.Minute, func(ctx context.Context) error { return o.probesPass(ctx, failed) })
	})
}

func TestRule25ReturningReplicaIsNotInSync(t *testing.T) {
	withSignals(t, func(t *testing.T, o *impatientOperator) {
		replicas := o.topic.Partitions[idlePartition].Replicas
		leader, late := o.c.Brokers[replicas[0].Node-1], o.c.Brokers[replicas[2].Node-1]
		testkit.Must(t, late.Stop())
		o.mustWork(untouchedPartition)
		o.awaitSleep()
		o.c.net.Delay(leader.ip(), late.ip(), 50*time.Millisecond)
		testkit.Must(t, late.Start())
		testkit.Until(t, "the replica is listed as in sync", func() bool {
			return slices.Contains(nodeOf(leader).InSync(o.topic.ID, idlePartition), late.ID)
		})
		o.checkCopies(leader, [operatorPartitions]int64{idlePartition: o.ends()[idlePartition]})
	})
}

// The leader lists a follower as in sync for replica.lag.time.max.ms after its disk has stopped.
func TestRule25CheckNeedsPositions(t *testing.T) {
	withSignals(t, func(t *testing.T, o *impatientOperator) {
		hung := o.c.Brokers[o.topic.Partitions[idlePartition].Replicas[2].Node-1]
		testkit.Must(t, o.write(idlePartition, 0))
		testkit.Must(t, o.checkPasses(t.Context(), nil))
		hung.paused.close()
		defer hung.paused.open()
		testkit.Must(t, o.write(idlePartition, 0))
		if o.checkPasses(t.Context(), nil) == nil {
			t.Error("the check passes, although a follower lacks a record")
		}
	})
}

func TestRule25WakeKeepsFollowersInSync(t *testing.T) {
	withSignals(t, func(t *testing.T, o *impatientOperator) {
		replicas := o.topic.Partitions[idlePartition].Replicas
		leader := o.c.Brokers[replicas[0].Node-1]
		o.c.net.Delay(leader.ip(), o.c.Brokers[replicas[2].Node-1].ip(), 50*time.Millisecond)
		testkit.Must(t, o.write(idlePartition, 0))
		for range 200 {
			if inSync := nodeOf(leader).InSync(o.topic.ID, idlePartition); len(inSync) != 3 {
				t.Fatalf("in sync after a wake: %v", inSync)
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}

func TestRule25LeaderlessPartitionHasNoInSyncReplicas(t *testing.T) {
	withSignals(t, func(t *testing.T, o *impatientOperator) {
		spec := admin.TopicSpec{Name: "two", Partitions: 1, ReplicationFactor: 2}
		topics, errs := o.c.any().Admin.CreateTopics(t.Context(), []admin.TopicSpec{spec}, false)
		testkit.Must(t, errs[0])
		testkit.Must(t, o.c.writeOne(topics[0]))
		b := o.c.Brokers[topics[0].Partitions[0].Replicas[0].Node-1]
		testkit.Must(t, errors.Join(b.Kill(false), b.disk.Wipe(1), b.Start(), o.c.WaitReady(time.Minute)))
		client, err := kgo.NewClient(kgo.SeedBrokers(b.kafkaAddress()), kgo.Dialer(o.dial), kgo.DisableClientMetrics())
		testkit.Must(t, err)
		defer client.Close()
		o.await("wrong metadata", time.Minute, func(ctx context.Context) error {
			m, err := kadm.NewClient(client).Metadata(ctx, spec.Name)
			if p := m.Topics[spec.Name].Partitions[0]; err == nil && (p.Leader >= 0 || len(p.ISR) > 0) {
				return fmt.Errorf("%+v", p)
			}
			return err
		})
		time.Sleep(10 * time.Second) // The other partitions are copied.
		if o.http(b).Get(t.Context(), api.InSyncProbe, nil) == nil {
			t.Error("the probe allows the last copy to be wiped")
		}
	})
}

// mustNameFault checks that a sick broker gives its fault as the reason, and does not diagnose the cluster.
func (o *impatientOperator) mustNameFault(b *Broker, fault string) {
	o.t.Helper()
	ctx := o.t.Context()
	for i, says := range []any{o.checkThrough(ctx, b), o.http(b).Get(ctx, "/readyz", nil), nodeOf(b).Surveys.Safety(ctx)} {
		if !strings.Contains(fmt.Sprint(says), fault) {
			o.t.Errorf("signal %d does not say %q: %v", i, fault, says)
		}
	}
}

func TestRule25StalledDiskConfirmsNothing(t *testing.T) {
	withSignals(t, func(t *testing.T, o *impatientOperator) {
		controller := o.c.Brokers[o.c.any().Controller()-1]
		hung := o.c.Brokers[controller.ID%3]
		hung.paused.close()
		defer hung.paused.open()
		time.Sleep(7 * time.Second)
		for _, b := range o.c.Brokers {
			if nodeOf(b).Surveys.Safety(t.Context()).Of(controller.ID).CanStop {
				t.Errorf("broker %d relies on a stalled disk", b.ID)
			}
		}
		time.Sleep(6 * time.Second)
		if o.probesPass(t.Context(), nil) == nil {
			t.Error("the probe passes on a hung disk")
		}
		time.Sleep(30 * time.Second)
		o.mustNameFault(hung, "its disk hangs")
		if s := nodeOf(controller).Surveys.Safety(t.Context()).Of(hung.ID); s.Fault != "its disk hangs" {
			t.Errorf("the hung broker: %+v", s)
		}
	})
}
