package backup

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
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
	if r.first().claims.RestoredFrom(b.Cluster) {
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

	store.SetHook(r.expireDuringRestore(memory, c.first().store))
	r.restore(api.RestoreRequest{Cluster: b.Cluster, Topic: "orders", As: "copy"})
	r.wantValues("copy", 0, "a")

	r.backUp()
	r.restore(api.RestoreRequest{Topic: "orders", As: "own"})
	if !r.first().claims.RestoredFrom(b.Cluster) {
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

	testkit.Until(t, "the status shows the backup", func() bool { return c.status().LastComplete != nil })

	sweeping, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- c.first().claims.Exclusive(t.Context(), func(ctx context.Context) error {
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

func TestRuleT12RestoreOfATopicClaimsTheOffsetsLog(t *testing.T) {
	testbed.Simulate(t, testRuleT12RestoreOfATopicClaimsTheOffsetsLog)
}

func testRuleT12RestoreOfATopicClaimsTheOffsetsLog(t *testing.T) {
	memory := &remotetest.Memory{}
	c := startCluster(t, memory, 1)
	c.createTopic("orders", 1)
	c.produce("orders", 0, "a")
	c.backUp() // so that the offsets do not share an object with the records
	c.commitOffset("billing", "orders", 1)
	b := c.backUp()
	store := remotetest.NewFaulty(memory)
	r := startCluster(t, store, 1)
	store.SetHook(r.expireDuringRestore(memory, c.first().store))
	r.restore(api.RestoreRequest{Cluster: b.Cluster, Topic: "orders"})
	r.wantOffset("billing", "orders", 1)
}

// expireDuringRestore returns a hook for the cluster's store. After a restore has begun, and before it has downloaded
// anything, the owner's backups expire and the owner sweeps.
func (c *testCluster) expireDuringRestore(
	memory *remotetest.Memory, owner *remote.Client,
) func(remote.Op, string) remotetest.Fault {
	ctx, node := c.t.Context(), c.first().node
	sweep := sync.OnceFunc(func() {
		memory.Age(2 * remote.Grace)
		for _, o := range memory.Objects(remote.BackupsPrefix(owner.ClusterID())) {
			_ = memory.Delete(ctx, o.Name)
		}
		_, err := owner.Sweep(ctx, remote.Sweep{
			Referenced: func(context.Context, []string, func(string)) (bool, error) { return true, nil },
			Confirm:    func(context.Context) error { return nil },
		})
		if err != nil {
			c.t.Errorf("the sweep failed: %v", err)
		}
	})
	return func(remote.Op, string) remotetest.Fault {
		if node.Image().Restore.Running() {
			sweep()
		}
		return remotetest.Fault{}
	}
}
