package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/kafka"
	"github.com/balsa-broker/balsa/operations"
)

// What the brokers tell becomes a plan: drained brokers are left alone, those that leave are emptied, partitions count where they
// are on their way to, and the file is one that partition reassign reads.
func TestPlanOfView(t *testing.T) {
	node := func(id int32, up, drained, leaving bool) operations.Node {
		return operations.Node{ID: id, Up: up, NodeInfo: kafka.NodeInfo{Drained: drained, Leaving: leaving}}
	}
	v := &operations.View{
		Nodes: []operations.Node{node(1, true, false, false), node(2, true, false, false), node(3, true, true, false), node(4, true, false, true), node(5, false, false, false)},
		Partitions: []operations.PartitionState{
			{Topic: "t", Partition: 0, Leader: 1, Replicas: []int32{1}, Sizes: map[int32]int64{1: 10}},
			{Topic: "t", Partition: 1, Leader: 3, Replicas: []int32{3}},
			{Topic: "t", Partition: 2, Leader: 4, Replicas: []int32{4}, Sizes: map[int32]int64{4: 30}},
			{Topic: "t", Partition: 3, Leader: 5, Replicas: []int32{5}},
			{Topic: "t", Partition: 4, Leader: 1, Replicas: []int32{2, 1}, Adding: []int32{2}, Removing: []int32{1}},
			{Topic: "t", Partition: 5, Leader: -1, Replicas: []int32{4}},
			{Topic: "u", Partition: 0, Leader: 4, Replicas: []int32{4}},
		},
	}
	o := operations.PlanOptions{Topics: []string{"t"}}
	p, err := o.Plan(v)
	if err != nil {
		t.Fatal(err)
	}
	if len(p.Moves) != 1 || p.Moves[0].Partition != 2 || p.Moves[0].Bytes != 30 || p.Moves[0].Reasons[0] != "leaving" {
		t.Errorf("%+v", p.Moves)
	}
	file := filepath.Join(t.TempDir(), "plan.json")
	if err := writePlan(file, p.Moves); err != nil {
		t.Fatal(err)
	}
	moves, err := readMoves(cli.NewContext(cli.NewApp(), nil, nil), file)
	if err != nil || len(moves) != 1 || moves[0].Name() != "t:2" || !slices.Equal(moves[0].To, p.Moves[0].To) {
		t.Errorf("%+v, %v", moves, err)
	}
	o.Exclude = []int32{4}
	if p, err := o.Plan(v); err != nil || len(p.Moves) > 0 {
		t.Errorf("%+v, %v", p.Moves, err)
	}
	if _, err := (&operations.PlanOptions{Exclude: []int32{6}}).Plan(v); exitCode(err) != exitUsage {
		t.Error(err)
	}
	if _, err := (&operations.PlanOptions{Topics: []string{"x"}}).Plan(v); exitCode(err) != exitNotFound {
		t.Error(err)
	}
}

func TestPrintNodes(t *testing.T) {
	now := time.UnixMilli(10_000_000)
	size := int64(2048)
	var out bytes.Buffer
	err := printNodes(&out, []operations.Node{
		{ID: 1, Address: "a:9092", Rack: "r1", Up: true, NodeInfo: kafka.NodeInfo{Version: "1.2", Drained: true}, Leads: 3, Replicas: 4, Bytes: &size},
		{ID: 2, Address: "b:9092", NodeInfo: kafka.NodeInfo{Down: now.Add(-90 * time.Second)}},
	}, now)
	want := "BROKER ADDRESS RACK VERSION STATE LEADS REPLICAS BYTES FREE 1 a:9092 r1 1.2 up, drained 3 4 2.0 KiB - 2 b:9092 - - down, for 1m30s 0 0 - -"
	if got := squeezed(out.String()); err != nil || got != want {
		t.Errorf("%q, %v", got, err)
	}
}

// One broker becomes two: a plan shows what would move, a question is asked before it does, and afterwards nothing is left to do.
func TestRebalanceCommand(t *testing.T) {
	address, r := runBroker(t, nil)
	gossip := r.GossipAddress()
	c := commands{t, address}
	c.must("topic create orders -p 6 -r 1")
	c.produce("orders", 3, 100)
	c.must("cluster plan", "the cluster is even")
	c.must("cluster rebalance --wait", "every preferred replica leads")
	c.must("cluster nodes", "1 "+c.addr+" -", "up 6 6")
	c.fails("cluster plan --topic none", exitNotFound, `no topic "none"`)
	c.fails("cluster rebalance --exclude 7", exitUsage, "no broker 7")

	testBroker(t, map[string]string{"node.id": "2", "balsa.join": gossip})
	deadline := time.Now().Add(time.Minute)
	for {
		var nodes []operations.Node
		if err := json.Unmarshal([]byte(c.must("cluster nodes -o json")), &nodes); err != nil {
			t.Fatal(err)
		}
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
	c.must("cluster plan --exclude 2", "the cluster is even")
	c.fails("cluster rebalance", exitUsage, "nobody answered; --yes does it without a question")
	c.must("cluster nodes", "up 6 6", "up 0 0")
	c.must("cluster rebalance --yes --wait --max-moves 2 --throttle 50MB", "3 of 3 partitions done", "every preferred replica leads")
	c.must("cluster plan", "the cluster is even")
	c.must("cluster nodes", "up 3 3")
	if out := c.must("topic describe orders"); strings.Contains(out, "throttled") {
		t.Errorf("the throttle is still there:\n%s", out)
	}
	c.must("cluster status", "reassigning 0")

	// A longer or shorter list raises and lowers the factor.
	for _, to := range []string{"2,1", "1"} {
		c.must("partition reassign orders:0 --to "+to+" --wait", "all reassignments are done")
		var states []operations.PartitionState
		if err := json.Unmarshal([]byte(c.must("partition list orders -o json")), &states); err != nil {
			t.Fatal(err)
		}
		if s := states[0]; words.Ints(s.Replicas) != to || s.Leader < 0 {
			t.Errorf("%+v, want brokers %s", s, to)
		}
	}

	// --watch goes on until it is interrupted. Its pages replace one another only on a terminal.
	ctx, cancel := context.WithCancel(t.Context())
	shown := &shownTwice{done: cancel}
	code := run(ctx, []string{"balsa", "cluster", "status", "--watch", "--brokers", c.addr}, strings.NewReader(""), shown, shown)
	if code != exitInterrupted || strings.Count(shown.String(), "under-replicated 0") != 2 || strings.Contains(shown.String(), "\x1b") {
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
