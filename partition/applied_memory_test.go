package partition

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
)

// A batch is a slice of its request, whose memory the budget gives to the next request once the append has a result.
func TestAppliedBatchIsNotRetained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.startAll()
		p := c.leader().p
		request := func() weak.Pointer[byte] {
			var b record.Builder
			b.Add(time.Now().UnixMilli(), nil, make([]byte, 500_000))
			batch := b.Build()
			testkit.Must(t, p.Append(batch, -1, time.Minute).Result().Err)
			return weak.Make(&batch[0])
		}()
		synctest.Wait()
		runtime.GC()
		if request.Value() != nil || p.o.Memory.Appends.Used() != 0 {
			t.Error("the batch is still in memory")
		}
	})
}
