package queue

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// A rate is that of the last rateTime, and changes no earlier.
func TestMeter(t *testing.T) {
	var m meter
	start := time.Now()
	for _, step := range []struct {
		after       time.Duration
		total, rate Traffic
	}{
		{0, Traffic{100, 50, 0}, Traffic{}},
		{rateTime / 2, Traffic{200, 60, 10}, Traffic{}},
		{2 * rateTime, Traffic{300, 60, 20}, Traffic{20, 1, 2}},
		{3 * rateTime, Traffic{300, 60, 20}, Traffic{}},
	} {
		m.measure(start.Add(step.after), func() Traffic { return step.total })
		if got := m.perSecond(); got != step.rate {
			t.Errorf("after %s: %+v a second, want %+v", step.after, got, step.rate)
		}
	}
}

// Messages that return count as delivered again, and only acknowledgements count as such.
func TestTraffic(t *testing.T) {
	s := oneBroker(t, meta.BalsaLevel)
	declared(t, s, "work", fieldtable.Table{})
	published(t, s, "work", "", "a", "b", "c")
	got(t, s, "work", Returned)
	got(t, s, "work", Done)
	got(t, s, "work", Rejected)
	key := meta.PartitionKey{Topic: s.node.Image().Queue("/", "work").ID}
	if err := s.settled(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	if r := s.leadOf(key).report(); r.Total != (Traffic{3, 3, 1}) {
		t.Errorf("%+v", r)
	}
}
