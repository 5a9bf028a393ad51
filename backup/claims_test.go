package backup

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/remote"
	"github.com/balsa-broker/balsa/remote/remotetest"
)

func TestRuleT12RestoredClusterKeepsItsRecords(t *testing.T) {
	testbed.Simulate(t, testRuleT12RestoredClusterKeepsItsRecords)
}

func testRuleT12RestoredClusterKeepsItsRecords(t *testing.T) {
	memory := &remotetest.Memory{}
	c := startCluster(t, memory, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	b := c.backUp()
	store := remotetest.NewFaulty(memory)
	r := startCluster(t, store, 1)

	_, err := r.first().Restore(t.Context(), api.RestoreRequest{DryRun: true})
	if claims := memory.Objects(b.Cluster + "/claims/"); err != nil || len(claims) > 0 {
		t.Errorf("a dry run has left %v: %v", claims, err)
	}
	if r.first().RestoredFrom(b.Cluster) {
		t.Error("a dry run counts as a restore")
	}

	store.SetHook(func(op remote.Op, _ string) (fault remotetest.Fault) {
		if op == remote.OpPut {
			fault.Err = remote.ErrRefused
		}
		return fault
	})
	if notes := r.restore(api.RestoreRequest{}).Notes; !strings.Contains(strings.Join(notes, " "), "not be claimed") {
		t.Errorf("a restore from a read-only store has the notes %q", notes)
	}

	// The backup expires, and its owner sweeps, after the restore has begun and before it has downloaded anything.
	var swept atomic.Bool
	node, owner := r.first().node, c.first().store
	store.SetHook(func(remote.Op, string) (fault remotetest.Fault) {
		if !node.Image().Restore.Running() || swept.Swap(true) {
			return fault
		}
		memory.Age(2 * remote.Grace)
		_ = memory.Delete(t.Context(), remote.BackupsPrefix(b.Cluster)+b.ID)
		result, err := owner.Sweep(t.Context(), remote.Sweep{
			Referenced: func(context.Context, []string, func(string)) (bool, error) { return true, nil },
			Confirm:    func(context.Context) error { return nil },
		})
		if err != nil || result.DeletedObjects > 0 {
			t.Errorf("the sweep is %+v: %v", result, err)
		}
		return fault
	})
	r.restore(api.RestoreRequest{Cluster: b.Cluster, Topic: "orders", As: "copy"})
	r.wantValues("copy", 0, "a")

	r.backUp()
	r.restore(api.RestoreRequest{Topic: "orders", As: "own"})
	if !r.first().RestoredFrom(b.Cluster) {
		t.Error("a later restore has erased the source of the first")
	}
}

func TestRestoreInterruptsASweepAndFindsFormerBackups(t *testing.T) {
	testbed.Simulate(t, testRestoreInterruptsASweepAndFindsFormerBackups)
}

func testRestoreInterruptsASweepAndFindsFormerBackups(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 3, "balsa.controller.voters", "3")
	testkit.Until(t, "all brokers vote", func() bool { return len(c.first().node.Voters()) == 3 })
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	c.backUp()
	c.kill()
	_, err := datadir.Recover(datadir.RecoverOptions{DataDir: c.first().dir, Accept: true})
	testkit.Must(t, err)
	c.boot(c.first())
	c.awaitBrokers()

	sweeping, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- c.first().Exclusive(t.Context(), func(ctx context.Context) error {
			close(sweeping)
			<-ctx.Done()
			return ctx.Err()
		})
	}()
	select {
	case <-sweeping:
	case err := <-ended:
		t.Fatal(err)
	}
	c.restore(api.RestoreRequest{Topic: "orders", As: "copy"})
	c.wantValues("copy", 0, "a")
	if err := <-ended; !errors.Is(err, remote.ErrYielded) {
		t.Errorf("the sweep ended with %v", err)
	}
}
