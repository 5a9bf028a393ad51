//go:build integration

package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// moveSteps are the messages with which a leader begins the steps of a move. They need the setting logMoveSteps.
var moveSteps = []string{"Adding a replica", "Replica has caught up", "Removing a replica"}

const logMoveSteps = "balsa.log.level=debug"

// heldMoves lets faults strike during the moves of a topic on four brokers, which otherwise end within milliseconds.
// A throttle of 0 holds partition 0 throughout. The other partitions advance to a chosen step.
type heldMoves struct {
	t     *testing.T
	c     *harness.Cluster
	topic string
	step  string
	seen  int // how often the step was logged before
}

// holdMoves must be called before the moves begin.
func holdMoves(t *testing.T, c *harness.Cluster, load *harness.Load, topic, step string) *heldMoves {
	t.Helper()
	for range 100 { // A new replica that lacks only a few entries counts as caught up.
		testkit.Must(t, load.WaitAcks(deadline(t, time.Minute)))
	}
	h := &heldMoves{t: t, c: c, topic: topic, step: step}
	h.set("leader.replication.throttled.rate=0")
	h.set("leader.replication.throttled.replicas=*", "--topic", topic)
	h.seen = h.logged()
	return h
}

func (h *heldMoves) set(args ...string) {
	until(h.t, "the throttle is changed", func(ctx context.Context) error {
		_, err := balsa(ctx, h.c, append([]string{"config", "set"}, args...)...)
		return err
	})
}

func (h *heldMoves) logged() (count int) {
	for _, n := range h.c.Nodes {
		log, err := os.ReadFile(n.Log)
		testkit.Must(h.t, err)
		count += bytes.Count(log, []byte(h.step))
	}
	return count
}

// drawTarget returns three brokers, for which at least the partitions 0 and 1 must move.
func (h *heldMoves) drawTarget(rng *rand.Rand) string {
	var shared []int32
	until(h.t, "the earlier moves have ended", func(ctx context.Context) error {
		m, err := h.c.Metadata(ctx, []string{h.topic})
		first, second := m.Topics[h.topic].Partitions[0].Replicas, m.Topics[h.topic].Partitions[1].Replicas
		if len(first) != 3 || len(second) != 3 {
			return errors.Join(err, fmt.Errorf("the replicas are %v and %v", first, second))
		}
		shared = slices.DeleteFunc(first, func(id int32) bool { return !slices.Contains(second, id) })
		return nil
	})
	omitted := shared[rng.IntN(len(shared))]
	to := slices.DeleteFunc([]int32{1, 2, 3, 4}, func(id int32) bool { return id == omitted })
	rng.Shuffle(len(to), func(i, j int) { to[i], to[j] = to[j], to[i] })
	return humanize.Ints(to)
}

// strike causes a fault as soon as a leader has begun the step. The brokers are paused until the fault is in effect.
func (h *heldMoves) strike(fault func() error) {
	if h.step != moveSteps[0] {
		h.set("leader.replication.throttled.replicas=0:1,0:2,0:3,0:4", "--topic", h.topic)
	}
	testkit.Must(h.t, harness.Until(deadline(h.t, time.Minute), time.Millisecond, h.step, func() error {
		if h.logged() == h.seen {
			return errors.New("no leader has logged this step")
		}
		return nil
	}))
	for _, n := range h.c.Nodes {
		testkit.Must(h.t, n.Pause())
	}
	err := fault()
	for _, n := range h.c.Nodes {
		_ = n.Resume() // The fault may have killed it.
	}
	testkit.Must(h.t, err)
	h.t.Logf("the fault struck after %q", h.step)
}

// requireMoving fails the test unless a move has outlasted the faults.
func (h *heldMoves) requireMoving() {
	until(h.t, "a move is still in progress", func(ctx context.Context) error {
		return says(ctx, h.c, h.topic, "partition", "reassignments")
	})
}

func (h *heldMoves) release() { h.set("leader.replication.throttled.rate=1000000000000") }
