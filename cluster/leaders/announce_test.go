package leaders

import (
	"context"
	"log/slog"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// Rule 21: a leader of a topic that was deleted is none of a topic of the same name.
func TestRule21LeadersAreOfATopicID(t *testing.T) {
	tab := NewTable()
	tab.put(&Leadership{Key: meta.PartitionKey{Topic: meta.TopicID{1}, Partition: 0}, Node: 1, Epoch: 5})
	for i := range 1000 { // of each shard
		if l, ok := tab.Get(meta.PartitionKey{Topic: meta.TopicID{2, byte(i), byte(i >> 8)}, Partition: 0}); ok {
			t.Fatalf("another topic is led by %d", l.Node)
		}
	}
}

// pulledFrom answers the calls of a pull from another announcer.
type pulledFrom struct{ *Announcer }

func (h pulledFrom) Call(_ context.Context, _ int32, _ wire.Kind, payload []byte) ([]byte, error) {
	return h.AnswerChanges(payload)
}

func (h pulledFrom) Peers() []int32 { return nil }

func (h pulledFrom) IsAlive(int32) bool { return true }

// Rule 21: a broker that joins learns the partitions' leaders from a peer.
func TestRule21LeadersArePulled(t *testing.T) {
	old := NewAnnouncer(t.Context(), nil, nil, NewTable(), 1, timing.Settings{}, func(*Leadership) {}, slog.New(slog.DiscardHandler))
	for i := range 3000 {
		old.table.put(&Leadership{Key: meta.PartitionKey{Topic: meta.TopicID{byte(i), byte(i >> 8)}, Partition: 0}, Node: int32(i % 3), Epoch: 1, InSync: make([]int32, 50)})
	}
	fresh := NewAnnouncer(t.Context(), pulledFrom{old}, pulledFrom{old}, NewTable(), 2, timing.Settings{}, func(*Leadership) {}, slog.New(slog.DiscardHandler))
	fresh.Pull(1)
	fresh.wg.Wait()
	for node := range int32(3) {
		n1, d1 := old.table.digest(node)
		n2, d2 := fresh.table.digest(node)
		if node == 2 { // what it led itself was before it began
			n1, d1 = 0, 0
		}
		if n1 != n2 || d1 != d2 {
			t.Errorf("node %d: %d leaderships, pulled %d", node, n1, n2)
		}
	}
}
