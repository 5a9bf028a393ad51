package cluster

import (
	"fmt"
	"testing"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// Any broker can get the start and end offsets of partitions from their leaders. Partitions without a leader are
// omitted.
func TestOffsetsAreAskedOfTheLeaders(t *testing.T) {
	testbed.Simulate(t, testOffsetsAreAskedOfTheLeaders)
}

func testOffsetsAreAskedOfTheLeaders(t *testing.T) {
	nodes, _ := testCluster(t)
	topic := create(t, nodes[0], "orders", 6, 1)
	for part := range int32(6) {
		produce(t, nodes, topic, part, int(part))
	}
	var asked []meta.PartitionKey
	for part := range int32(6) {
		asked = append(asked, meta.PartitionKey{Topic: topic.ID, Partition: part})
	}
	asked = append(asked, meta.PartitionKey{Topic: topic.ID, Partition: 6}, meta.PartitionKey{Topic: meta.TopicID{1}, Partition: 0})
	for _, n := range nodes {
		var got map[meta.PartitionKey]locate.Offsets
		testkit.Until(t, fmt.Sprintf("broker %d knows of six partitions", n.Self()), func() bool { // a leader's answer may come too late
			got = n.Offsets(t.Context(), asked)
			return len(got) == 6
		})
		for part := range int32(6) {
			if o := got[asked[part]]; o.Start != 0 || o.HighWatermark != int64(part) {
				t.Errorf("broker %d, partition %d: %+v", n.Self(), part, o)
			}
		}
	}
	if _, err := locate.AnswerOffsets([]byte("too short"), nodes[0].localOffsets); err == nil {
		t.Error("a question that is cut off was answered")
	}
}
