//go:build integration

package integration

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// An idempotent producer keeps retrying the records for a dead broker even when it is cancelled. The load reports them
// as undecided, and ends.
func TestLoadEndsUndecided(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 1})
	testkit.Must(t, c.CreateTopic(deadline(t, 0), "load", 1, 1, nil))
	load, err := c.StartLoad("load", 1, harness.LoadOptions{})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 0)))
	testkit.Must(t, c.Nodes[0].Kill())
	ended := make(chan error, 1)
	go func() { ended <- load.Stop(time.Second) }()
	select {
	case err := <-ended:
		if err == nil {
			t.Fatal("records in flight at a dead broker were decided")
		}
	case <-time.After(time.Minute):
		t.Fatal("the load does not end")
	}
}
