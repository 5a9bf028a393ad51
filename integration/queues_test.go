//go:build integration

package integration

import (
	"errors"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/deliveries"
	"github.com/balsa-broker/balsa/integration/harness"
)

// TestQueues loses every broker, one after the other and each in three ways, under publishers with confirms and consumers with acks. The queues have
// all styles: priorities, delays, keys, retries, filters and half messages.
func TestQueues(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	ctx := deadline(t, 10*time.Minute)
	load, err := c.StartQueueLoad(ctx, harness.QueueLoadOptions{Prefix: "work", Styles: deliveries.Styles, Pace: 5 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer load.Stop()
	moving := func(after string) {
		t.Helper()
		if err := load.WaitProgress(ctx); err != nil {
			t.Fatalf("after %s: %v", after, err)
		}
	}
	moving("the start")
	for range rounds(1) {
		for _, n := range c.Nodes {
			for _, fault := range []struct {
				name string
				do   func() error
			}{
				{"a kill", func() error { return errors.Join(n.Kill(), n.Start()) }},
				{"a stop", func() error { return errors.Join(n.Stop(), n.Start()) }},
				{"a freeze", func() error {
					err := n.Pause()
					time.Sleep(3 * time.Second) // long enough for the others to choose new leaders
					return errors.Join(err, n.Resume())
				}},
			} {
				if err := fault.do(); err != nil {
					t.Fatalf("%s of broker %d: %v", fault.name, n.ID, err)
				}
				if err := c.WaitReady(ctx); err != nil {
					t.Fatal(err)
				}
				moving(fault.name)
			}
		}
	}
	confirmed, err := load.Finish(ctx)
	t.Logf("%d messages were confirmed", confirmed)
	if err != nil {
		t.Error(err)
	}
}
