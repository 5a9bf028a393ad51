package upkeep

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/cluster/storage"
	"github.com/balsa-broker/balsa/config"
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

// Compaction needs space before it frees any, so it does not use the last free space of a full disk.
func TestCompactionLeavesTheLastRoom(t *testing.T) {
	cfg := config.Default()
	fs := crashfs.New(1)
	n := &Cleaner{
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

// Older brokers use this route during a rolling upgrade.
func TestLagKeepsItsRoute(t *testing.T) {
	if got := calls.Route(methodLag); got != (calls.Route{Kind: 77, Name: "lag", Envelope: calls.Standard}) {
		t.Errorf("got %+v", got)
	}
}
