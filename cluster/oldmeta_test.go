package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// onOldMetadata starts three brokers, calls change, and restarts only the first broker. Its stored metadata predates
// the change, and it cannot reach a controller. The topic has one partition, only on that broker.
func onOldMetadata(
	t *testing.T, state sleepState, spec admin.TopicSpec, settings timing.Settings,
	change func(one *Node, topic *meta.Topic),
) (*Node, *meta.Topic) {
	t.Helper()
	settings.Controller = controller.Timing{SnapshotInterval: 20 * time.Millisecond, SnapshotThreshold: 100}
	dir := t.TempDir()
	one := timedNode(t, 1, dir, 3, timing.Settings{Controller: settings.Controller})
	_, join := one.Addresses()
	nodes := []*Node{one, timedNode(t, 2, t.TempDir(), 3, timing.Settings{}, join), timedNode(t, 3, t.TempDir(), 3, timing.Settings{}, join)}
	waitReady(t, nodes...)
	spec.Name, spec.Partitions, spec.ReplicationFactor, spec.Assignment = "t", -1, -1, map[int32][]int32{0: {1}}
	topic := createTopic(t, one, spec)
	snapshotted(t, one)
	change(one, topic)
	state.enter(t, nodes, topic)
	for _, n := range nodes {
		n.Kill()
	}
	one = timedNode(t, 1, dir, 3, settings)
	testkit.Until(t, "the metadata of the disk is followed", one.replicas.Reconciled.Load)
	return one, topic
}

// A broker that has not reached the controller since its start does not report a decommissioning broker as active. An
// operator waiting for the decommission to end would wipe a disk that is still needed.
func TestOldMetadataTellsNoBrokerState(t *testing.T) {
	awakeAndAsleep(t, testOldMetadataTellsNoBrokerState)
}

func testOldMetadataTellsNoBrokerState(t *testing.T, state sleepState) {
	one, _ := onOldMetadata(t, state, admin.TopicSpec{}, timing.Settings{}, func(one *Node, _ *meta.Topic) {
		if err := one.Admin.Decommission(ctxFor(t), 3, false); err != nil {
			t.Fatal(err)
		}
		if s, err := one.Admin.BrokerState(3); err != nil || s.State == api.StateActive {
			t.Fatal(s, err)
		}
	})
	if b := one.Image().Brokers[3]; b == nil || b.Leaving {
		t.Fatalf("the metadata is not from before the decommission: %+v", b)
	}
	if s, err := one.Admin.BrokerState(3); !errors.Is(err, metaclient.ErrOldMetadata) {
		t.Fatalf("%+v %v", s, err)
	}
	if err := one.Admin.Decommission(ctxFor(t), 3, false); !errors.Is(err, metaclient.ErrOldMetadata) {
		t.Error(err)
	}
}

// A broker can forward a change before it has registered. The change then has its effect, so it must not be refused.
func TestChangeBeforeTheRegistrationIsNotRefused(t *testing.T) {
	dir := t.TempDir()
	one := timedNode(t, 1, dir, 1, timing.Settings{})
	_, join := one.Addresses()
	waitReady(t, one, timedNode(t, 2, t.TempDir(), 0, timing.Settings{}, join))

	// This client of the metadata never completes a registration.
	md := metaclient.New(metaclient.Options{Self: one.self, Logger: one.log, Config: one.Config()})
	md.Start(one.ctl)
	starting := admin.New(one.ctx, admin.Options{
		Self: one.self, Logger: one.log, Now: time.Now,
		Metadata: md, Controller: one.ctl, Peers: one.peers, Lease: one.Lease, Locator: one.locator,
		Planner: one.planner,
	})
	for _, step := range []struct {
		do   api.BrokerAction
		want string
	}{{api.Drain, api.StateDrained}, {api.Undrain, api.StateActive}} {
		if s, err := starting.ActOnBroker(ctxFor(t), 2, step.do); err != nil || s.State != step.want {
			t.Fatalf("the action returned %+v and %v, want the state %s", s, err, step.want)
		}
	}
	if s, err := starting.ActOnBroker(ctxFor(t), 2, api.Inspect); !errors.Is(err, metaclient.ErrOldMetadata) {
		t.Errorf("an inspection returned %+v and %v, want a refusal", s, err)
	}
}

// A topic's retention was raised after the last snapshot of the metadata. A broker that is started by itself leads what only it has,
// and deletes nothing by the settings that it finds on its disk.
func TestOldMetadataDeletesNothing(t *testing.T) {
	awakeAndAsleep(t, testOldMetadataDeletesNothing)
}

func testOldMetadataDeletesNothing(t *testing.T, state sleepState) {
	spec := admin.TopicSpec{Configs: map[string]string{"retention.bytes": "1", "segment.bytes": "1048576"}}
	often := timing.Settings{Retention: 10 * time.Millisecond}
	one, topic := onOldMetadata(t, state, spec, often, func(one *Node, topic *meta.Topic) {
		produce(t, []*Node{one}, topic, 0, 10)
		all := "-1"
		if err := one.Admin.AlterConfigs(ctxFor(t), 2, topic.Name, map[string]*string{"retention.bytes": &all}, false); err != nil {
			t.Fatal(err)
		}
	})
	if v := one.Image().TopicByID(topic.ID).Configs["retention.bytes"]; v != "1" {
		t.Fatalf("the metadata is not from before the change: %s", v)
	}
	if state == whileAwake { // a sleeping partition has no stand-in until its broker has current metadata
		leaderOf(t, []*Node{one}, topic, 0)
	}
	p, ok := one.Partition(topic.ID, 0)
	if !ok || p.Sleep().Asleep() != (state == whileAsleep) {
		t.Fatalf("the replica is not %s:%s", state, describeReplicas([]*Node{one}, topic, 0))
	}
	for range 30 {
		if p.LogStart() > 0 {
			t.Fatalf("deleted up to %d", p.LogStart())
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// snapshotted waits until the metadata's last snapshot, of one in 100 entries, has what is in it now, and the next one is far.
func snapshotted(t *testing.T, n *Node) {
	t.Helper()
	version := n.Image().Version
	testkit.UntilOK(t, "a snapshot of the metadata", func() error {
		s := n.ctl.Raft()
		if s.Snapshot >= version && s.LastIndex < s.Snapshot+50 {
			return nil
		}
		var entries errgroup.Group // concurrent proposals share the writes of the log
		for i := s.LastIndex; i < s.Snapshot+100; i++ {
			entries.Go(func() error {
				_, _, err := n.Admin.ProducerIDs(ctxFor(t))
				return err
			})
		}
		testkit.Must(t, entries.Wait())
		return fmt.Errorf("it must include entry %d, and the controller's log is %+v", version, s)
	})
}
