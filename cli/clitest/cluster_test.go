package clitest

import (
	"bytes"
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// After a second broker joins, plan shows the moves, rebalance asks before it makes them, and the next plan is empty.
func TestRebalanceCommand(t *testing.T) {
	t.Parallel()
	address, r := runBroker(t, nil)
	gossip := r.GossipAddress()
	c := commands{t, address}
	c.must("topic create orders -p 6 -r 1")
	c.produce("orders", 3, 100)
	c.must("cluster plan", "the cluster is balanced")
	c.must("cluster rebalance --wait", "every preferred replica leads")
	c.must("cluster nodes", "1 "+c.addr+" -", "up 6 6")
	c.fails("cluster plan --topic none", base.ExitNotFound, `no topic "none"`)
	c.fails("cluster rebalance --exclude 7", base.ExitUsage, "no broker 7")

	testBroker(t, map[string]string{"node.id": "2", "balsa.join": gossip})
	deadline := time.Now().Add(time.Minute)
	for {
		var nodes []operations.Node
		testkit.Must(t, json.Unmarshal([]byte(c.must("cluster nodes -o json")), &nodes))
		if len(nodes) == 2 && nodes[1].Up && nodes[1].Bytes != nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%+v", nodes)
		}
	}
	file := filepath.Join(t.TempDir(), "plan.json")
	c.must("cluster plan --out "+file, "orders 0 1 2", "replicas", "1 6 -> 3 6 -> 3", "3 replicas of 3 partitions to copy")
	c.must("partition reassign --dry-run --file "+file, "orders 0 1 2")
	c.must("cluster plan --exclude 2", "the cluster is balanced")
	c.fails("cluster rebalance", base.ExitUsage, "no answer; use --yes to skip the question")
	c.must("cluster nodes", "up 6 6", "up 0 0")
	c.must("cluster rebalance --yes --wait --max-moves 2 --throttle 50MB", "3 of 3 partitions done", "every preferred replica leads")
	c.must("cluster plan", "the cluster is balanced")
	c.must("cluster nodes", "up 3 3")
	if out := c.must("topic describe orders"); strings.Contains(out, "throttled") {
		t.Errorf("the throttle is still there:\n%s", out)
	}
	c.must("cluster status", "reassigning 0")

	// A longer or shorter list raises and lowers the factor.
	for _, to := range []string{"2,1", "1"} {
		c.must("partition reassign orders:0 --to "+to+" --wait --yes", "all reassignments are done")
		var states []operations.PartitionState
		testkit.Must(t, json.Unmarshal([]byte(c.must("partition list orders -o json")), &states))
		if s := states[0]; humanize.Ints(s.Replicas) != to || s.Leader < 0 {
			t.Errorf("%+v, want brokers %s", s, to)
		}
	}

	// --watch continues until interrupted. It clears the screen only on a terminal.
	ctx, cancel := context.WithCancel(t.Context())
	shown := &shownTwice{done: cancel}
	code := cli.Run(ctx, []string{"balsa", "cluster", "status", "--watch", "--brokers", c.addr}, strings.NewReader(""), shown, shown)
	if code != base.ExitInterrupted || strings.Count(shown.String(), "under-replicated 0") != 2 || strings.Contains(shown.String(), "\x1b") {
		t.Errorf("exit code %d\n%s", code, shown.String())
	}
}

// shownTwice ends a watch that was shown two times.
type shownTwice struct {
	bytes.Buffer
	done func()
}

func (s *shownTwice) Write(b []byte) (int, error) {
	n, err := s.Buffer.Write(b)
	if strings.Count(s.String(), "under-replicated") == 2 {
		s.done()
	}
	return n, err
}
