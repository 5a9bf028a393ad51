//go:build integration

package integration

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestPipeline takes records through three stages of consume, transform and produce in transactions while brokers are
// killed: each comes out exactly once. `make benchmarks-all BENCHMARKS="-only pipeline"` does it with 500,000.
func TestPipeline(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: harness.PipelineSettings})
	r, err := c.RunPipeline(deadline(t, 4*time.Minute), harness.PipelineOptions{Records: rounds(1) * 20_000, Rate: 1000, KillEvery: 4 * time.Second, Logf: t.Logf})
	t.Logf("%+v", r)
	testkit.Must(t, err)
	if r.Kills == 0 || r.Committed == 0 || r.Polls == 0 {
		t.Errorf("nothing was tried: %+v", r)
	}
}
