//go:build integration

package integration

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This is the process that a pod runs. deploy/kubernetes/pods tests the same on Kubernetes, where a machine allows it.
func TestSignalledBrokerWaitsForAMissingOne(t *testing.T) {
	t.Parallel()
	c := harness.StartForTest(t, harness.Options{Nodes: 3})
	missing, signalled := c.Nodes[0], c.Nodes[2]
	testkit.Must(t, signalled.Stop())
	signalled.Wrap = []string{"env", "POD_STOP_WAIT=1h"}
	testkit.Must(t, signalled.Start())
	signalled.Wrap = nil
	testkit.Must(t, c.WaitReady(deadline(t, time.Minute)))

	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "orders", 3, 3, nil))
	load, err := c.StartLoad("orders", 3, harness.LoadOptions{Readers: 1, Pace: 2 * time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, time.Minute)))

	// Writes need the signalled broker while the first one is down.
	testkit.Must(t, missing.Kill())
	stopped := make(chan error, 1)
	go func() { stopped <- signalled.Stop() }()
	testkit.Until(t, "the broker says why it waits", func() bool {
		return signalled.Printed("Waiting until this broker can stop")
	})
	testkit.Must(t, load.WaitAcks(deadline(t, time.Minute)))
	if !signalled.Running() {
		t.Fatal("the broker has stopped, although a majority needs it")
	}

	testkit.Must(t, missing.Start())
	testkit.Must(t, <-stopped)
	testkit.Must(t, load.WaitAcks(deadline(t, time.Minute)))
	testkit.Must(t, signalled.Start())
	testkit.Must(t, c.WaitReady(deadline(t, time.Minute)))
	verifyHistory(t, c, load)
}
