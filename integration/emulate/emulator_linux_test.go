//go:build integration

package emulate

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestClusterKeepsItsConditionsAfterARestart(t *testing.T) {
	binary, err := harness.Build()
	testkit.Must(t, err)
	defer harness.RemoveBuild()

	isolated(t, func() {
		e, err := New(Cloud())
		available(t, err)
		t.Cleanup(func() { testkit.Must(t, e.Close()) })
		c := harness.StartForTest(t, harness.Options{Nodes: 3, Launcher: e.Launch})
		testkit.Must(t, c.CreateTopic(t.Context(), "orders", 1, 3, nil))

		// Replace every process.
		c.Close()
		testkit.Must(t, c.Start(t.Context()))
		client, err := c.Client(kgo.DefaultProduceTopic("orders"), kgo.ProducerLinger(0))
		testkit.Must(t, err)
		defer client.Close()
		produce := func() error { return client.ProduceSync(t.Context(), kgo.StringRecord("order")).FirstErr() }
		testkit.Must(t, produce())

		// An acknowledgement needs a round trip to a follower, and that follower's sync.
		e.Set(Profile{RoundTrip: delay, SyncDelays: []time.Duration{delay}})
		for range 3 {
			takesAtLeast(t, 2*delay, "a record", produce)
		}
	}, "BALSA_BIN="+binary)
}
