package group

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// weekOfRetention makes offsets expire as they do in Kafka.
var weekOfRetention = map[string]string{"offsets.retention.minutes": "10080"}

func (w *stage) Offsets(context.Context, []meta.PartitionKey) map[meta.PartitionKey]locate.Offsets {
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
			w.starts = map[meta.PartitionKey]locate.Offsets{{Topic: w.topic["t"].ID}: {Start: offset}}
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

func TestGroupThatOutlastsTheRetentionIsListedAsUnused(t *testing.T) {
	const day = 24 * time.Hour
	onStage(t, nil, func(w *stage) {
		check := func(when string, unused bool) {
			list := func(filter ...string) []kmsg.ListGroupsResponseGroup {
				return w.c.ListGroups(w.t.Context(), &kmsg.ListGroupsRequest{Version: 5, StatesFilter: filter}).Groups
			}
			if got := list("unused"); (len(got) == 1) != unused {
				t.Errorf("%s, the unused groups are %+v, want the group listed: %v", when, got, unused)
			}
			if got := append(list(), list("Empty")...); len(got) != 2 || got[0].GroupState != "Empty" {
				t.Errorf("%s, Kafka's own filters list %+v, want the group as Empty in each", when, got)
			}
			w.shard.lead.View(func(st *State) {
				if got := w.c.UnusedBytes(st); (got == st.Bytes()) != unused {
					t.Errorf("%s, %d of %d bytes are unused, want all of them: %v", when, got, st.Bytes(), unused)
				}
			})
		}
		w.days()
		w.code(w.commit(5, nil), nil)
		time.Sleep(6 * day)
		check("after six days", false)
		time.Sleep(2 * day)
		check("after eight days", true)
		w.has("t", 5)
		w.code(w.commit(5, nil), nil)
		check("after another commit", false)
	})
}
