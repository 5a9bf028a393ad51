package backup

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/api"
)

func newDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("balsa_backup_"+name, help, nil, nil)
}

var (
	completeDesc = newDesc("last_complete_timestamp_seconds",
		"The time of the newest complete backup, or 0 if there is none. Only the controller reports it.")
	missingDesc = newDesc("last_missing_partitions",
		"Partitions that the newest backup lacks. Only the controller reports it.")
	damagedDesc = newDesc("damaged_backups",
		"Backups that are known to have missing or damaged objects. Only the controller reports it.")
	intervalDesc = newDesc("interval_seconds",
		"The time between scheduled backups. Only the controller reports it, and only if backups are scheduled.")
	pendingDesc = newDesc("restore_pending_partitions",
		"Partitions that the running restore has not downloaded yet. Only the controller reports it.")
	heldDesc = newDesc("restore_held_topics",
		"Restored topics and queues in which nothing expires until they are resumed. Only the controller reports it.")
	failuresDesc = newDesc("failures_total", "Backups that failed while this broker was the controller.")
	uploadedDesc = newDesc("uploaded_bytes_total", "Bytes that this broker has stored for backups.")
)

// Describe and Collect implement prometheus.Collector.
func (*Service) Describe(descs chan<- *prometheus.Desc) {
	all := []*prometheus.Desc{
		completeDesc, missingDesc, damagedDesc, intervalDesc, pendingDesc, heldDesc, failuresDesc, uploadedDesc,
	}
	for _, d := range all {
		descs <- d
	}
}

func (s *Service) Collect(metrics chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64) {
		metrics <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v)
	}
	metrics <- prometheus.MustNewConstMetric(failuresDesc, prometheus.CounterValue, float64(s.failures.Load()))
	metrics <- prometheus.MustNewConstMetric(uploadedDesc, prometheus.CounterValue,
		float64(s.writer.uploadedBytes.Load()))
	if !s.jobs.leading.Load() {
		return
	}
	if interval := s.env.node.Config().BackupInterval(); interval >= 0 {
		gauge(intervalDesc, interval.Seconds())
	}
	pending := 0
	if r := s.restorer.watch.describe(s.env.node.Image().Restore); r != nil && r.State == api.JobRunning {
		pending = r.Progress.Partitions - r.Progress.PartitionsDone
	}
	gauge(pendingDesc, float64(pending))
	gauge(heldDesc, float64(len(heldTopics(s.env.node.Image()))))

	known := s.damage.known()
	gauge(damagedDesc, float64(len(known.backups)))
	var status api.BackupStatus
	if !s.jobs.describe(&status, known, s.env.now()) {
		return
	}
	var complete, missing float64
	if status.LastComplete != nil {
		complete = float64(status.LastComplete.Time.Unix())
	}
	if status.Last != nil {
		missing = float64(status.Last.MissingCount)
	}
	gauge(completeDesc, complete)
	gauge(missingDesc, missing)
}
