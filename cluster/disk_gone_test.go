package cluster

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A broker whose data directory is deleted exits and reports why. Otherwise it would keep acknowledging records that
// are lost.
func TestDeletedDataFolderEndsTheBroker(t *testing.T) {
	testbed.Simulate(t, testDeletedDataFolderEndsTheBroker)
}

func testDeletedDataFolderEndsTheBroker(t *testing.T) {
	dir := t.TempDir()
	failed := make(chan error, 1)
	n := startNode(t, Options{
		NodeID: 1, DataDir: dir, BootstrapExpect: 1,
		OnFailure: func(err error) { failed <- err },
	})
	waitReady(t, n)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-failed:
		if !errors.Is(err, datadir.ErrGone) {
			t.Error(err)
		}
	case <-time.After(testkit.Timeout):
		t.Fatal("the broker goes on")
	}
}
