//go:build integration

package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// operate runs a command that asks a broker over HTTP, and returns what it printed.
func operate(ctx context.Context, n *harness.Node, args ...string) (string, error) {
	bin, err := harness.Build()
	if err != nil {
		return "", err
	}
	out, err := exec.CommandContext(ctx, bin, append(args, "--http", n.HTTPAddr)...).CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("balsa %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// ledBy lists the brokers that lead the partitions of a topic.
func ledBy(t *testing.T, c *harness.Cluster, topic string, partitions int32) (ids []int32) {
	t.Helper()
	for p := range partitions {
		id, err := c.Leader(deadline(t, 30*time.Second), topic, p)
		testkit.Must(t, err)
		ids = append(ids, id)
	}
	return ids
}

// A cluster grows from three brokers to four; one is drained, undrained, and another decommissioned, under producers and a reader,
// while the controller is killed. Every acknowledged record is there once, in order, on every replica.
func TestOperateUnderLoad(t *testing.T) {
	t.Parallel()
	const partitions = 6
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: []string{logMoveSteps}})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "operated", partitions, 3, nil))
	load, err := c.StartLoad("operated", partitions, harness.LoadOptions{Readers: 1, Pace: 300 * time.Microsecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))

	_, err = operate(deadline(t, 30*time.Second), c.Nodes[0], "cluster", "decommission", "2")
	if err == nil || !strings.Contains(err.Error(), "Add a broker") {
		t.Fatalf("three replicas on two brokers: %v", err)
	}
	fourth, err := c.Add(4)
	testkit.Must(t, err)
	testkit.Must(t, fourth.Start())
	testkit.Must(t, c.WaitReady(deadline(t, 60*time.Second)))

	out, err := operate(deadline(t, 60*time.Second), fourth, "cluster", "drain", "2", "--wait")
	testkit.Must(t, err)
	t.Log(out)
	leads := func(want bool) func(context.Context) error {
		return func(context.Context) error {
			if leaders := ledBy(t, c, "operated", partitions); slices.Contains(leaders, 2) != want {
				return fmt.Errorf("the leaders are %v", leaders)
			}
			return nil
		}
	}
	until(t, "the drained broker leads nothing", leads(false))
	until(t, "the status says who is drained", func(ctx context.Context) error {
		return says(ctx, c, "up, drained", "cluster", "status")
	})
	testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
	_, err = operate(deadline(t, 30*time.Second), c.Nodes[0], "cluster", "undrain", "2")
	testkit.Must(t, err)
	until(t, "the broker has a leadership again", leads(true))

	// The broker that goes is any of those with replicas; the controller, maybe that very one, dies on the way.
	gone := c.Nodes[rand.IntN(3)]
	ask := fourth
	moves := holdMoves(t, c, load, "operated", moveSteps[rand.IntN(len(moveSteps))])
	out, err = operate(deadline(t, 30*time.Second), ask, "cluster", "decommission", fmt.Sprint(gone.ID))
	testkit.Must(t, err)
	t.Log(out)
	id, err := c.Controller(deadline(t, 20*time.Second))
	testkit.Must(t, err)
	t.Logf("controller %d is killed", id)
	victim := c.Node(id)
	moves.strike(victim.Kill)
	testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
	testkit.Must(t, victim.Start())
	moves.requireMoving()
	moves.release()
	if id == 4 {
		testkit.Must(t, victim.WaitReady(deadline(t, 60*time.Second)))
	}
	out, err = operate(deadline(t, 150*time.Second), ask, "cluster", "decommission", fmt.Sprint(gone.ID), "--wait", "--timeout", "140s")
	testkit.Must(t, err)
	t.Log(out)
	until(t, "all know that the broker is gone", func(ctx context.Context) error {
		brokers, err := c.Brokers(ctx)
		if err == nil && (slices.Contains(brokers, int32(gone.ID)) || len(brokers) != 3) {
			err = fmt.Errorf("the brokers are %v", brokers)
		}
		return err
	})
	testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
	// It knows, and is not let in again with what it has; on an empty disk it is another broker.
	testkit.Must(t, gone.Stop())
	testkit.Must(t, gone.Start())
	until(t, "the broker says why it is kept out", func(context.Context) error {
		return printed(gone, "was decommissioned and cannot register again")
	})
	testkit.Must(t, gone.Stop())
	c.Remove(gone)
	testkit.Must(t, c.WaitReady(deadline(t, 30*time.Second)))
	verifyHistory(t, c, load)
}

// Three brokers are restarted in turn, by SIGTERM: no client sees an error, nothing is lost or doubled. The gap of each restart is
// logged; make benchmarks-all BENCHMARKS="-only rolling" holds it to its promise.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	const partitions = 6
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "rolled", partitions, 3, nil))
	load, err := c.StartLoad("rolled", partitions, harness.LoadOptions{Readers: 1, Pace: time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))
	for round := range rounds(1) {
		for _, n := range c.Nodes {
			load.ResetGaps()
			testkit.Must(t, n.Stop())
			testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
			gap := time.Duration(0)
			for p := range int32(partitions) {
				gap = max(gap, load.Gap(p))
			}
			testkit.Must(t, n.Start())
			testkit.Must(t, c.WaitReady(deadline(t, 60*time.Second)))
			testkit.Must(t, c.WaitCaughtUp(deadline(t, 60*time.Second), "rolled", partitions))
			t.Logf("round %d: broker %d restarted, longest gap %v", round, n.ID, gap.Round(time.Millisecond))
		}
	}
	verifyHistory(t, c, load)
}

// A broker comes back with its id and an empty disk: nothing is to be done but to start it. It is another disk to the others (safety
// rule 1): each of its replicas has a new id, is filled from them, and holds every acknowledged record in the end.
func TestBrokerOnAnEmptyDisk(t *testing.T) {
	t.Parallel()
	const partitions = 4
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "refilled", partitions, 3, nil))
	load, err := c.StartLoad("refilled", partitions, harness.LoadOptions{Readers: 1, Pace: 300 * time.Microsecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))
	for round := range rounds(1) {
		n := c.Nodes[round%3]
		before := voterNames(t, c.Nodes[(round+1)%3])
		testkit.Must(t, n.Kill())
		testkit.Must(t, n.Wipe())
		testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
		testkit.Must(t, n.Start())
		testkit.Must(t, c.WaitReady(deadline(t, 60*time.Second)))
		testkit.Must(t, c.WaitCaughtUp(deadline(t, 90*time.Second), "refilled", partitions))
		after := voterNames(t, c.Nodes[(round+1)%3])
		for p, names := range after {
			for _, name := range names {
				if strings.HasPrefix(name, fmt.Sprintf("%d/", n.ID)) && slices.Contains(before[p], name) {
					t.Errorf("%s: the wiped broker votes under its old name %s", p, name)
				}
			}
			if len(names) != 3 {
				t.Errorf("%s: the voters are %v", p, names)
			}
		}
		testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
	}
	verifyHistory(t, c, load)
}

// Two of a partition's three disks are replaced, while the controller keeps its majority. The status names the cause,
// and its advice restores the partition.
func TestStatusLeadsToTheRecoveryOfAPartition(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	for id := 4; id <= 5; id++ {
		n, err := c.Add(id)
		testkit.Must(t, err)
		testkit.Must(t, n.Start())
	}
	ctx := deadline(t, 3*time.Minute)
	testkit.Must(t, c.WaitReady(ctx))
	testkit.Must(t, says(ctx, c, "created", "topic", "create", "lost", "--replica-assignment", "3:4:5"))
	load, err := c.StartLoad("lost", 1, harness.LoadOptions{Pace: time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(ctx))
	testkit.Must(t, load.Stop(time.Minute))
	testkit.Must(t, says(ctx, c, "every replica is in sync", "cluster", "status", "--check", "--wait"))

	replace := []func(*harness.Node) error{(*harness.Node).Kill, (*harness.Node).Wipe, (*harness.Node).Start}
	for _, step := range replace {
		testkit.Must(t, step(c.Node(4)))
		testkit.Must(t, step(c.Node(5)))
	}
	testkit.Must(t, c.WaitReady(ctx))
	until(t, "the status names the empty disks", func(ctx context.Context) error {
		return says(ctx, c, "on empty disks: lost:0", "cluster", "status", "-o", "json")
	})
	testkit.Must(t, says(ctx, c, "partition recover --all", "cluster", "status"))

	_, err = operate(ctx, c.Nodes[0], "partition", "recover", "--all", "--accept-data-loss")
	testkit.Must(t, err)
	testkit.Must(t, says(ctx, c, "every replica is in sync", "cluster", "status", "--check", "--wait"))
	_, err = load.Finish(ctx)
	testkit.Must(t, err)
}

// voterNames are the voters of each partition of which a broker has a replica.
func voterNames(t *testing.T, n *harness.Node) map[string][]string {
	t.Helper()
	ctx := deadline(t, 20*time.Second)
	replicas, err := n.Replicas(ctx)
	for err != nil && ctx.Err() == nil { // one question waits for a second only
		replicas, err = n.Replicas(ctx)
	}
	testkit.Must(t, err)
	names := map[string][]string{}
	for _, r := range replicas {
		names[fmt.Sprintf("%s-%d", r.Topic, r.Partition)] = r.Voters
	}
	return names
}
