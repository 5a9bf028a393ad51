//go:build linux

package cluster

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A broker whose votes cannot be written any more says so: none of its replicas would follow the next leader. When it starts again it
// works.
func TestFailedVotesEndTheBroker(t *testing.T) {
	dir := t.TempDir()
	failed := make(chan error, 1)
	n := startNode(t, Options{
		NodeID: 1, DataDir: dir, BootstrapExpect: 1,
		OnFailure: func(err error) { failed <- err },
	})
	waitReady(t, n)
	breakWrites(t, filepath.Join(dir, datadir.VotesFile))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	_, _ = n.Admin.CreateTopics(ctx, []admin.TopicSpec{{Name: "t", Partitions: 1, ReplicationFactor: 1}}, false)
	_, p := leaderOf(t, []*Node{n}, n.Image().Topic("t"), 0)
	_ = p.Sleep().Wake(ctx) // its replica votes for itself
	select {
	case err := <-failed:
		t.Log(err)
	case <-time.After(testkit.Timeout):
		t.Fatal("nobody was told")
	}
	n.Kill()
	n = testNode(t, 1, dir, 1)
	waitReady(t, n)
	testkit.Until(t, "the partition is led", func() bool {
		_, ok := n.Leader(n.Image().Topic("t").ID, 0)
		return ok
	})
}

// breakWrites has every write to a file that this process has open fail.
func breakWrites(t *testing.T, name string) {
	t.Helper()
	fds, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	found := false
	for _, e := range fds {
		fd, _ := strconv.Atoi(e.Name())
		if at, err := os.Readlink("/proc/self/fd/" + e.Name()); err != nil || at != name || fd == int(f.Fd()) {
			continue
		}
		if err := unix.Dup3(int(f.Fd()), fd, unix.O_CLOEXEC); err != nil {
			t.Fatal(err)
		}
		found = true
	}
	if !found {
		t.Fatalf("%s is not open", name)
	}
}
