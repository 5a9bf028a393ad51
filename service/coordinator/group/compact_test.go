package group

import (
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/service/coordinator/logtest"
)

// The compacted log replays to the same state as the full log. Groups commit offsets inside and outside of
// transactions, and offsets are deleted singly and with their groups.
func TestCompactedOffsets(t *testing.T) {
	taken := 0
	rapid.Check(t, func(t *rapid.T) {
		log := newTestLog()
		for i := range rapid.IntRange(0, 60).Draw(t, "steps") {
			id := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "group")
			p := Partition{"t", rapid.Int32Range(0, 1).Draw(t, "partition")}
			producer := rapid.Int64Range(-1, 2).Draw(t, "producer")
			switch kind := rapid.IntRange(0, 9).Draw(t, "kind"); {
			case kind < 5:
				log.transact(producer, offsetRecord(id, p, Offset{Offset: int64(i), LeaderEpoch: -1, ExpireTime: -1}))
			case kind < 8 && producer >= 0:
				log.endTxn(producer, rapid.IntRange(0, 2).Draw(t, "commit") > 0)
			case kind == 8:
				log.transact(-1, offsetTombstone(id, p))
			case kind == 9:
				s := &shard{lead: &testLead{log: log, more: make(chan struct{}, 1)}}
				g := &group{id: id, classic: newClassic()}
				done := make(chan error, 1)
				go func() { done <- s.deleteGroup(g) }()
				for len(done) == 0 {
					s.lead.(*testLead).one()
				}
			}
		}
		took, err := logtest.CheckCompaction(rapid.Uint64().Draw(t, "seed"), log.whole, 10, NewState, sameState)
		if taken = max(taken, took); err != nil {
			t.Fatal(err)
		}
	})
	if taken < 20 && !testing.Short() {
		t.Errorf("compaction took %d records at most", taken)
	}
}

// sameState compares the derived state that snapshots do not contain.
func sameState(a, b *State) string {
	if !reflect.DeepEqual(a.open, b.open) {
		return "open transactions"
	}
	for id, g := range a.groups {
		x, y := g.Consumer, b.groups[id].Consumer
		if (x == nil) != (y == nil) || x != nil && (!reflect.DeepEqual(x.owners, y.owners) || !reflect.DeepEqual(x.static, y.static)) {
			return "who has what in group " + id
		}
	}
	return ""
}
