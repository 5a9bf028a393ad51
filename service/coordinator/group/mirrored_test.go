package group

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// createMirrored creates the topic t with a link.
func (w *stage) createMirrored(link meta.TopicMirror) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.topic["t"] = &meta.Topic{Name: "t", ID: meta.TopicID{1}, Partitions: make([]meta.Partition, 3), Mirror: &link}
}

// mirror commits an offset that a round has read at the given time.
func (w *stage) mirror(offset int64, readAt time.Time, want error) {
	w.t.Helper()
	offsets := []MirroredOffset{{Topic: []byte{1, 15: 0}, Offset: offset, Metadata: []byte("source")}}
	if err := w.c.CommitMirrored(w.t.Context(), "g", offsets, readAt.UnixMilli()); !errors.Is(err, want) {
		w.t.Fatalf("copying offset %d: %v, want %v", offset, err, want)
	}
}

// stored returns the group's offset as a replica has it after restoring a snapshot.
func (w *stage) stored() Offset {
	restored := NewState()
	w.lead.View(func(st *State) {
		if err := restored.Restore(st.Snapshot()); err != nil {
			w.t.Error(err)
		}
	})
	return restored.Group("g").Offsets[Partition{Topic: "t"}]
}

func TestRuleM8MirroredOffsetsHaveNoLeaderEpoch(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.createMirrored(meta.TopicMirror{Synced: 3})
		w.mirror(7, time.Now(), nil)
		if o := w.stored(); o.Offset != 7 || o.LeaderEpoch != -1 || o.Metadata != "source" || !o.Mirrored {
			t.Errorf("stored %+v", o)
		}
	})
}

func TestRuleM9GroupWithMembersIsNotSetBack(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.createMirrored(meta.TopicMirror{Synced: 3})
		w.mirror(7, time.Now(), nil)
		w.mirror(5, time.Now(), nil) // an operator has reset the group in the source
		w.pair()
		w.mirror(3, time.Now(), ErrMoved)
		w.has("t", 5)
	})
}

func TestRuleM9OffsetOfClientIsNotReplaced(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.createMirrored(meta.TopicMirror{Synced: 3})
		w.mirror(7, time.Now(), nil)
		w.txn("t", 8, 1)
		w.mirror(9, time.Now(), ErrMoved)
		w.endTxn(1, false)
		w.code(w.commit(10, nil), nil)
		w.mirror(9, time.Now(), ErrMoved)
		w.mirror(11, time.Now(), ErrMoved)
		w.has("t", 10)
	})
}

func TestReversedMirrorOnlyAdvancesOldOffsets(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.createMirrored(meta.TopicMirror{Adopted: true})
		w.has("t", -1)
		w.code(w.commit(10, nil), nil)
		w.mirror(9, time.Now(), ErrMoved)
		w.mirror(11, time.Now(), nil)
		w.has("t", 11)
		w.createMirrored(meta.TopicMirror{Adopted: true, Phase: meta.MirrorPromoted})
		w.code(w.commit(2, nil), nil) // the group is rewound after the switch back
		w.mirror(11, time.Now(), ErrMoved)
	})
}

func TestLateRoundDoesNotReplaceNewerOffsets(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.createMirrored(meta.TopicMirror{Synced: 3})
		w.mirror(7, time.Now(), nil)
		w.mirror(5, time.Now().Add(-time.Second), errOutdated)
		w.mirror(8, time.Now().Add(time.Hour), nil) // a controller with a wrong clock
		w.mirror(9, time.Now(), nil)
		w.has("t", 9)
	})
}

func TestUnchangedMirroredOffsetIsLoggedOnlyBeforeItExpires(t *testing.T) {
	onStage(t, map[string]string{"offsets.retention.minutes": "60"}, func(w *stage) {
		w.createMirrored(meta.TopicMirror{Synced: 3})
		w.mirror(7, time.Now(), nil)
		first := w.stored()
		time.Sleep(time.Minute)
		w.mirror(7, time.Now(), nil)
		if o := w.stored(); o != first {
			t.Errorf("%+v was logged again as %+v", first, o)
		}
		for range 30 {
			time.Sleep(10 * time.Minute)
			w.has("t", 7)
			w.mirror(7, time.Now(), nil)
		}
	})
}

func TestRuleM10OffsetFetchWaitsForFirstRound(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.createMirrored(meta.TopicMirror{})
		_, code := w.fetched("t")
		w.code(code, kerr.CoordinatorLoadInProgress)
		w.createMirrored(meta.TopicMirror{Synced: 3})
		w.has("t", -1)
		w.createMirrored(meta.TopicMirror{Phase: meta.MirrorOpening}) // a failover during the first copy
		w.has("t", -1)
	})
}

func TestRuleM10EarlyMemberGetsFirstOffset(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.createMirrored(meta.TopicMirror{Synced: 3})
		w.pair()
		w.mirror(6, time.Now(), ErrMoved) // after the first copy, the members may have chosen a position
		w.has("t", -1)
		w.createMirrored(meta.TopicMirror{})
		w.mirror(7, time.Now(), ErrMoved)
		w.has("t", 7)
		w.mirror(5, time.Now(), ErrMoved)
		w.has("t", 7)
	})
}

func TestRuleM10OffsetOfClientDoesNotKeepOutFirstOffsets(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.createMirrored(meta.TopicMirror{})
		w.code(w.commit(10, nil), nil)
		offsets := []MirroredOffset{{Topic: []byte{1, 15: 0}, Offset: 3}, {Topic: []byte{1, 15: 0}, Partition: 1, Offset: 4}}
		if err := w.c.CommitMirrored(w.t.Context(), "g", offsets, time.Now().UnixMilli()); !errors.Is(err, ErrMoved) {
			w.t.Errorf("got %v, want %v", err, ErrMoved)
		}
		w.has("t", 10)
		w.lead.View(func(st *State) {
			if o := st.Group("g").Offsets[Partition{Topic: "t", ID: 1}]; o.Offset != 4 {
				w.t.Errorf("partition 1 has %+v", o)
			}
		})
	})
}
