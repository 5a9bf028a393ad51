package storemaint

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

// foreignBackup is a backup service whose only backup needs an object of the cluster "other".
type foreignBackup struct{ noBackups }

func (*foreignBackup) Referenced(_ context.Context, _ []string, keep func(string)) error {
	keep("other/topics/x")
	return nil
}

// startIn starts a cluster of one broker that sweeps only on request.
func startIn(t *testing.T, dir string, store remote.Store) *broker {
	var started atomic.Pointer[cluster.Node]
	node := clustertest.Start(t, cluster.Options{
		NodeID: 1, BootstrapExpect: 1, DataDir: dir,
		Config: testbed.Config(t, map[string]string{"balsa.remote.sweep.interval.ms": "-1"}),
		Remote: remote.NewClient(store, remote.Options{ClusterID: func() string { return started.Load().ClusterID() }}),
	})
	started.Store(node)
	b := &broker{Service: Start(node, Options{Backups: &foreignBackup{}})}
	t.Cleanup(b.stop)
	testkit.UntilOK(t, "the broker is ready", node.Ready)
	return b
}

func TestRuleT5ClusterOwnsOnlyWhatItHasReplaced(t *testing.T) {
	testbed.Simulate(t, testRuleT5ClusterOwnsOnlyWhatItHasReplaced)
}

func testRuleT5ClusterOwnsOnlyWhatItHasReplaced(t *testing.T) {
	store, dir := &remotetest.Memory{}, t.TempDir()
	remotetest.NewClient(t, store, "other")
	store.Age(remote.Grace)
	b := startIn(t, dir, store)
	testkit.Until(t, "the cluster has its marker", b.marked)
	if _, err := b.TakeOver(t.Context(), "other", false); err == nil ||
		!strings.Contains(err.Error(), "no record of a restore") {
		t.Fatalf("the take-over of an unrelated cluster gives %v", err)
	}

	// A restore by an earlier version has left no claim.
	for _, command := range []meta.Command{
		meta.BeginRestore{ID: "1", Cluster: "other"},
		meta.AdvanceRestore{ID: "1", State: meta.RestoreDone},
	} {
		testkit.Must(t, b.node.Metadata.Change(t.Context(), command)[0])
	}
	hasClaim := func() bool { return len(store.Objects("other/claims/"+b.store.ClusterID())) > 0 }
	testkit.Until(t, "the cluster claims what it needs", hasClaim)
	if _, err := b.PlanTakeOver(t.Context(), "other", false); err != nil {
		t.Errorf("the take-over of a cluster whose objects are in use gives %v", err)
	}

	former, join := b.store.ClusterID(), clustertest.Join(b.node)
	second := clustertest.Start(t, cluster.Options{NodeID: 2, Join: join, Config: testbed.Config(t, nil)})
	third := clustertest.Start(t, cluster.Options{NodeID: 3, Join: join, Config: testbed.Config(t, nil)})
	testkit.Until(t, "all brokers vote", func() bool { return len(b.node.Voters()) == 3 })
	b.stop()
	second.Kill()
	third.Kill()
	_, err := datadir.Recover(datadir.RecoverOptions{DataDir: dir, Accept: true})
	testkit.Must(t, err)
	b = startIn(t, dir, &remotetest.Memory{}) // not mounted
	b.awaitCause(t, remote.NoMarker)
	b.stop()
	b = startIn(t, dir, store)
	testkit.Until(t, "the new ID has a claim too", hasClaim)
	store.Age(remote.TakeOverAfter)
	_, err = b.Sweep(t.Context())
	testkit.Must(t, err)
	got, err := b.Claims(t.Context())
	if err != nil || !slices.Equal(got.TakenOver, []string{former}) || len(got.Claims) != 1 {
		t.Errorf("got %+v: %v", got, err)
	}
}

// A store that fails after the last write of a take-over does not turn that take-over into a refusal.
func TestTakeOverIsReportedAlthoughTheStoreThenFails(t *testing.T) {
	testbed.Simulate(t, func(t *testing.T) {
		store := &remotetest.Memory{}
		remotetest.NewClient(t, store, "other")
		store.Age(remote.Grace)
		faulty := remotetest.NewFaulty(store)
		b := startIn(t, t.TempDir(), faulty)
		testkit.Until(t, "the cluster has its marker", b.marked)

		var written atomic.Bool
		faulty.SetHook(func(op remote.Op, name string) remotetest.Fault {
			if written.Load() {
				return remotetest.Fault{Err: remote.ErrFull}
			}
			written.Store(op == remote.OpPut && strings.HasSuffix(name, "/other"))
			return remotetest.Fault{}
		})
		if owner, err := b.TakeOver(t.Context(), "other", true); err != nil || owner.Warning == "" {
			t.Errorf("the take-over returned %+v and %v, want success with a warning", owner, err)
		}
	})
}
