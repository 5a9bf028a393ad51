package pop

import (
	"bytes"
	"encoding/hex"
	"maps"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
)

func expectEqual(t *testing.T, got, want *ledger) {
	t.Helper()
	if got == nil || got.group != want.group || got.next != want.next || !maps.Equal(got.open, want.open) {
		t.Fatalf("the ledger is %.2000v, want %.2000v", got, want)
	}
}

// storedItem has each command, as feature level 25 writes it. It must never change.
const storedItem = "01" + "0000000000000007" + "0167" + "00" + "ffffffffffffffff7f" + // clear: all of ledger 7, group g
	"02" + "0000000000000007" + "0a" + "03" + // write: next 10, three changes
	"06" + "06" + "02" + "d00f" + "0000000000000005" + "0000000000000009" + // 3: two deliveries, due 1000, lane, holder
	"02" + "04" + "00" + "cf0f" + "0000000000000000" + // 4: waits in the same lane
	"02" + "01" + // 5: settled
	"01" + "0000000000000008" + "0168" + "00" + "00" + // clear: ledger 8
	"01" + "0000000000000009" + "0169" + "00" + "00" + // clear: ledger 9
	"03" + "0000000000000008" + // drop
	"04" + "02" + "0000000000000007" + "0000000000000008" // roster

func TestStoredItem(t *testing.T) {
	item, err := hex.DecodeString(storedItem)
	testkit.Must(t, err)
	var all ledgers
	testkit.Must(t, all.Apply(item))

	want := map[int64]state{3: {due: 1000, lane: 5, holder: 9, deliveries: 2}, 4: {lane: 5}}
	expectEqual(t, all.byID[7], &ledger{group: "g", next: 10, open: want})
	if len(all.byID) != 1 {
		t.Errorf("there are %d ledgers, want 1", len(all.byID))
	}
}

// A leader can fail between the items of one change, or of one snapshot.
func TestNoPrefixOfItemsSettlesAMessage(t *testing.T) {
	s, replica := newSchedule(&ledger{id: 7, group: "g"}), ledgers{}
	testkit.Must(t, replica.Apply(wholeItems(&s.ledger)[0]))
	for offset := range int64(2*maxChanges + 5) {
		s.next = offset + 1
		s.put(offset, state{
			due: 1<<50 + offset%2<<49, lane: uint64(offset), holder: HolderID(offset),
			deliveries: 60_000,
		})
	}

	for _, item := range append(s.takeItems(), wholeItems(&s.ledger)...) {
		testkit.Must(t, replica.Apply(item))
		if l := replica.byID[7]; int64(len(l.open)) != l.next || len(item) > partition.MaxCommand/2 {
			t.Fatalf("after an item of %d bytes, %d of %d messages are open", len(item), len(l.open), l.next)
		}
	}
	expectEqual(t, replica.byID[7], &s.ledger)
}

// Compaction removes the items before a snapshot in any order.
func TestSnapshotReplacesAnyState(t *testing.T) {
	want := &ledger{id: 7, group: "g", next: 9, open: map[int64]state{5: {due: 1, deliveries: 1}}}
	stale := &ledger{id: 7, group: "g", next: 4, open: map[int64]state{2: {due: 1, deliveries: 1}}}
	var all ledgers
	for _, item := range [][]byte{
		appendWrite(nil, 7, 3, []change{{offset: 1}}), wholeItems(stale)[0], wholeItems(&ledger{id: 8})[0],
		wholeItems(want)[0], appendRoster(nil, []uint64{7}),
	} {
		testkit.Must(t, all.Apply(item))
	}
	if !bytes.Equal(all.Snapshot(), wholeItems(want)[0]) {
		t.Errorf("the ledgers are %v", all.byID)
	}
}

func FuzzApply(f *testing.F) {
	item, _ := hex.DecodeString(storedItem)
	f.Add(item)
	f.Add(item[:40])
	f.Fuzz(func(t *testing.T, item []byte) {
		var first, second ledgers
		if first.Apply(item) == nil && second.Apply(first.Snapshot()) == nil {
			for id, l := range first.byID {
				expectEqual(t, second.byID[id], l)
			}
		}
	})
}
