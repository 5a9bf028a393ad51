package storemaint

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

// noBackups is a backup service without backups.
type noBackups struct{ restoring atomic.Bool }

var errRestoring = errors.New("a restore is running")

func (b *noBackups) Exclusive(ctx context.Context, f func(context.Context) error) error {
	if b.restoring.Load() {
		return errRestoring
	}
	return f(ctx)
}

func (*noBackups) Referenced(context.Context, []string, func(string)) error    { return nil }
func (*noBackups) Spared(context.Context, []remote.Object, func(string)) error { return nil }
func (*noBackups) RestoredFrom(string) bool                                    { return false }

type broker struct {
	*Service
	backups noBackups
	stopped bool
	deaf    atomic.Bool // the broker discards what arrives on the connections that it has accepted
}

type deafListener struct {
	net.Listener
	deaf *atomic.Bool
}

func (l deafListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return deafConn{conn, l.deaf}, err
}

type deafConn struct {
	net.Conn
	deaf *atomic.Bool
}

func (c deafConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.deaf.Load() {
			return n, err
		}
	}
}

// start runs one broker for each store. Broker 1 bootstraps the cluster, and remains its only controller voter.
func start(t *testing.T, stores ...remote.Store) (brokers []*broker) {
	settings := testbed.Config(t, map[string]string{
		"balsa.remote.sweep.interval.ms": "-1", "balsa.controller.voters": "1",
	})
	for i, store := range stores {
		var started atomic.Pointer[cluster.Node]
		o := cluster.Options{NodeID: int32(i + 1), BootstrapExpect: 1, Config: settings}
		b, host := &broker{}, testbed.NewHost(t)
		listen := host.Listen
		host.Listen = func(address string) (net.Listener, error) {
			l, err := listen(address)
			return deafListener{l, &b.deaf}, err
		}
		if store != nil {
			o.Remote = remote.NewClient(store, remote.Options{Location: "memory", ClusterID: func() string {
				return started.Load().Image().ClusterID
			}})
		}
		if i > 0 {
			o.Join, o.BootstrapExpect = clustertest.Join(brokers[0].node), 0
		}
		node := clustertest.StartOn(t, host, o)
		started.Store(node)
		b.Service = Start(node, Options{Backups: &b.backups})
		t.Cleanup(b.stop)
		testkit.UntilOK(t, "the broker is ready", node.Ready)
		brokers = append(brokers, b)
	}
	for _, b := range brokers {
		testkit.Until(t, "the cluster has its marker and all brokers", func() bool {
			return b.marked() && len(b.node.LiveBrokers()) == len(brokers)
		})
	}
	return brokers
}

func (b *broker) stop() {
	if !b.stopped {
		b.stopped = true
		b.Close()
		b.node.Kill()
	}
}

func (b *broker) awaitCause(t *testing.T, want remote.Cause) {
	t.Helper()
	testkit.UntilOK(t, "the status has the cause", func() error {
		s := b.Status(t.Context())
		if len(s.Brokers) == 0 || s.Brokers[0].Cause != string(want) {
			return fmt.Errorf("got %+v, want %q", s, want)
		}
		return nil
	})
}

func TestRuleT5MarkerIsCreatedOnlyOnce(t *testing.T) {
	testbed.Simulate(t, testRuleT5MarkerIsCreatedOnlyOnce)
}

func testRuleT5MarkerIsCreatedOnlyOnce(t *testing.T) {
	store := &remotetest.Memory{}
	b := start(t, store)[0]
	b.Close() // no renewal is in progress
	marker := remote.MarkerName(b.store.ClusterID())
	testkit.Must(t, store.Delete(t.Context(), marker))

	testkit.Must(t, b.markOnce(t.Context()))
	if _, err := b.store.RenewMarker(t.Context()); !errors.Is(err, remote.ErrNoMarker) || len(store.Objects(marker)) > 0 {
		t.Fatalf("the marker was created again: %v", err)
	}
	b.awaitCause(t, remote.NoMarker)
	_, err := b.CreateMarker(t.Context())
	testkit.Must(t, err)
	b.awaitCause(t, "")
}

func TestStatusNoticesTheEndOfAFailure(t *testing.T) {
	testbed.Simulate(t, testStatusNoticesTheEndOfAFailure)
}

func testStatusNoticesTheEndOfAFailure(t *testing.T) {
	store := remotetest.NewFaulty(&remotetest.Memory{})
	b := start(t, store)[0]
	store.Set(remotetest.Fault{Err: remote.ErrRefused})
	if check, err := b.Check(t.Context()); err != nil || check.OK || check.Brokers[0].Cause != string(remote.Refused) {
		t.Errorf("got %+v, %v", check, err)
	}
	b.awaitCause(t, remote.Refused)
	store.SetHook(nil)
	b.awaitCause(t, "")
}

func TestCheckFindsBrokersWithAnotherStore(t *testing.T) {
	testbed.Simulate(t, testCheckFindsBrokersWithAnotherStore)
}

func testCheckFindsBrokersWithAnotherStore(t *testing.T) {
	shared, other := &remotetest.Memory{}, &remotetest.Memory{}
	brokers := start(t, shared, other, nil)
	want := func(problems ...string) {
		t.Helper()
		check, err := brokers[0].Check(t.Context())
		testkit.Must(t, err)
		for i, problem := range problems {
			got := check.Brokers[i].Step + ": " + check.Brokers[i].Error
			if check.OK || !strings.HasPrefix(got, problem) || (problem == "") != (got == ": ") {
				t.Errorf("broker %d: got %q, want %q", i+1, got, problem)
			}
		}
	}
	want("", "write: "+remote.ErrNoMarker.Error(), "write: "+remote.ErrNotConfigured.Error())
	_, err := brokers[1].CreateMarker(t.Context())
	testkit.Must(t, err)
	want("read: the object of broker 2: this broker cannot see it", "read: the object of broker 1")
}

func TestRuleT4SweepNeedsTheControllerAndEveryPartition(t *testing.T) {
	testbed.Simulate(t, testRuleT4SweepNeedsTheControllerAndEveryPartition)
}

func testRuleT4SweepNeedsTheControllerAndEveryPartition(t *testing.T) {
	store := &remotetest.Memory{}
	brokers := start(t, store, store)
	controller := brokers[0]
	sweep := func(b *broker) error {
		_, err := b.Sweep(t.Context())
		return err
	}
	orphan := remote.TopicObjectName(controller.store.ClusterID(), [16]byte{1}, 0, 0, 1, 1)
	leave := func() {
		testkit.Must(t, store.Put(t.Context(), orphan, remote.Bytes(nil)))
		store.Age(2 * remote.Grace)
	}
	refused := func(why string, err error) {
		if t.Helper(); err == nil || !strings.Contains(err.Error(), why) || len(store.Objects(orphan)) == 0 {
			t.Fatalf("want %q, got %v and %v", why, err, store.Objects(orphan))
		}
	}
	topics, errs := controller.node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{
		{Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1}, 1: {2}}},
	}, false)
	testkit.Must(t, errs[0])

	leave()
	testkit.UntilOK(t, "the sweep succeeds", func() error { return sweep(controller) })
	if left := store.Objects(orphan); len(left) > 0 {
		t.Errorf("the sweep left %v", left)
	}
	if controller.node.Wakes()+brokers[1].node.Wakes() > 0 || !controller.node.Asleep(topics[0].ID, 0) {
		t.Error("the sweep woke a partition")
	}

	leave()
	refused("not the controller", sweep(brokers[1]))
	controller.backups.restoring.Store(true)
	refused(errRestoring.Error(), sweep(controller))
	controller.backups.restoring.Store(false)
	brokers[1].stop()
	refused("nothing was deleted", sweep(controller))
	testkit.Until(t, "the partition has no leader", func() bool {
		_, ok := controller.node.Leader(topics[0].ID, 1)
		return !ok
	})
	refused("orders:1 has no leader", sweep(controller))
}

// The other replica stays alive but receives nothing, so the leader cannot know whether it has been deposed.
func TestRuleT4OnlyAConfirmedLeaderListsObjects(t *testing.T) {
	testbed.Simulate(t, testRuleT4OnlyAConfirmedLeaderListsObjects)
}

func testRuleT4OnlyAConfirmedLeaderListsObjects(t *testing.T) {
	store := &remotetest.Memory{}
	brokers := start(t, store, store)
	topics, errs := brokers[0].node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{
		{Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {1, 2}}},
	}, false)
	testkit.Must(t, errs[0])
	list := func(ctx context.Context) error {
		_, err := brokers[0].serveObjects(ctx, []partitionID{{Topic: topics[0].ID}})
		return err
	}
	testkit.UntilOK(t, "the leader lists its objects", func() error { return list(t.Context()) })
	brokers[1].deaf.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if list(ctx) == nil {
		t.Error("a leader without a majority has listed its objects")
	}
}

func TestRuleT4SweepKeepsTheObjectsOfPartitions(t *testing.T) {
	testbed.Simulate(t, testRuleT4SweepKeepsTheObjectsOfPartitions)
}

func testRuleT4SweepKeepsTheObjectsOfPartitions(t *testing.T) {
	store := &remotetest.Memory{}
	brokers := start(t, store, store)
	topics, errs := brokers[0].node.Admin.CreateTopics(t.Context(), []admin.TopicSpec{{
		Name: "orders", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{0: {2}},
		Configs: map[string]string{config.RemoteStorageEnable: "true", "segment.bytes": "524288"},
	}}, false)
	testkit.Must(t, errs[0])
	var p *partition.Partition
	for range 3 {
		testkit.UntilOK(t, "a batch is stored", func() error {
			var ok bool
			if p, ok = brokers[1].node.Partition(topics[0].ID, 0); !ok {
				return partition.ErrNotLeader
			}
			var b record.Builder
			b.Add(time.Now().UnixMilli(), nil, make([]byte, 400<<10))
			pending := p.Append(b.Build(), -1, testkit.Timeout)
			<-pending.Done()
			return pending.Result().Err
		})
	}
	testkit.Until(t, "a segment is uploaded", func() bool { return len(p.Tier().Objects()) > 0 })
	listed := p.Tier().Objects()[0].Key()
	orphan := remote.TopicObjectName(remote.ClusterOf(listed), topics[0].ID, 0, 0, 1, 1)
	testkit.Must(t, store.Put(t.Context(), orphan, remote.Bytes(nil)))
	store.Age(2 * remote.Grace)
	testkit.UntilOK(t, "the sweep succeeds", func() error {
		_, err := brokers[0].Sweep(t.Context())
		return err
	})
	if len(store.Objects(listed)) == 0 || len(store.Objects(orphan)) > 0 {
		t.Errorf("want only %s, got %v", listed, store.Objects(remote.TopicsPrefix(remote.ClusterOf(listed))))
	}
}

// remounted is a store whose first list of tiered objects is empty, as in a directory that is briefly not mounted.
type remounted struct {
	remote.Store
	listed atomic.Bool
}

func (s *remounted) List(ctx context.Context, prefix string, visit func(remote.Object) error) error {
	if prefix == remote.TopicsPrefix(remote.ClusterOf(prefix)) && !s.listed.Swap(true) {
		return nil
	}
	return s.Store.List(ctx, prefix, visit)
}

func TestRuleT4TieredObjectsStayUnlessThePartitionsWereAsked(t *testing.T) {
	testbed.Simulate(t, testRuleT4TieredObjectsStayUnlessThePartitionsWereAsked)
}

func testRuleT4TieredObjectsStayUnlessThePartitionsWereAsked(t *testing.T) {
	store := &remotetest.Memory{}
	b := start(t, &remounted{Store: store})[0]
	tiered := remote.TopicObjectName(b.store.ClusterID(), [16]byte{1}, 0, 0, 1, 1)
	piece := remote.PiecesPrefix(b.store.ClusterID()) + "unused"
	for _, name := range []string{tiered, piece} {
		testkit.Must(t, store.Put(t.Context(), name, remote.Bytes(nil)))
	}
	store.Age(2 * remote.Grace)
	testkit.UntilOK(t, "the sweep succeeds", func() error {
		_, err := b.Sweep(t.Context())
		return err
	})
	if len(store.Objects(tiered)) == 0 || len(store.Objects(piece)) > 0 {
		t.Errorf("want only %s, got %v and %v", tiered, store.Objects(tiered), store.Objects(piece))
	}
}
