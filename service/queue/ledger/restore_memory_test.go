package ledger

import (
	"runtime"
	"testing"
)

// A broker that was just able to hold its ledgers must be able to load them.
func TestRestoreAllocatesLittleMoreThanTheLedger(t *testing.T) {
	const records = 500_000
	l := New()
	l.end = records
	for i := range int64(records) {
		l.delayed.insert(pendingRecord{due: 1 + i%1000, record: l.takeNext(0)})
	}
	snapshot := l.Snapshot()

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := New().Restore(snapshot); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	if got, most := int64(after.TotalAlloc-before.TotalAlloc), l.Memory()*3/2; got > most {
		t.Errorf("restoring a ledger of %d bytes allocated %d, want at most %d", l.Memory(), got, most)
	}
}
