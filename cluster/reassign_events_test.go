package cluster

import (
	"cmp"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/moves"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// eventDrivenNodes starts brokers that neither repeat membership changes nor announce in-sync sets periodically.
func eventDrivenNodes(t *testing.T, count int) []*Node {
	t.Helper()
	var nodes []*Node
	var join []string
	for id := range int32(count) {
		n := timedNode(t, id+1, t.TempDir(), count, timing.Settings{Members: time.Hour, ISRAnnounce: time.Hour}, join...)
		_, gossip := n.Addresses()
		nodes, join = append(nodes, n), append(join, gossip)
	}
	waitReady(t, nodes...)
	return nodes
}

// A move needs no periodic pass, and the moves of one plan share entries of the controller's log.
func TestMovesAreDrivenByEvents(t *testing.T) { awakeAndAsleep(t, testMovesAreDrivenByEvents) }

func testMovesAreDrivenByEvents(t *testing.T, state sleepState) {
	const partitions = 30
	nodes := eventDrivenNodes(t, 4)
	spec := admin.TopicSpec{Name: "t", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{}}
	var moves []admin.Reassignment
	for p := range int32(partitions) {
		spec.Assignment[p] = [][]int32{{1, 2, 3}, {2, 3, 1}}[p%2]
		moves = append(moves, admin.Reassignment{Topic: "t", Partition: p, Nodes: []int32{4, 2, 3}})
	}
	topic := createTopic(t, nodes[0], spec)
	want := produce(t, nodes, topic, 0, 3)
	state.enter(t, nodes, topic)
	leader, _ := nodes[0].Leader(topic.ID, 0)

	before := nodes[0].Image().Version
	for p, err := range nodes[0].Admin.Reassign(ctxFor(t), false, moves...) {
		if err != nil {
			t.Fatalf("partition %d: %v", p, err)
		}
	}
	for p := range int32(partitions) {
		reassigned(t, nodes, topic, p, 4, 2, 3)
		testkit.Until(t, "the new replica is reported as in sync", func() bool {
			return slices.Contains(nodes[0].InSync(topic.ID, p), 4)
		})
	}
	if entries := nodes[0].Image().Version - before; entries >= 2*partitions {
		t.Errorf("%d moves took %d entries of the controller's log", partitions, entries)
	}
	if now, _ := nodes[3].Leader(topic.ID, 0); state == whileAwake && leader.Node == 1 && now.Node != 4 {
		t.Errorf("the removed leader handed over to broker %d, not to the preferred one", now.Node)
	}
	holds(t, nodes[1:], topic, 0, want)
}

// laggingView is a broker whose metadata stays old until it waits for a command of its own.
type laggingView struct {
	*metaclient.Client
	old *meta.Image
}

func (v *laggingView) CurrentImage() (*meta.Image, error) { return cmp.Or(v.old, v.Image()), nil }

func (v *laggingView) Change(ctx context.Context, cmds ...meta.Command) []error {
	v.old = nil
	return v.Client.Change(ctx, cmds...)
}

func TestNewLeaderDoesNotUndoAMove(t *testing.T) { testbed.Simulate(t, testNewLeaderDoesNotUndoAMove) }

func testNewLeaderDoesNotUndoAMove(t *testing.T) {
	nodes := eventDrivenNodes(t, 3)
	topic := placed(t, nodes[0], "t", 1, 2, 3)
	produce(t, nodes, topic, 0, 3)
	reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{1, 3, 2}}, false)
	view := &laggingView{Client: nodes[1].Metadata, old: nodes[0].Image()}
	reassign(t, nodes[0], admin.Reassignment{Topic: "t", Nodes: []int32{2}}, true)
	reassigned(t, nodes, topic, 0, 2)

	n, env := nodes[1], nodes[1].envOfMoves()
	env.Metadata = view
	m := moves.NewReassigner(t.Context(), env, n.tasks, n.sleep.Publisher().AnnounceChanges, n.sleep.Review)
	r, p, _ := n.replicas.Led(meta.PartitionKey{Topic: topic.ID})
	before := p.ConfigurationIndex()
	testkit.Must(t, m.Advance(t.Context(), r))
	if p.ConfigurationIndex() != before {
		t.Errorf("the leader acted on metadata from before the move: %+v", p.Status())
	}
}
