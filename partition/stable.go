package partition

import (
	"cmp"
	"slices"
	"sort"
)

// maxAborted limits the index of aborted transactions, which is kept in memory and in each checkpoint (32 bytes per
// entry). It is not configurable, because the index must be the same on every replica. Dropped entries are found by
// scanning the log.
const maxAborted = 1 << 16

// openTxn is a transaction without a marker yet.
type openTxn struct{ first, producerID int64 }

// abortedTxn is a transaction that a marker aborted.
type abortedTxn struct {
	producerID  int64
	first, last int64 // offsets of its first record and of its marker
	// stable is the last stable offset after the marker. Transactions that end later begin at or above it.
	stable int64
}

// txnState holds the transactions of a partition as of the last applied entry.
type txnState struct {
	open    []openTxn    // sorted by first offset
	aborted []abortedTxn // sorted by the offset of the marker
	floor   int64        // the list aborted is complete for markers at or above this offset
}

// stableAt returns the last stable offset for the given high watermark and log start.
func (s *txnState) stableAt(hw, start int64) int64 {
	if len(s.open) == 0 {
		return hw
	}
	return min(max(s.open[0].first, start), hw)
}

func (s *txnState) begin(producerID, first int64) {
	s.open = append(s.open, openTxn{first, producerID})
}

// end closes a producer's transaction. The arguments first and marker are the offsets of its first record and its
// marker.
func (s *txnState) end(producerID, first, marker int64, abort bool) {
	if i, ok := slices.BinarySearchFunc(s.open, first, func(t openTxn, at int64) int { return cmp.Compare(t.first, at) }); ok {
		s.open = slices.Delete(s.open, i, i+1)
	}
	if !abort {
		return
	}
	s.aborted = append(s.aborted, abortedTxn{
		producerID: producerID, first: first, last: marker, stable: s.stableAt(marker+1, 0),
	})
	if len(s.aborted) > maxAborted {
		s.dropAborted(maxAborted / 4)
	}
}

// dropAborted drops the n oldest entries of the index.
func (s *txnState) dropAborted(n int) {
	s.floor = max(s.floor, s.aborted[n-1].last+1)
	s.aborted = append(s.aborted[:0], s.aborted[n:]...)
}

// prune drops the aborted transactions that end below the log start.
func (s *txnState) prune(start int64) {
	n := sort.Search(len(s.aborted), func(i int) bool { return s.aborted[i].last >= start })
	if n == 0 {
		return
	}
	s.aborted = append(s.aborted[:0], s.aborted[n:]...)
}

// overlapping returns the aborted transactions that may have records in [from, to), in the order of their markers. It
// requires from >= s.floor.
func (s *txnState) overlapping(from, to int64) []AbortedTxn {
	var out []AbortedTxn
	i := sort.Search(len(s.aborted), func(i int) bool { return s.aborted[i].last >= from })
	for ; i < len(s.aborted); i++ {
		a := &s.aborted[i]
		if a.first < to {
			out = append(out, AbortedTxn{a.producerID, a.first})
		}
		if a.stable >= to {
			break
		}
	}
	return out
}

// transactionsOf rebuilds the open transactions from the producers of a checkpoint.
func transactionsOf(producers map[int64]*producer) []openTxn {
	var open []openTxn
	for id, st := range producers {
		if st.txnFirst >= 0 {
			open = append(open, openTxn{st.txnFirst, id})
		}
	}
	slices.SortFunc(open, func(a, b openTxn) int { return cmp.Compare(a.first, b.first) })
	return open
}

// AbortedTxn tells a consumer to skip a producer's records from FirstOffset up to that producer's next marker.
type AbortedTxn struct {
	ProducerID  int64
	FirstOffset int64
}
