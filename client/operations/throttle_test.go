package operations

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The lists match those of kafka-reassign-partitions.sh: existing replicas are leaders, and new ones are followers.
// Reassignments in progress are included.
func TestThrottleOf(t *testing.T) {
	reassignment := func(part int32, replicas, adding []int32) kmsg.ListPartitionReassignmentsResponseTopicPartition {
		return kmsg.ListPartitionReassignmentsResponseTopicPartition{Partition: part, Replicas: replicas, AddingReplicas: adding}
	}
	th := ThrottleOf([]Move{
		{Topic: "t", Partition: 0, From: []int32{1, 2, 3}, To: []int32{3, 4, 5}},
		{Topic: "t", Partition: 1, From: []int32{1, 2, 3}, To: []int32{3, 2, 1}},    // nothing is copied
		{Topic: "t", Partition: 2, From: []int32{7, 1, 2, 3}, To: []int32{7, 8, 1}}, // broker 7 is already being added
		{Topic: "u", Partition: 0, From: []int32{1, 2, 3}, To: nil},                 // a cancellation
		{Topic: "v", Partition: 10, From: []int32{1}, To: []int32{1, 2}, Error: "none"},
	}, Reassignments{
		"t:2": reassignment(2, []int32{7, 1, 2, 3}, []int32{7}),
		"w:0": reassignment(0, []int32{9, 1, 2}, []int32{9}),
		"w:1": reassignment(1, []int32{1, 2}, nil), // only removes
	})
	want := "map[t:[0:1 0:2 0:3 2:1 2:2 2:3] v:[10:1] w:[0:1 0:2]] map[t:[0:4 0:5 2:7 2:8] v:[10:2] w:[0:9]] [1 2 3 4 5 7 8 9]"
	if got := fmt.Sprint(th.leaders, th.followers, th.Brokers); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
	var many []string
	for i := range 5000 {
		many = append(many, fmt.Sprintf("%d:1", i))
	}
	if listOf(many) != "*" || listOf(many[:2]) != "0:1,1:1" {
		t.Error("a list that is too long must become *")
	}
}

// If nothing is copied, no rate is set. A rate without brokers would apply to the whole cluster.
func TestNoThrottleForNothing(t *testing.T) {
	if err := (&Throttler{Rate: 1000}).Set(t.Context(), Client{}, Throttle{}); err != nil {
		t.Error(err)
	}
}

func TestParseRate(t *testing.T) {
	for text, want := range map[string]int64{"50MB": 50e6, "50MB/s": 50e6, "1.5MiB": 3 << 19, "1000": 1000, "2G": 2 << 30, "10kb": 10_000} {
		if got, err := ParseRate(text); err != nil || got != want {
			t.Errorf("%s: %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "0", "-5MB", "fast", "5XB", "1e300", "NaN", "Inf", "5MB/h"} {
		if got, err := ParseRate(text); err == nil {
			t.Errorf("%s: %d", text, got)
		}
	}
}

// Progress, rate and the time left, while producers write, retention deletes, and a learner's files are larger than the leader's.
func TestProgressMeter(t *testing.T) {
	var m ProgressMeter
	at := time.Unix(1000, 0)
	look := func(size int64, lacks map[int32]int64, sizes map[int32]int64) Progress {
		s := PartitionState{Topic: "t", Leader: 1, Adding: []int32{4}, Sizes: map[int32]int64{1: size}, Lacks: lacks}
		maps.Copy(s.Sizes, sizes)
		at = at.Add(time.Second)
		return m.Update([]PartitionState{s}, at)[0]
	}
	p := look(1000, map[int32]int64{4: 900}, nil)
	if p.Copied != 100 || p.Left != 900 || p.PerSecond != nil || p.ETA != nil {
		t.Errorf("%+v", p)
	}
	// 50 bytes are copied in each second, and 10 written: 40 fewer are left.
	for i := range int64(5) {
		p = look(1010+10*i, map[int32]int64{4: 860 - 40*i}, nil)
	}
	if p.Left != 700 || *p.PerSecond != 50 || math.Abs(*p.ETA-700.0/40) > 1e-9 {
		t.Errorf("left %d, %v B/s, %v s", p.Left, *p.PerSecond, *p.ETA)
	}
	// Retention deletes 600 bytes that the learner had copied or would have copied.
	if p = look(450, map[int32]int64{4: 400}, nil); p.Copied != 50 || p.Left != 400 || *p.PerSecond < 0 {
		t.Errorf("%+v", p)
	}
	if bar := ProgressBar(p.Copied, p.Copied+p.Left); !strings.HasSuffix(bar, " 11%") {
		t.Error(bar)
	}
	// The learner holds more than the leader (which was compacted): nothing is left.
	if p = look(450, map[int32]int64{4: 0}, map[int32]int64{4: 5000}); p.Copied != 450 || p.Left != 0 {
		t.Errorf("%+v", p)
	}
	// If the leader does not report the lag, the sizes are compared.
	if p = look(450, nil, map[int32]int64{4: 150}); p.Copied != 150 || p.Left != 300 {
		t.Errorf("%+v", p)
	}
	for range 15 {
		p = look(450, nil, map[int32]int64{4: 150})
	}
	if *p.PerSecond != 0 || p.ETA != nil {
		t.Errorf("what stands still: %v B/s, %v", *p.PerSecond, p.ETA)
	}
}
