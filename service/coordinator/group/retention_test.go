package group

import (
	"context"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// weekOfRetention makes offsets expire as they do in Kafka.
var weekOfRetention = map[string]string{"offsets.retention.minutes": "10080"}

func (w *stage) Offsets(context.Context, []meta.PartitionKey) map[meta.PartitionKey]cluster.Offsets {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.starts
}

func TestOffsetLastsAsLongAsItsRecord(t *testing.T) {
	const day = 24 * time.Hour
	onStage(t, nil, func(w *stage) {
		startAt := func(offset int64) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.starts = map[meta.PartitionKey]cluster.Offsets{{Topic: w.topic["t"].ID}: {Start: offset}}
		}
		w.days()
		w.code(w.commit(5, nil), nil)

		// The leader does not answer, and then still has the record.
		time.Sleep(8 * day)
		w.has("t", 5)
		startAt(5)
		time.Sleep(day)
		w.has("t", 5)

		startAt(6)
		time.Sleep(time.Hour)
		w.has("t", -1)
		w.is("Dead", 0)
	})
}
