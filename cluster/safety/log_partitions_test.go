package safety

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

func TestPartitionSummariesAreBounded(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	l := newPartitionLog(slog.New(slog.NewTextHandler(&out, nil)), 2*time.Second, 10*time.Second)
	const many = 20_000
	for i, step := range []struct {
		partitions, leader int32
		want               string
	}{
		{many, -1, ""}, // new
		{many, 1, ""},
		{many, -1, ""}, // an election
		{many, 2, `new leader" count=20000 partitions=t:0,t:1,`},
		{many, -1, ""},
		{many, -1, "t:9,... total_offline=20000"},
		{many, -1, ""},
		{5, -1, `deleted" count=19995 total_offline=5`},
		{5, 2, "t:4 total_offline=0 longest_outage=8s"},
	} {
		out.Reset()
		l.scan(time.Unix(int64(2*i), 0), func(yield func(partitionHealth) bool) {
			for p := range step.partitions {
				yield(partitionHealth{key: meta.PartitionKey{Partition: p}, topic: "t", leader: step.leader})
			}
		})
		got := out.String()
		if !strings.Contains(got, step.want) || (got == "") != (step.want == "") || len(got) > 250 {
			t.Errorf("scan %d: logged %q, want %q", i, got, step.want)
		}
	}
	if len(l.known) != 5 || len(l.leaderless) != 0 {
		t.Errorf("%d partitions are remembered, %d of them without a leader", len(l.known), len(l.leaderless))
	}
}
