//go:build integration

package objectstore

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/drill"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var drills = flag.Int("drills", 1, "how often TestDrill runs, with consecutive seeds from $BALSA_SEED on")

// TestDrill backs a busy cluster up while its brokers are killed, deletes all disks, and restores the backup onto
// another number of brokers, one of which is killed during the restore. Even seeds use S3, and odd ones a directory.
func TestDrill(t *testing.T) {
	t.Parallel()
	first, _ := strconv.ParseUint(os.Getenv("BALSA_SEED"), 10, 64)
	for i := range uint64(*drills) {
		t.Run(fmt.Sprint("seed=", first+i), func(t *testing.T) { runDrill(t, first+i) })
	}
}

func runDrill(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	s := []func(*testing.T) store{s3Store, directoryStore}[seed%2](t)
	old := start(t, s.options(3))
	d, err := drill.Start(deadline(t), old.forDrill(),
		drill.Options{Seed: seed, Pace: 30 * time.Millisecond, Tiered: time.Second})
	testkit.Must(t, err)
	defer d.Stop()
	testkit.Must(t, d.AwaitProgress(deadline(t), 20))
	old.backUp() // The next backup reuses its pieces.

	kills, stopKills := context.WithCancel(t.Context())
	defer stopKills()
	killed := make(chan error, 1)
	old.kill(rng)
	go func(rng *rand.Rand) { killed <- old.keepKilling(kills, rng) }(rand.New(rand.NewPCG(seed, 1)))
	testkit.Must(t, d.AwaitProgress(deadline(t), 20))
	before := d.Acknowledged()
	backup := old.backUp()
	stopKills()
	testkit.Must(t, <-killed)
	old.Close()
	d.Stop()
	for _, n := range old.Nodes {
		testkit.Must(t, os.RemoveAll(n.Dir))
	}

	brokers := []int{4, 1, 5, 2}[seed/2%4]
	restored := start(t, s.options(brokers))
	restored.run("backup", "restore", backup.ID)
	time.Sleep(time.Duration(rng.Int64N(int64(300 * time.Millisecond)))) // The kill hits a random step of the restore.
	restored.kill(rng)
	restored.awaitRestore()
	testkit.Must(t, d.Check(deadline(t), restored.forDrill(), before))
	t.Logf("restored onto %d brokers: %v", brokers, before)

	// This backup refers to the tiered records of both clusters.
	restored.run("backup", "verify", restored.backUp().ID)
}

func (c cluster) forDrill() drill.Cluster {
	return drill.Cluster{Brokers: len(c.Nodes), Dial: func(ctx context.Context, id int32) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", c.Node(id).KafkaAddr)
	}}
}

// kill kills a random broker and starts it again, without waiting until it is ready.
func (c cluster) kill(rng *rand.Rand) {
	c.t.Helper()
	testkit.Must(c.t, restart(c.Nodes[rng.IntN(len(c.Nodes))]))
}

func restart(n *harness.Node) error {
	if err := n.Kill(); err != nil {
		return err
	}
	return n.Start()
}

// keepKilling kills and restarts one broker at a time until ctx ends. The pauses grow, so that a backup can complete on
// a slow machine.
func (c cluster) keepKilling(ctx context.Context, rng *rand.Rand) error {
	for longest := time.Second; ; longest += longest / 4 {
		err := c.WaitReady(ctx)
		pause := time.Millisecond + time.Duration(rng.Int64N(int64(longest)))
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
		if err == nil {
			err = restart(c.Nodes[rng.IntN(len(c.Nodes))])
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
}

func (c cluster) awaitRestore() {
	c.t.Helper()
	until(c.t, "the restore is done", func(ctx context.Context) error {
		status, err := api.Client{Root: "http://" + c.Nodes[0].HTTPAddr}.BackupStatus(ctx)
		if err == nil && (status.Restore == nil || status.Restore.State != api.JobDone) {
			err = fmt.Errorf("the restore is %+v", status.Restore)
		}
		return err
	})
}
