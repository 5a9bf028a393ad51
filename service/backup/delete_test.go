package backup

import (
	"context"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

func wantFailure(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want %q", err, text)
	}
}

func TestRuleT18CancellingDeletesNoNewRecord(t *testing.T) {
	testbed.Simulate(t, testRuleT18CancellingDeletesNoNewRecord)
}

func testRuleT18CancellingDeletesNoNewRecord(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 3)
	c.createTopic("orders", 3) // partition 0 is damaged, and partition 2 is empty
	c.produce("orders", 0, "a")
	c.produce("orders", 1, "b")
	damaged := c.table(c.backUp())["orders-0"].Pieces[0]
	store.Flip(damaged.Object, damaged.Offset)
	_, err := c.first().Restore(t.Context(), api.RestoreRequest{Topic: "orders", As: "copy"})
	testkit.Must(t, err)
	c.awaitProblem(damaged.Object)
	c.wantValues("copy", 1, "b")
	plan, err := c.brokers[1].PlanCancel(t.Context())
	testkit.Must(t, err)
	wantNote(t, plan, "can already write")

	refused := func(text string) {
		t.Helper()
		_, err := c.first().PlanCancel(t.Context())
		wantFailure(t, err, text)
		_, err = c.first().CancelRestore(t.Context())
		wantFailure(t, err, text)
	}
	c.produce("copy", 1, "c", "d")
	refused("2 new records")
	c.produce("copy", 2, "e")
	refused("3 new records")
	c.brokers[1].kill()
	c.brokers[2].kill()
	refused("an unknown number")
	c.deleteTopic("copy")
	testkit.Until(t, "the restore ends", func() bool { return c.status().Restore.State == api.JobCancelled })
}

func TestRuleT19DeletionHarmsNothingElse(t *testing.T) {
	testbed.Simulate(t, testRuleT19DeletionHarmsNothingElse)
}

func testRuleT19DeletionHarmsNothingElse(t *testing.T) {
	store := &remotetest.Memory{}
	c := startCluster(t, store, 1)
	remove := func(b *api.Backup, dryRun bool, effect string) {
		t.Helper()
		if d, err := c.first().Delete(t.Context(), b.ID, dryRun); err != nil || !strings.Contains(d.Effect, effect) {
			t.Fatalf("got %+v, want %q: %v", d, effect, err)
		}
	}
	refused := func(on *testCluster, b *api.Backup, text string) {
		t.Helper()
		for _, dryRun := range []bool{true, false} {
			_, err := on.first().Delete(t.Context(), b.ID, dryRun)
			wantFailure(t, err, text)
		}
	}
	sweep := func() {
		store.Age(2 * remote.Grace)
		_, err := c.first().store.Sweep(t.Context(), remote.Sweep{
			Referenced: func(ctx context.Context, clusters []string, keep func(string)) (bool, error) {
				return true, c.first().claims.Referenced(ctx, clusters, keep)
			},
			Confirm: func(context.Context) error { return nil },
		})
		testkit.Must(t, err)
	}
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	first := c.backUp()
	remove(first, true, "no other complete backup")
	c.produce("orders", 0, "b")
	second := c.backUpWith(stepUpload, func() { refused(c, first, "a backup, a verification") }).Backup
	remove(second, true, "is then "+first.ID)
	store.Flip(remote.BackupsPrefix(first.Cluster)+first.ID, 30)
	remove(first, false, "cannot be read")
	refused(c, first, api.NoBackup)
	sweep()

	// Both clusters restore the second backup, and wait for a piece that it has shared with the first.
	other, piece := startCluster(t, store, 1), c.table(second)["orders-0"].Pieces[0]
	refused(other, second, "another cluster")
	store.Flip(piece.Object, piece.Offset)
	c.deleteTopic("orders")
	for _, r := range []*testCluster{c, other} {
		_, err := r.first().Restore(t.Context(), api.RestoreRequest{Backup: second.ID, Topic: "orders"})
		testkit.Must(t, err)
		r.awaitProblem(piece.Object)
	}
	refused(c, second, "a restore is running")
	_, err := c.first().CancelRestore(t.Context())
	testkit.Must(t, err)
	remove(second, false, "this cluster lacks: orders")
	if last := c.status().Last; last != nil {
		t.Errorf("the status shows %+v", last)
	}
	sweep()
	store.Flip(piece.Object, piece.Offset)
	other.awaitRestore()
	other.wantValues("orders", 0, "a", "b")

	_, err = c.first().store.Release(t.Context(), other.image().ClusterID, false)
	testkit.Must(t, err)
	sweep()
	if left := store.Objects(remote.PiecesPrefix(first.Cluster)); len(left) > 0 {
		t.Errorf("the store still has %v", left)
	}
}
