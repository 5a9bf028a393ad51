package operations

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// An unknown lag is not reported as 0, and deleted records do not count as lag.
func TestLagOfPartition(t *testing.T) {
	at := func(n int64) *int64 { return &n }
	for _, c := range []struct {
		name                  string
		committed, start, end *int64
		want                  string
	}{
		{"behind", at(3), at(0), at(10), "7"},
		{"at the end", at(10), at(0), at(10), "0"},
		{"deleted records", at(3), at(8), at(10), "2"},
		{"all records deleted", at(3), at(10), at(10), "0"},
		{"beyond the end", at(11), at(0), at(10), "beyond the end"},
		{"nothing committed", nil, at(0), at(10), "-"},
		{"nothing committed, nothing there", nil, at(10), at(10), "0"},
		{"no leader", at(3), nil, nil, "-"},
		{"no start", at(3), nil, at(10), "7"},
	} {
		p := PartitionLag{Committed: c.committed, Start: c.start, End: c.end}
		if p.computeLag(); p.LagText() != c.want {
			t.Errorf("%s: %s, want %s", c.name, p.LagText(), c.want)
		}
	}
}

func TestLagInAll(t *testing.T) {
	offsets := func(of ...int64) kadm.ListedOffsets {
		all := map[int32]kadm.ListedOffset{}
		for p, at := range of {
			all[int32(p)] = kadm.ListedOffset{Topic: "t", Partition: int32(p), Offset: at}
		}
		return kadm.ListedOffsets{"t": all}
	}
	at := func(n int64) *int64 { return &n }
	for _, c := range []struct {
		committed []*int64
		want      string
	}{
		{[]*int64{at(1), at(4)}, "7"},
		{[]*int64{at(5), at(5)}, "-"}, // the lag of the third partition is unknown
		{[]*int64{at(1), nil}, "4"},
		{[]*int64{nil, nil}, "-"},
		{nil, "-"},
	} {
		l := GroupLag{}
		for p, o := range c.committed {
			l.Partitions = append(l.Partitions, PartitionLag{Topic: "t", Partition: int32(p), Committed: o})
		}
		ends := offsets(5, 7)
		if c.want == "-" && len(c.committed) > 0 {
			l.Partitions = append(l.Partitions, PartitionLag{Topic: "t", Partition: 2})
			ends = offsets(5, 5, 5)
		}
		if l.sum(offsets(0, 0, 0), ends); (&PartitionLag{Lag: l.Total}).LagText() != c.want {
			t.Errorf("%v: %s, want %s", c.committed, (&PartitionLag{Lag: l.Total}).LagText(), c.want)
		}
	}
}
