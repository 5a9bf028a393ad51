package records

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Otherwise a member would wait for a whole empty poll before it ends.
func TestPollThatReachesTheHighWatermarksMayBeTheLast(t *testing.T) {
	for _, test := range []struct {
		lastOffsets []int64 // of partitions whose high watermark is 10
		want        bool
	}{{nil, true}, {[]int64{9}, true}, {[]int64{9, 9}, true}, {[]int64{8}, false}, {[]int64{8, 9}, false}} {
		var topic kgo.FetchTopic
		for _, offset := range test.lastOffsets {
			records := []*kgo.Record{{Offset: 0}, {Offset: offset}}
			topic.Partitions = append(topic.Partitions, kgo.FetchPartition{HighWatermark: 10, Records: records})
		}
		if got := reachedEnds(kgo.Fetches{{Topics: []kgo.FetchTopic{topic}}}); got != test.want {
			t.Errorf("a poll up to the offsets %v has reached the ends: %v, want %v", test.lastOffsets, got, test.want)
		}
	}
}

func TestShareGroupTakesACountInFewFetchesWithLittleSurplus(t *testing.T) {
	for count, want := range map[int64]int32{1: 1, 2000: 2000, 2001: 1001, 100_000: 2000, 1<<63 - 1: 2000} {
		if got := shareFetchSize(count); got != want {
			t.Errorf("a count of %d is fetched %d at a time, want %d", count, got, want)
		}
	}
}
