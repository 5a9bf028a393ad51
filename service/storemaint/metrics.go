package storemaint

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/segment/remote"
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	failingDesc = describe("balsa_remote_failing",
		"1 while the object store does not work for this broker, by cause (down, slow, full, refused, no_marker, "+
			"taken_over).", "cause")
	requestsDesc = describe("balsa_remote_requests_total",
		"Requests to the object store, by operation (put, get, list, delete).", "operation")
	failuresDesc = describe("balsa_remote_request_failures_total",
		"Requests that failed because the object store did not work.", "operation")
	writtenDesc = describe("balsa_remote_written_bytes_total", "Bytes written to the object store.")
	readDesc    = describe("balsa_remote_read_bytes_total", "Bytes read from the object store.")
	deletedDesc = describe("balsa_remote_deleted_bytes_total",
		"Bytes of expired backups and unreferenced objects that this broker has deleted as the controller.")
	claimedDesc = describe("balsa_remote_claimed_bytes",
		"Bytes that the controller's last sweep kept only because other clusters claim them.")
	sweepFailuresDesc = describe("balsa_remote_sweep_failures_total", "Sweeps of the object store that did not finish.")

	tieredBytesDesc = describe("balsa_tiered_bytes",
		"Bytes in the object store of the tiered partitions that this broker leads.")
	pendingDesc = describe("balsa_tiered_pending_bytes",
		"Bytes that wait for upload in the tiered partitions that this broker leads.")
	pendingSinceDesc = describe("balsa_tiered_pending_since_timestamp_seconds",
		"The Unix time since which the slowest partition has been waiting for an upload, or 0 if none is waiting.")
	unreadableDesc = describe("balsa_tiered_unreadable_objects",
		"Objects of tiered partitions that were missing or damaged when they were last read.")
	cacheDesc = describe("balsa_tiered_cache_bytes", "Memory that holds downloaded records.")
)

// Describe and Collect implement prometheus.Collector, with the same series with and without an object store.
func (k *Service) Describe(descriptions chan<- *prometheus.Desc) {
	prometheus.DescribeByCollect(k, descriptions)
}

func (k *Service) Collect(metrics chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		metrics <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter := func(d *prometheus.Desc, v float64, labels ...string) {
		metrics <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, v, labels...)
	}

	failing := map[remote.Cause]float64{k.health().Cause: 1}
	for _, cause := range remote.Causes {
		gauge(failingDesc, failing[cause], string(cause))
	}
	totals := map[remote.Op]remote.Counters{}
	for _, op := range remote.Ops {
		if k.store != nil {
			totals[op] = k.store.Counters(op)
		}
		counter(requestsDesc, float64(totals[op].Calls), op.String())
		counter(failuresDesc, float64(totals[op].Failures), op.String())
	}
	counter(writtenDesc, float64(totals[remote.OpPut].Bytes))
	counter(readDesc, float64(totals[remote.OpGet].Bytes))
	k.mu.Lock()
	deleted, failed := k.sweptBytes, k.sweepsFailed
	var claimed int64
	if k.sweep != nil {
		claimed = k.sweep.ClaimedBytes
	}
	k.mu.Unlock()
	gauge(claimedDesc, float64(claimed))
	counter(deletedDesc, float64(deleted))
	counter(sweepFailuresDesc, float64(failed))

	tiering := k.node.Tiers.Tiering()
	var since float64
	if !tiering.PendingSince.IsZero() {
		since = float64(tiering.PendingSince.Unix())
	}
	gauge(tieredBytesDesc, float64(tiering.Bytes))
	gauge(pendingDesc, float64(tiering.PendingBytes))
	gauge(pendingSinceDesc, since)
	gauge(unreadableDesc, float64(len(tiering.Damaged)))
	gauge(cacheDesc, float64(tiering.CacheBytes))
}
