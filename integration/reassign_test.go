//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// balsa runs the command line against a cluster and returns what it printed. A busy machine may keep it from an answer for longer than
// the half minute that a person would wait.
func balsa(ctx context.Context, c *harness.Cluster, args ...string) (string, error) {
	bin, err := harness.Build()
	if err != nil {
		return "", err
	}
	all := append(slices.Clone(args), "--brokers", strings.Join(c.Bootstrap(), ","))
	if !slices.Contains(args, "--timeout") {
		all = append(all, "--timeout", "2m")
	}
	out, err := exec.CommandContext(ctx, bin, all...).CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("balsa %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// reassign gives a topic other replicas. That is refused while one of their brokers is not alive, as one that stood still for a moment.
func reassign(ctx context.Context, c *harness.Cluster, args ...string) (string, error) {
	for {
		out, err := balsa(ctx, c, append([]string{"partition", "reassign", "--yes"}, args...)...)
		if err == nil || ctx.Err() != nil || !strings.Contains(out, "is not alive") && !strings.Contains(out, "unknown broker") {
			return out, err
		}
		time.Sleep(300 * time.Millisecond)
	}
}

// reassigned waits until no reassignment is under way.
func reassigned(t *testing.T, c *harness.Cluster) {
	t.Helper()
	until(t, "all reassignments are done", func(ctx context.Context) error {
		return says(ctx, c, "no reassignment is under way", "partition", "reassignments")
	})
}

// says runs a command and returns an error if the output does not hold a text.
func says(ctx context.Context, c *harness.Cluster, text string, args ...string) error {
	out, err := balsa(ctx, c, args...)
	if err == nil && !strings.Contains(out, text) {
		err = fmt.Errorf("%q is not in\n%s", text, out)
	}
	return err
}

// Partitions move over four brokers, by the command line, while producers and a reader work and brokers die, the controller
// among them. Every move ends, and every acknowledged record is there once, in order, on every replica.
func TestReassignUnderLoad(t *testing.T) {
	t.Parallel()
	const partitions = 3
	c := harness.StartForTest(t, harness.Options{Nodes: 4, Set: []string{logMoveSteps}})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "moved", partitions, 3, nil))
	load, err := c.StartLoad("moved", partitions, harness.LoadOptions{Readers: 1, Pace: 300 * time.Microsecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))
	rnd := rand.New(rand.NewPCG(seed(t), 1))
	for round := range rounds(3) {
		moves := holdMoves(t, c, load, "moved", moveSteps[round%len(moveSteps)])
		out, err := reassign(deadline(t, 30*time.Second), c, "moved", "--to", moves.drawTarget(rnd))
		testkit.Must(t, err)
		t.Logf("round %d\n%s", round, out)
		victim := c.Nodes[rnd.IntN(4)]
		if round%2 == 0 { // what drives the metadata
			id, err := c.Controller(deadline(t, 20*time.Second))
			testkit.Must(t, err)
			victim = c.Node(id)
		}
		t.Logf("broker %d is killed", victim.ID)
		moves.strike(victim.Kill)
		time.Sleep(time.Duration(rnd.IntN(1500)) * time.Millisecond)
		testkit.Must(t, victim.Start())
		moves.requireMoving()
		moves.release()
		testkit.Must(t, c.WaitReady(deadline(t, 30*time.Second)))
		reassigned(t, c)
		testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
	}
	// Back to all of the brokers, so that the replicas can be compared.
	_, err = reassign(deadline(t, 100*time.Second), c, "moved", "--to", "1,2,3,4", "--wait", "--timeout", "90s")
	testkit.Must(t, err)
	var out string
	until(t, "the preferred brokers are elected", func(ctx context.Context) (err error) { // refused while the preferred broker stands still
		out, err = balsa(ctx, c, "partition", "elect-leader", "moved")
		return err
	})
	t.Log(out)
	// An elected leader serves when its first entry is committed, and is known a moment after.
	until(t, "every partition is well", func(ctx context.Context) error {
		out, err := balsa(ctx, c, "partition", "list", "moved")
		if err == nil && strings.Count(out, " ok\n") != partitions {
			err = errors.New(out)
		}
		return err
	})
	verifyHistory(t, c, load)
}

// While partitions move, a broker or a link is cut off, and another broker is killed and comes back, in an order and at moments that
// the seed draws; now and then the moves are cancelled. When the cut is healed every move ends, and every acknowledged record is there
// once, on every replica.
func TestReassignUnderCutAndKill(t *testing.T) {
	t.Parallel()
	if err := harness.NetworkUnavailable(); err != nil {
		t.Skip(err)
	}
	net, err := harness.NewNetwork()
	testkit.Must(t, err)
	t.Cleanup(net.Close)
	const partitions = 3
	drawn := seed(t)
	c := harness.StartForTest(t, harness.Options{Nodes: 4, Net: net, Set: []string{logMoveSteps}})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "moved", partitions, 3, nil))
	load, err := c.StartLoad("moved", partitions, harness.LoadOptions{Readers: 1, Pace: 2 * time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))
	cuts := []struct {
		name string
		cut  func(a, b int) error
	}{
		{"is isolated", func(a, _ int) error { return net.Isolate(a) }},
		{"is not heard", func(a, _ int) error { return net.Mute(a) }},
		{"is cut off from", net.Cut},
		{"is not heard by", net.CutOneWay},
	}
	for round := range rounds(1) {
		rng := rand.New(rand.NewPCG(drawn, uint64(round)))
		pause := func() { time.Sleep(time.Duration(rng.IntN(2000)) * time.Millisecond) }
		moves := holdMoves(t, c, load, "moved", moveSteps[rng.IntN(len(moveSteps))])
		to := moves.drawTarget(rng)
		_, err := reassign(deadline(t, 30*time.Second), c, "moved", "--to", to)
		testkit.Must(t, err)
		who, how := rng.Perm(4), cuts[rng.IntN(len(cuts))]
		cut, victim := who[0]+1, c.Nodes[who[1]]
		if rng.IntN(2) == 0 {
			id, err := c.Controller(deadline(t, 20*time.Second))
			testkit.Must(t, err)
			if int(id) != cut {
				victim = c.Node(id)
			}
		}
		other := who[1+rng.IntN(3)] + 1
		t.Logf("%s round %d: to %s; %d %s %d; %d is killed", time.Now().UTC().Format("15:04:05.000"), round, to, cut, how.name, other, victim.ID)
		cutOff := func() error { return how.cut(cut, other) }
		faults := []func() error{cutOff, victim.Kill, victim.Start}
		if rng.IntN(2) == 0 {
			faults = []func() error{victim.Kill, victim.Start, cutOff}
		}
		moves.strike(faults[0])
		for _, next := range append(faults[1:], net.Heal) {
			pause()
			testkit.Must(t, next())
		}
		moves.requireMoving()
		if rng.IntN(4) == 0 {
			out, err := balsa(deadline(t, 30*time.Second), c, "partition", "reassign", "--cancel")
			testkit.Must(t, err)
			t.Log(out)
		}
		moves.release()
		testkit.Must(t, c.WaitReady(deadline(t, time.Minute)))
		reassigned(t, c)
		testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
	}
	_, err = reassign(deadline(t, 100*time.Second), c, "moved", "--to", "1,2,3,4", "--wait")
	testkit.Must(t, err)
	verifyHistory(t, c, load)
}

// A throttled move by the command line: it takes its time, tells its progress, its rate can be changed meanwhile, and nothing of the
// throttle is left afterwards.
func TestReassignThrottled(t *testing.T) {
	t.Parallel()
	const size = 24 << 20
	c := harness.StartForTest(t, harness.Options{Nodes: 4})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "slow", 2, 3, nil))
	_, err := reassign(deadline(t, 60*time.Second), c, "slow", "--to", "1,2,3", "--wait")
	testkit.Must(t, err)
	cl, err := c.Client(kgo.DefaultProduceTopic("slow"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	testkit.Must(t, err)
	defer cl.Close()
	for i := range size >> 18 {
		cl.Produce(deadline(t, time.Minute), &kgo.Record{Partition: int32(i % 2), Value: make([]byte, 1<<18)}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
	}
	testkit.Must(t, cl.Flush(deadline(t, time.Minute)))
	began := time.Now()
	out, err := reassign(deadline(t, 30*time.Second), c, "slow", "--to", "2,3,4", "--throttle", "250KB") // 100 seconds
	testkit.Must(t, err)
	if !strings.Contains(out, "--remove-throttle") {
		t.Errorf("nothing is said of the rates that stay:\n%s", out)
	}
	ctx := deadline(t, 30*time.Second)
	for { // until a part is copied
		out, err = balsa(ctx, c, "partition", "reassignments", "-o", "json")
		testkit.Must(t, err)
		var moves []struct {
			Copied int64 `json:"bytes_copied"`
			Left   int64 `json:"bytes_left"`
		}
		testkit.Must(t, json.Unmarshal([]byte(out), &moves))
		if len(moves) != 2 {
			t.Fatalf("at 250 KB/s it cannot be done after %v:\n%s", time.Since(began), out)
		}
		if moves[0].Copied > 1<<19 && moves[1].Copied > 1<<19 {
			if moves[0].Left < 5<<20 || moves[0].Copied+moves[0].Left < 12<<20 {
				t.Errorf("of 12 MiB: %+v", moves[0])
			}
			break
		}
		time.Sleep(200 * time.Millisecond)
	}
	out, err = balsa(deadline(t, 30*time.Second), c, "topic", "describe", "slow")
	testkit.Must(t, err)
	if !strings.Contains(out, "follower.replication.throttled.replicas") {
		t.Errorf("the topic is not throttled:\n%s", out)
	}
	out, err = reassign(deadline(t, 30*time.Second), c, "--throttle", "500MB")
	testkit.Must(t, err)
	out2, err := balsa(deadline(t, 60*time.Second), c, "partition", "reassignments", "--watch")
	testkit.Must(t, err)
	t.Logf("%s%s", out, out2)
	if took := time.Since(began); took > 80*time.Second {
		t.Errorf("it took %v, as if the rate had not been changed", took)
	}
	until(t, "the topic is not throttled any more", func(ctx context.Context) error {
		out, err := balsa(ctx, c, "topic", "describe", "slow")
		if err == nil && strings.Contains(out, "throttled.replicas") {
			err = errors.New(out)
		}
		return err
	})
	unthrottled := func() {
		until(t, "the throttles are removed", func(ctx context.Context) (err error) { // the controller may stand still for a moment, or be gone
			out, err = balsa(ctx, c, "partition", "reassign", "--remove-throttle")
			return err
		})
		if !strings.Contains(out, "brokers 1,2,3,4") {
			t.Fatal(out)
		}
	}
	unthrottled()
	out, err = reassign(deadline(t, 60*time.Second), c, "slow", "--to", "1,2,3", "--throttle", "100MB", "--wait")
	testkit.Must(t, err)
	t.Log(out)
	if strings.Contains(out, "--remove-throttle") || !strings.Contains(out, "all reassignments are done") {
		t.Error(out)
	}
	testkit.Must(t, c.Node(4).Kill())
	unthrottled() // of who is down, too
}
