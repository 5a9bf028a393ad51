package cluster

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/timing"
)

// A move needs no periodic pass, and the moves of one plan share entries of the controller's log.
func TestMovesAreDrivenByEvents(t *testing.T) { awakeAndAsleep(t, testMovesAreDrivenByEvents) }

func testMovesAreDrivenByEvents(t *testing.T, state sleepState) {
	const partitions = 30
	var nodes []*Node
	var join []string
	for id := range int32(4) {
		n := timedNode(t, id+1, t.TempDir(), 4, timing.Settings{Members: 24 * time.Hour}, join...)
		_, gossip := n.Addresses()
		nodes, join = append(nodes, n), append(join, gossip)
	}
	waitReady(t, nodes...)
	spec := TopicSpec{Name: "t", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{}}
	var moves []Reassignment
	for p := range int32(partitions) {
		spec.Assignment[p] = [][]int32{{1, 2, 3}, {2, 3, 1}}[p%2]
		moves = append(moves, Reassignment{Topic: "t", Partition: p, Nodes: []int32{4, 2, 3}})
	}
	topic := createTopic(t, nodes[0], spec)
	want := produce(t, nodes, topic, 0, 3)
	state.enter(t, nodes, topic)
	leader, _ := nodes[0].Leader(topic.ID, 0)

	before := nodes[0].Image().Version
	for p, err := range nodes[0].Reassign(ctxFor(t), false, moves...) {
		if err != nil {
			t.Fatalf("partition %d: %v", p, err)
		}
	}
	for p := range int32(partitions) {
		reassigned(t, nodes, topic, p, 4, 2, 3)
	}
	if entries := nodes[0].Image().Version - before; entries >= 2*partitions {
		t.Errorf("%d moves took %d entries of the controller's log", partitions, entries)
	}
	if now, _ := nodes[3].Leader(topic.ID, 0); state == whileAwake && leader.Node == 1 && now.Node != 4 {
		t.Errorf("the removed leader handed over to broker %d, not to the preferred one", now.Node)
	}
	holds(t, nodes[1:], topic, 0, want)
}
