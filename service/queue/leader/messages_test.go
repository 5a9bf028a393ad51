package leader_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// A batch may have been stored under a higher memory limit, and a tiny record takes far more memory once it is parsed.
func TestBatchesLargerThanTheBudgetAreReadInParts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		codec       int8
		count, size int64
	}{
		"large":           {record.CodecZstd, 300, 40_000},
		"many":            {record.CodecNone, 30_000, 5},
		"many compressed": {record.CodecLZ4, 30_000, 5},
	} {
		testbed.SimulateCase(t, name, func(t *testing.T) {
			budget := memory.NewBudget(24 << 20)
			s := OneBroker(t, meta.BalsaLevel, queue.Options{Memory: budget})
			kept := c.count * 2 / 3
			DeclareDurable(t, s, "jobs", fieldtable.Table{"x-max-length-bytes": kept * c.size})
			l := LeadershipNamed(t, s, "jobs")
			body := func(offset int64) string { return fmt.Sprintf("%0*d", int(c.size), offset) }
			b := record.Builder{Codec: c.codec}
			now, _ := l.Leaders().Clock()
			for offset := range c.count {
				b.Add(now, nil, []byte(body(offset)))
			}
			testkit.Must(t, l.Log().Append(b.Build(), -1, Hangs).Result().Err)
			AwaitReady(t, s, "jobs", kept)

			for offset := c.count - 1; offset >= 0; offset-- {
				if m, _, err := l.Read(offset, c.count); err != nil || string(m.Body) != body(offset) {
					t.Fatalf("the message at %d is wrong: %v", offset, err)
				}
				if used := budget.Caches.Used(); used > 2*budget.LargestBatch() {
					t.Fatalf("%d bytes are cached", used)
				}
			}
			wanted := []int64{0, 1, c.count / 2, c.count - 1}
			var found []int64
			complete := l.EachBody(wanted, c.count, func(body []byte) {
				n, err := strconv.ParseInt(string(body), 10, 64)
				testkit.Must(t, err)
				found = append(found, n)
			})
			if !complete || fmt.Sprint(found) != fmt.Sprint(wanted) {
				t.Errorf("found %v of %v", found, wanted)
			}
			if GetBodies(t, s, "jobs", 1)[0] != body(c.count-kept) {
				t.Error("the queue has not dropped exactly its oldest messages")
			}
		})
	}
}
