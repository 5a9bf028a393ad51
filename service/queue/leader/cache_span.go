package leader

const (
	// A queue caches between leastBatches and mostBatches. A batch is at most 1 MiB, unless a single message is larger.
	leastBatches, mostBatches = 4, 64
	// newPerRepeat is how many reads of new batches outweigh one repeated read.
	newPerRepeat = 16
)

// cacheSpan decides how many batches a queue caches. Messages are assigned in turn, but sent for one consumer after the
// other, so many consumers pass over the same batches. A cache that is shorter than such a pass would never be hit.
type cacheSpan struct {
	end   int64 // the offset after the highest batch that was read
	extra int   // further batches, in units of 1/newPerRepeat
}

// afterMiss records the read of a batch that ends before an offset, and returns how many batches to keep.
func (s *cacheSpan) afterMiss(end int64, crowded bool) int {
	switch {
	case crowded:
		s.extra /= 2
	case end <= s.end:
		s.extra = min(s.extra+newPerRepeat, (mostBatches-leastBatches)*newPerRepeat)
	default:
		s.extra = max(s.extra-1, 0)
	}
	s.end = max(s.end, end)
	return leastBatches + s.extra/newPerRepeat
}
