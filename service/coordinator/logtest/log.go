// Package logtest simulates an internal topic's partition and its compaction (docs/design/compaction.md), to test that
// a state machine reaches the same state from the full and the compacted log.
package logtest

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/balsa-broker/balsa/service/coordinator"
)

// Entry is a record, or a marker that ends a transaction.
type Entry struct {
	Offset   int64
	Record   coordinator.Record
	Producer int64 // -1 outside transactions
	Marker   bool
	Commit   bool // of a marker
}

// Log is a list of committed entries in offset order.
type Log []Entry

// next returns the log end offset.
func (l Log) next() int64 {
	if len(l) == 0 {
		return 0
	}
	return l[len(l)-1].Offset + 1
}

// until returns the entries below an offset.
func (l Log) until(offset int64) Log {
	i, _ := slices.BinarySearchFunc(l, offset, func(e Entry, at int64) int { return cmp.Compare(e.Offset, at) })
	return l[:i]
}

// Append adds copies of records to a producer's transaction. If producer is -1, the records are not transactional.
func (l *Log) Append(producer int64, records ...coordinator.Record) {
	for _, r := range records {
		*l = append(*l, Entry{Offset: l.next(), Record: coordinator.Record{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}, Producer: producer})
	}
}

// End adds a marker.
func (l *Log) End(producer int64, commit bool) {
	*l = append(*l, Entry{Offset: l.next(), Producer: producer, Marker: true, Commit: commit})
}

// Stable returns the last stable offset. Entries from that offset on are never compacted.
func (l Log) Stable() int64 {
	open := map[int64]int64{}
	for _, e := range l {
		if _, ok := open[e.Producer]; e.Marker {
			delete(open, e.Producer)
		} else if e.Producer >= 0 && !ok {
			open[e.Producer] = e.Offset
		}
	}
	stable := l.next()
	for _, first := range open {
		stable = min(stable, first)
	}
	return stable
}

// Replay applies the entries to s, starting at the given offset.
func (l Log) Replay(s coordinator.State, from int64) {
	for _, e := range l {
		switch {
		case e.Offset < from:
		case e.Marker:
			s.EndTxn(e.Producer, 0, e.Commit)
		default:
			s.Replay(e.Record, coordinator.Position{Offset: e.Offset, ProducerID: e.Producer})
		}
	}
}

// aborted returns the offsets of the records in aborted transactions.
func (l Log) aborted() map[int64]bool {
	open, out := map[int64][]int64{}, map[int64]bool{}
	for _, e := range l {
		switch {
		case e.Marker:
			for _, offset := range open[e.Producer] {
				out[offset] = !e.Commit
			}
			delete(open, e.Producer)
		case e.Producer >= 0:
			open[e.Producer] = append(open[e.Producer], e.Offset)
		}
	}
	return out
}

// Compact returns the log after compaction up to the offset end, which must not exceed l.Stable(). It keeps the last
// committed record of each key, and the log's last entry. Below the offset horizon, it also drops tombstones and the
// markers of transactions that have no records left. Each producer's last marker is kept.
func (l Log) Compact(end, horizon int64) Log {
	aborted, last, lastMarker := l.aborted(), map[string]int64{}, map[int64]int64{}
	for _, e := range l {
		switch {
		case e.Offset >= end || aborted[e.Offset]:
		case e.Marker:
			lastMarker[e.Producer] = e.Offset
		default:
			last[string(e.Record.Key)] = e.Offset
		}
	}
	var out Log
	left := map[int64]bool{} // producers whose current transaction has a surviving record
	for i, e := range l {
		stays := false
		switch {
		case e.Offset >= end:
			stays = true
		case e.Marker:
			stays = left[e.Producer] || e.Offset >= horizon || lastMarker[e.Producer] == e.Offset
			delete(left, e.Producer)
		case aborted[e.Offset]:
		default:
			stays = last[string(e.Record.Key)] == e.Offset && (e.Record.Value != nil || e.Offset >= horizon)
		}
		if stays = stays || i == len(l)-1; stays {
			out = append(out, e)
			left[e.Producer] = left[e.Producer] || e.Producer >= 0 && !e.Marker
		}
	}
	return out
}

// CheckCompaction checks that compaction does not change the state that a log produces. It compacts the log up to the
// given number of offsets, each with several tombstone horizons and also a second time, and rebuilds the state as
//
//   - a new replica, which replays the compacted log;
//   - a replica that reads a prefix from one replica and the rest from another that is compacted further;
//   - a replica that has the log or a checkpoint up to an offset at or beyond the horizon (safety rule 20), and reads
//     the rest from a compacted replica.
//
// same compares what snapshots do not cover, and returns a description of any difference. seed drives the random
// choices. The result is the largest number of records that a compaction removed.
func CheckCompaction[S coordinator.State](seed uint64, l Log, points int, fresh func() S, same func(whole, rebuilt S) string) (taken int, err error) {
	rng := rand.New(rand.NewPCG(seed, 0))
	from := func(lo, hi int64) int64 { return lo + rng.Int64N(hi-lo+1) }
	whole := fresh()
	l.Replay(whole, 0)
	want := whole.Snapshot()
	check := func(rebuilt S, how string, args ...any) {
		if err != nil {
			return
		}
		how = fmt.Sprintf(how, args...)
		if !bytes.Equal(rebuilt.Snapshot(), want) {
			err = fmt.Errorf("%s: another state", how)
		} else if diff := same(whole, rebuilt); diff != "" {
			err = fmt.Errorf("%s: %s", how, diff)
		}
	}
	stable := l.Stable()
	ends := []int64{stable}
	for end := range stable {
		ends = append(ends, end)
	}
	rng.Shuffle(int(stable), func(i, j int) { ends[i+1], ends[j+1] = ends[j+1], ends[i+1] })
	for _, end := range ends[:min(points, len(ends))] {
		for _, horizon := range slices.Compact([]int64{0, from(0, end), end}) {
			left := l.Compact(end, horizon)
			taken = max(taken, len(l)-len(left))
			s := fresh()
			left.Replay(s, 0)
			check(s, "compacted up to %d, tombstones below %d gone", end, horizon)

			again := from(end, stable)
			s = fresh()
			left.Compact(again, end).Replay(s, 0)
			check(s, "compacted up to %d and %d", end, again)

			had := from(0, l.next())
			s = fresh()
			left.until(had).Replay(s, 0)
			left.Compact(again, end).Replay(s, had)
			check(s, "up to %d from a replica compacted up to %d, the rest from one compacted up to %d", had, end, again)

			had = from(horizon, l.next())
			checkpoint := rng.IntN(2) == 0
			s = fresh()
			l[:had].Replay(s, 0)
			if checkpoint {
				restored := fresh()
				if err := restored.Restore(s.Snapshot()); err != nil {
					return taken, err
				}
				s = restored
			}
			left.Replay(s, had)
			check(s, "compacted up to %d, tombstones below %d gone, for a replica that had the log up to %d (by a checkpoint: %v)", end, horizon, had, checkpoint)
		}
	}
	return taken, err
}
