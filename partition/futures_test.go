package partition

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A stopped Raft accepts about half of all requests to verify the leader, and never answers them. The bubble fails if
// a goroutine is left.
func TestStoppedGroupLeavesNoGoroutineWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		settings, store := raft.DefaultConfig(), raft.NewInmemStore()
		settings.LocalID, settings.LogOutput = "1", io.Discard
		_, transport := raft.NewInmemTransport("1")
		r, err := raft.NewRaft(settings, &raft.MockFSM{}, store, store, raft.NewInmemSnapshotStore(), transport)
		testkit.Must(t, err)
		g := &instance{raft: r, ended: make(chan struct{})}
		g.stop()
		for range 50 {
			if new(verifier).verifyOnce(g) == nil {
				t.Error("a stopped group has a verified leader")
			}
		}
	})
}
