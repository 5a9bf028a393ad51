// Package histogram counts durations in buckets whose width is at most 1/64 of their value, in constant memory.
package histogram

import (
	"math/bits"
	"time"
)

// Each value v (in nanoseconds) below 64 has its own bucket. The bucket of a larger value is determined by the position
// of its highest bit and the next six bits:
//
//	bucket = (exponent << 6) | mantissa      exponent = bits.Len64(v) - 6, mantissa = (v >> (exponent-1)) & 63
const (
	subBits = 6
	sub     = 1 << subBits
	buckets = (64 - subBits + 1) * sub
)

// Histogram counts durations. It is not safe for concurrent use: give each goroutine its own Histogram and Merge them.
// The zero value is empty.
type Histogram struct {
	counts [buckets]uint64
	total  uint64
	sum    time.Duration
	max    time.Duration
}

func bucket(v uint64) int {
	if v < sub {
		return int(v)
	}
	exponent := bits.Len64(v) - subBits
	return exponent<<subBits | int(v>>(exponent-1)&(sub-1))
}

// upper is the largest value of a bucket.
func upper(b int) uint64 {
	if b < sub {
		return uint64(b)
	}
	exponent, mantissa := b>>subBits, uint64(b&(sub-1))
	return (sub+mantissa+1)<<(exponent-1) - 1
}

// Record adds one duration; a negative one counts as zero.
func (h *Histogram) Record(d time.Duration) { h.RecordN(d, 1) }

// RecordN adds n equal durations.
func (h *Histogram) RecordN(d time.Duration, n uint64) {
	if n == 0 {
		return
	}
	d = max(d, 0)
	h.max = max(h.max, d)
	h.counts[bucket(uint64(d))] += n
	h.total += n
	h.sum += d * time.Duration(n)
}

// Merge adds the counts of another histogram to h.
func (h *Histogram) Merge(other *Histogram) {
	if other.total == 0 {
		return
	}
	h.max = max(h.max, other.max)
	for i, n := range other.counts {
		h.counts[i] += n
	}
	h.total += other.total
	h.sum += other.sum
}

// Count is how many durations were recorded.
func (h *Histogram) Count() uint64 { return h.total }

// Max is the largest duration recorded, exactly.
func (h *Histogram) Max() time.Duration { return h.max }

// Mean is 0 when nothing was recorded.
func (h *Histogram) Mean() time.Duration {
	if h.total == 0 {
		return 0
	}
	return h.sum / time.Duration(h.total)
}

// Quantile returns the q-quantile of the recorded durations, overestimated by at most 1/64. It returns 0 for an empty
// histogram.
func (h *Histogram) Quantile(q float64) time.Duration {
	if h.total == 0 {
		return 0
	}
	rank := uint64(q * float64(h.total))
	if float64(rank) < q*float64(h.total) {
		rank++
	}
	rank = min(max(rank, 1), h.total)
	var seen uint64
	for b, n := range h.counts {
		if seen += n; seen >= rank {
			return min(time.Duration(upper(b)), h.max)
		}
	}
	return h.max
}

// Bin is a non-empty bucket: Count durations of at most UpTo.
type Bin struct {
	UpTo  time.Duration `json:"up_to_ns"`
	Count uint64        `json:"count"`
}

// Bins returns the distribution in ascending order.
func (h *Histogram) Bins() []Bin {
	var out []Bin
	for b, n := range h.counts {
		if n > 0 {
			out = append(out, Bin{time.Duration(upper(b)), n})
		}
	}
	return out
}
