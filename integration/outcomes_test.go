//go:build integration

package integration

import (
	"runtime"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// buildForOutcomes builds a broker whose syncs can fail, and the writers that use franz-go 1.21.
func buildForOutcomes(t *testing.T) (broker string, writers []harness.Writer) {
	t.Helper()
	broker, err := harness.BuildFaulty(t.TempDir())
	testkit.Must(t, err)
	writers, err = harness.FranzWriters(t.TempDir())
	testkit.Must(t, err)
	return broker, writers
}

// A leader sends a batch to its followers, and then its own slow sync fails. The next leader commits the batch, so no
// client may conclude that it was not stored.
func TestOutcomesAreTrueWhenSlowSyncsFail(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("sync faults need Linux")
	}
	t.Parallel()
	broker, franz := buildForOutcomes(t)
	t.Run("franz-go", func(t *testing.T) { failSlowSyncs(t, broker, franz...) })
	t.Run("librdkafka", func(t *testing.T) {
		w, err := harness.LibrdkafkaWriter()
		if err != nil {
			t.Skip(err)
		}
		failSlowSyncs(t, broker, w)
	})
}

func failSlowSyncs(t *testing.T, broker string, writers ...harness.Writer) {
	const topic, delay = "outcomes", 200 * time.Millisecond
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Binary: broker})
	ctx := deadline(t, 4*time.Minute)
	testkit.Must(t, c.CreateTopic(ctx, topic, int32(len(writers)*harness.WriterPartitions), 3, nil))
	load, err := c.StartOutcomeLoad(topic, writers, 20*time.Millisecond)
	testkit.Must(t, err)
	defer load.Stop()
	testkit.Must(t, load.WaitStored(ctx, 3))

	leader, err := c.Leader(ctx, topic, 0)
	testkit.Must(t, err)
	victim := c.Node(leader)
	testkit.Must(t, victim.SetFaults(harness.Faults{SyncDelay: delay}))
	testkit.Must(t, load.WaitStored(ctx, 3))
	testkit.Must(t, victim.SetFaults(harness.Faults{SyncDelay: delay, SyncFails: "/"}))
	testkit.Must(t, load.WaitStored(ctx, 5))
	testkit.Must(t, load.Finish(ctx))
}
