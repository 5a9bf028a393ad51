package cluster

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// Retention repeats until the partition is within its age and size limits. With one step per round, a partition that
// fills quickly would grow without bound.
func TestRetentionTakesAllSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const steps = 40
		began, taken := time.Now(), 0
		repeatSteps(t.Context(), time.Second, func() bool {
			taken++
			return taken < steps
		})
		if took := time.Since(began); taken != steps || took != (steps-1)*time.Second { // between two the clocks are compared
			t.Errorf("%d of %d steps in %v", taken, steps, took)
		}
	})
}

// The leaders of deleted topics are forgotten some time after the deletion, also of one that came in the meantime. Those of a topic that is
// made next may be known before the topic is.
func TestLeadersAreForgottenLater(t *testing.T) {
	at := func(seconds int) time.Time { return time.Unix(int64(seconds), 0) }
	var d deletions
	if d.due(at(100)) {
		t.Error("nothing was deleted")
	}
	d.add(at(100))
	d.add(at(106))
	var due []int
	for s := 100; s < 150; s++ {
		if d.due(at(s)) {
			due = append(due, s)
		}
	}
	after := int(pruneAfter / time.Second)
	if len(due) != 2 || due[0] != 101+after || due[1] != 107+after {
		t.Errorf("forgotten at %d s", due)
	}
}

// Compaction needs space before it frees any, so it does not use the last free space of a full disk.
func TestCompactionLeavesTheLastRoom(t *testing.T) {
	cfg := testbed.Config(t, nil)
	fs := crashfs.New(1)
	n := &cleaner{
		disk:     storage.NewDisk(fs, "/", func(int64) int64 { return 1 << 30 }),
		metadata: metaclient.New(metaclient.Options{Config: cfg}),
	}
	pace := n.pacer(t.Context())
	for _, c := range []struct {
		free int64
		full bool
		want error
	}{{2 << 30, false, nil}, {512 << 20, true, nil}, {cleanerMinFree - 1, true, errNoSpace}} {
		fs.SetSpace(c.free)
		if full, _, err := n.disk.Check(); full != c.full || err != nil {
			t.Fatalf("a check with %d free bytes returned %v and %v, want %v", c.free, full, err, c.full)
		}
		if err := pace(1, nil); !errors.Is(err, c.want) {
			t.Errorf("%d bytes are free: %v, want %v", c.free, err, c.want)
		}
	}
}
