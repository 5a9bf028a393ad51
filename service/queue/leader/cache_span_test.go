package leader

import (
	"slices"
	"testing"
)

// readInPasses lets each consumer pass over a range of batches, before all move on to the next range. It returns the
// reads for each batch, and the final size of the cache.
func readInPasses(s *cacheSpan, consumers, span int, crowded bool) (reads float64, room int) {
	const ranges = 200
	var cached []int64
	misses, first := 0, s.end+1
	for pass := range ranges * consumers {
		for i := range span {
			batch := first + int64(pass/consumers*span+i)
			if !slices.Contains(cached, batch) {
				misses++
				room = s.afterMiss(batch, crowded)
			}
			cached = append(slices.DeleteFunc(cached, func(b int64) bool { return b == batch }), batch)
			cached = cached[max(len(cached)-room, 0):]
		}
	}
	return float64(misses) / float64(ranges*span), room
}

func TestCacheGrowsOnlyWhileConsumersRepeatItsBatches(t *testing.T) {
	var s cacheSpan
	if reads, _ := readInPasses(&s, 64, 32, false); reads > 1.2 {
		t.Errorf("64 consumers read each batch %.1f times, want about once", reads)
	}
	if _, room := readInPasses(&s, 2, 10*mostBatches, false); room != mostBatches {
		t.Errorf("with long passes, the cache has %d batches, want %d", room, mostBatches)
	}
	if _, room := readInPasses(&s, 1, 32, false); room != leastBatches {
		t.Errorf("with one consumer, the cache has %d batches, want %d", room, leastBatches)
	}
	if _, room := readInPasses(&s, 64, 32, true); room != leastBatches {
		t.Errorf("while memory is short, the cache has %d batches, want %d", room, leastBatches)
	}
}
