package cli

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The client asks again for a record's partition when it begins a new batch, and has written its first choice into the record by then. That choice
// is none of the user's: fewer partitions may have a leader now, and the records would all go to one.
func TestPartitionerTakesOnlyTheUsersChoice(t *testing.T) {
	p := newExplicitPartitioner().ForTopic("orders")
	free := &kgo.Record{Partition: -1}
	free.Context = toPartition(t.Context(), free)
	free.Partition = 5
	for range 20 {
		if got := p.Partition(free, 4); got >= 4 || p.RequiresConsistency(free) {
			t.Fatalf("a record without a partition goes to %d of 4", got)
		}
		p.(kgo.TopicPartitionerOnNewBatch).OnNewBatch()
	}
	bound := &kgo.Record{Partition: 3}
	bound.Context = toPartition(t.Context(), bound)
	if got := p.Partition(bound, 6); got != 3 || !p.RequiresConsistency(bound) {
		t.Errorf("a record for partition 3 goes to %d", got)
	}
}
