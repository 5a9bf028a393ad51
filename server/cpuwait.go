package server

import (
	"runtime/metrics"
	"time"
)

// cpuWaits measures how long the goroutines of the process wait for a CPU. One goroutine at a time may use it.
type cpuWaits struct {
	sample         [1]metrics.Sample
	count, seconds float64 // at the last call
}

// mean returns the average of the waits since the last call.
func (w *cpuWaits) mean() time.Duration {
	w.sample[0].Name = "/sched/latencies:seconds"
	metrics.Read(w.sample[:])
	histogram := w.sample[0].Value.Float64Histogram()

	// Each wait counts with the lower bound of its bucket.
	var count, seconds float64
	for i, n := range histogram.Counts {
		count += float64(n)
		seconds += float64(n) * max(histogram.Buckets[i], 0)
	}
	mean := (seconds - w.seconds) / max(count-w.count, 1)
	w.count, w.seconds = count, seconds
	return time.Duration(mean * float64(time.Second))
}
