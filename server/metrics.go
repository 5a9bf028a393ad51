package server

import "github.com/prometheus/client_golang/prometheus"

// processMetrics returns the metrics of the process as a whole.
func processMetrics(o *Options, ready func() error) []prometheus.Collector {
	messages := func(level string, count func() uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "balsa_log_messages_total", Help: "Messages in the broker's log, by level (warn, error).", ConstLabels: prometheus.Labels{"level": level},
		}, func() float64 { return float64(count()) })
	}
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "balsa_build_info", Help: "Always 1; the version is a label.", ConstLabels: prometheus.Labels{"version": o.Version, "commit": o.Commit},
		}, func() float64 { return 1 }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "balsa_broker_ready", Help: "1 if /readyz reports the broker as ready, and otherwise 0.",
		}, func() float64 {
			if ready() != nil {
				return 0
			}
			return 1
		}),
		messages("warn", o.Tail.Warnings), messages("error", o.Tail.Errors),
	}
}
