//go:build benchmarks

package main

import (
	"cmp"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/benchmarks/report"
	"github.com/balsa-broker/balsa/internal/keyedload"
)

// A broker that has CPU time left answers sooner, and its clients then send smaller batches, until it fills the
// machine. CPU time is therefore compared at a fixed rate, and with a linger that fixes the size of the batches.
const (
	// equalRate is that rate in records per second, unless it would need more than maxBatchRate batches per second.
	equalRate, maxBatchRate = 20_000, 1500
	equalRateSeconds        = 10
	// batchTolerance is the factor by which the mean batch may miss its size without a note.
	batchTolerance = 1.5
)

// compareCPUTime omits the largest batches to 1,000 partitions, which would take longer to fill than a run lasts.
func compareCPUTime(r *Run) error {
	var trials []trial
	for _, partitions := range []int{100, 1000} {
		for _, batchKiB := range []int{1, 14, 60, 1000} {
			if partitions*batchKiB < equalRate*equalRateSeconds {
				trials = append(trials, atEqualRate(partitions, batchKiB))
			}
		}
	}
	return r.alternate(r.balsaAndKafka(), trials...)
}

// atEqualRate measures the brokers' CPU time for batches with the given number of records of 1 KiB.
func atEqualRate(partitions, batchKiB int) trial {
	return keyed(partitions, func(c *keyedComparison) error {
		rate, batches := float64(min(equalRate, maxBatchRate*batchKiB)), &batchCounter{}
		linger := time.Duration(float64(c.usedPartitions()*batchKiB) / rate * float64(time.Second))
		c.clients = keyedClients{producers: 1, window: equalRate * equalRateSeconds, linger: linger}
		c.clients.hooks, c.seconds = []kgo.Hook{batches}, equalRateSeconds
		if err := c.prepare(rate); err != nil {
			return err
		}

		batches.takeMean()
		return c.measure(rate, func(result *keyedload.Result, cost cpuUse) {
			c.addFigure(report.Figure{
				Name: fmt.Sprintf("CPU time per record, %s, batches of %s",
					report.Quantity(float64(partitions), "partitions"), report.Quantity(float64(batchKiB), "KiB")),
				Unit: "µs", Value: 1e6 * cost.seconds / float64(result.Acknowledged),
				Note: cmp.Or(missedBatchSize(batches.takeMean(), batchKiB), shortfall(result, 0)),
			})
		})
	})
}

func missedBatchSize(mean float64, wantKiB int) string {
	if math.Abs(math.Log(mean/float64(wantKiB))) <= math.Log(batchTolerance) {
		return ""
	}
	return "batches of " + report.Quantity(mean, "KiB")
}

// batchCounter is a hook that counts a producer's batches and their records.
type batchCounter struct{ batches, records atomic.Int64 }

func (b *batchCounter) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.ProduceBatchMetrics) {
	b.batches.Add(1)
	b.records.Add(int64(m.NumRecords))
}

// takeMean returns the mean number of records in the batches since the previous call.
func (b *batchCounter) takeMean() float64 {
	return float64(b.records.Swap(0)) / float64(max(b.batches.Swap(0), 1))
}
