package txn

import (
	"reflect"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/service/coordinator"
	"github.com/balsa-broker/balsa/service/coordinator/logtest"
)

// The compacted log replays to the same state as the full log. Transactions begin, end, time out and are fenced under
// faults, and ids expire and are reused.
func TestCompactedLog(t *testing.T) {
	taken, tombstones := 0, 0
	rapid.Check(t, func(rt *rapid.T) {
		seed := rapid.Uint64().Draw(rt, "seed")
		var records []coordinator.Record
		inWorld(t, seed, rapid.IntRange(0, 10).Draw(rt, "faults"), func(w *world) {
			w.play(seed, 4, 3)
			w.mu.Lock()
			w.t0 = time.Now().Add(3 * time.Hour)
			w.mu.Unlock()
			time.Sleep(65 * time.Minute) // transactional.id.expiration.ms is an hour
			w.play(seed+1, 2, 2)
			w.mu.Lock()
			defer w.mu.Unlock()
			records = w.log
		})
		var l logtest.Log
		l.Append(-1, records...)
		for _, r := range records {
			if r.Value == nil {
				tombstones++
			}
		}
		// Use a prefix of the log, because at its end every transaction is complete.
		l = l[:rapid.IntRange(0, len(l)).Draw(rt, "of the log")]
		took, err := logtest.CheckCompaction(seed, l, 6, NewState, func(a, b *State) string {
			if !reflect.DeepEqual(a, b) {
				return "what follows from the state differs"
			}
			return ""
		})
		if taken = max(taken, took); err != nil {
			rt.Fatal(err)
		}
	})
	if !testing.Short() && (taken < 20 || tombstones == 0) { // of a hundred logs
		t.Errorf("compaction took %d records at most; %d ids expired", taken, tombstones)
	}
}
