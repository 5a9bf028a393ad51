package capacity

import (
	"cmp"
	"slices"
)

const (
	// fullWeight is the weight of the largest disk. The smallest weight is 1.
	fullWeight = 100
	// similarSize is the fraction of a larger disk from which a disk counts as equally large. Nominally equal disks
	// report slightly different sizes, which must not decide every tie.
	similarSize = 0.8
)

// Shares divides replicas between brokers in proportion to the sizes of their disks.
type Shares struct {
	weights map[int32]int // nil if all are equal
	sum     int
}

// NewShares returns the shares of the given brokers. They are equal if any of the disks is unknown.
func NewShares(disks Disks, brokers []int32) Shares {
	equal := Shares{sum: fullWeight * max(1, len(brokers))}
	if len(brokers) == 0 || slices.ContainsFunc(brokers, func(id int32) bool { return !disks[id].Known() }) {
		return equal
	}

	// Each disk gets the weight of the largest disk in its class of similar sizes.
	bySize := slices.SortedFunc(slices.Values(brokers), func(a, b int32) int {
		return cmp.Compare(disks[b].SizeBytes, disks[a].SizeBytes)
	})
	s := Shares{weights: map[int32]int{}}
	largest := float64(disks[bySize[0]].SizeBytes)
	class := largest
	for _, id := range bySize {
		if size := float64(disks[id].SizeBytes); size < similarSize*class {
			class = size
		}
		s.weights[id] = max(1, int(fullWeight*class/largest+0.5))
		s.sum += s.weights[id]
	}
	if class == largest {
		return equal
	}
	return s
}

// Equal reports whether all brokers have the same share.
func (s Shares) Equal() bool { return s.weights == nil }

// Of returns the share of a broker. One that was not passed to NewShares is treated like the largest.
func (s Shares) Of(broker int32) Share { return Share{cmp.Or(s.weights[broker], fullWeight), s.sum} }

// Share is the part of a cluster's replicas that one broker should hold.
//
// Its costs grow with each replica, and more steeply on a smaller disk. Replicas are balanced when none can go to a
// broker where it costs less. With equal shares, that means counts that differ by at most one.
type Share struct{ weight, sum int }

// Part returns the broker's part of a total, rounded down.
func (s Share) Part(total int64) int64 { return total * int64(s.weight) / int64(s.sum) }

// Fraction returns the share as a number from 0 to 1.
func (s Share) Fraction() float64 { return float64(s.weight) / float64(s.sum) }

// Cost returns the cost of one more replica on a broker that has the given number. This is the Sainte-Laguë method,
// which favors neither large nor small disks.
func (s Share) Cost(replicas int) int { return (2*replicas + 1) * 10 * fullWeight / s.weight }

// TopicCost is like Cost for the replicas of one topic, which has the given total.
//
// All brokers that have the whole-number part of their share have the cost 0. The remaining replicas are thus free to
// balance the totals. Otherwise every small topic would go to the largest disk.
func (s Share) TopicCost(replicas, total int) int {
	excess := replicas - int(s.Part(int64(total)))
	if excess <= 0 {
		return excess
	}
	return excess * fullWeight / s.weight
}
