package admin

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/boolean"
)

// MirrorCollector computes the metrics of the mirrors that the function lists, on each scrape. The function must not
// block, and lists mirrors only on the controller, so that sums over all brokers are correct.
type MirrorCollector func() []api.Mirror

func mirrorDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("balsa_mirror_"+name, help, append([]string{"mirror"}, labels...), nil)
}

var (
	descMirrorAge = mirrorDesc("age_seconds",
		"Age of the last complete copy. It is 0 while the first copy proceeds, and after the promotion.")
	descMirrorLag = mirrorDesc("lag_offsets",
		"Offsets that remained to be copied when the source last answered.")
	descMirrorFailing    = mirrorDesc("failing", "1 if the last round failed, for example because the source is down.")
	descMirrorPaused     = mirrorDesc("paused", "1 if the mirror is paused.")
	descMirrorPartitions = mirrorDesc("partitions", "Partitions by state (copying, stopped, promoted).", "state")
	descMirrorFirstCopy  = mirrorDesc("first_copy_partitions",
		"Partitions that have not caught up with the source yet.")
	descMirrorSkipped = mirrorDesc("incomplete_partitions",
		"Partitions in which the source deleted records or tombstones before they were copied.")
	descMirrorStray   = mirrorDesc("stray_partitions", "Promoted partitions for which the source has uncopied records.")
	descMirrorLeftOut = mirrorDesc("left_out",
		"Topics, groups and other things that are not copied, by severity (missing, blocking, note, accepted).", "severity")
	descMirrorKnown = mirrorDesc("left_out_known", "1 if it is known what the mirror does not copy.")
)

func (MirrorCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descMirrorAge, descMirrorLag, descMirrorFailing, descMirrorPaused, descMirrorPartitions, descMirrorFirstCopy,
		descMirrorSkipped, descMirrorStray, descMirrorLeftOut, descMirrorKnown,
	} {
		ch <- d
	}
}

func (c MirrorCollector) Collect(ch chan<- prometheus.Metric) {
	for _, m := range c() {
		gauge := func(d *prometheus.Desc, value int64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value),
				append([]string{m.Name}, labels...)...)
		}
		gauge(descMirrorAge, int64(mirrorAge(&m)/time.Second))
		gauge(descMirrorLag, max(0, m.Lag))
		gauge(descMirrorFailing, int64(boolean.Number[int](m.Error != "")))
		gauge(descMirrorPaused, int64(boolean.Number[int](m.State == api.MirrorPaused)))
		gauge(descMirrorPartitions, int64(m.Partitions-m.Stopped-m.Promoted), api.MirrorCopying)
		gauge(descMirrorPartitions, int64(m.Stopped), api.MirrorStopped)
		gauge(descMirrorPartitions, int64(m.Promoted), api.MirrorPromoted)
		gauge(descMirrorFirstCopy, int64(m.FirstCopy))
		gauge(descMirrorSkipped, int64(incompletePartitions(&m)))
		gauge(descMirrorStray, int64(m.Stray))
		gauge(descMirrorKnown, int64(boolean.Number[int](m.LeftOutKnown)))
		counts := map[string]int64{}
		for _, n := range m.LeftOut {
			counts[n.Severity]++
		}
		for _, s := range []string{api.SeverityMissing, api.SeverityBlocking, api.SeverityNote, api.SeverityAccepted} {
			gauge(descMirrorLeftOut, counts[s], s)
		}
	}
}

func mirrorAge(m *api.Mirror) time.Duration {
	switch {
	case m.AllPromoted(), m.CompleteUpTo.IsZero() && m.Error == "" && m.State != api.MirrorPaused:
		return 0
	case m.CompleteUpTo.IsZero():
		return max(0, time.Since(m.Created))
	}
	return max(0, time.Since(m.CompleteUpTo))
}

func incompletePartitions(m *api.Mirror) (n int) {
	for _, t := range m.Topics {
		for _, p := range t.Details {
			n += boolean.Number[int](p.Lost != nil || p.MissedTombstones)
		}
	}
	return n
}
