//go:build integration

package integration

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// beforeAppointments is the last baseline whose stand-ins have no epochs of their own.
const beforeAppointments = "df48c05c"

// Busy, sleeping and unwritten partitions work through a rolling upgrade at the pace that the manual's check allows.
// Once the feature level is raised, each new leader has a higher epoch (rule E1).
func TestUpgradeOfSleepingPartitions(t *testing.T) {
	t.Parallel()
	u := startUpgrade(t, beforeAppointments)
	ctx := deadline(t, 5*time.Minute)
	const written, partitions = 3, 6
	testkit.Must(t, u.SetSleepTime(ctx, time.Second))
	testkit.Must(t, u.CreateTopic(ctx, "quiet", partitions, 3, nil))
	cl, err := u.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))
	testkit.Must(t, err)
	defer cl.Close()
	var ends [partitions]int64
	write := func(count int32) {
		for p := range count {
			r := &kgo.Record{Topic: "quiet", Partition: p}
			if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil || r.Offset != ends[p] {
				t.Fatalf("partition %d: offset %d, want %d: %v", p, r.Offset, ends[p], err)
			}
			ends[p]++
		}
	}
	for _, n := range u.Nodes {
		write(written)
		testkit.Must(t, u.WaitAsleep(ctx, "quiet"))
		u.restart(n, u.new)
		u.run("balsa cluster status --check --wait")
	}
	u.run("balsa feature upgrade")

	before, err := u.Metadata(ctx, []string{"quiet"})
	testkit.Must(t, err)
	stopped := u.Node(before.Topics["quiet"].Partitions[0].Leader)
	testkit.Must(t, stopped.Stop())
	for id, old := range before.Topics["quiet"].Partitions {
		testkit.Until(t, "a new leader has a higher epoch", func() bool {
			p, err := u.Partition(ctx, "quiet", id)
			return int(old.Leader) != stopped.ID || (err == nil && p.Leader != old.Leader && p.LeaderEpoch > old.LeaderEpoch)
		})
	}
	write(partitions)
	u.restart(stopped, u.new)
	u.finish()
}
