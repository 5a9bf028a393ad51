package zeromq

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	stored, delivered, dropped, refused prometheus.Counter
	down                                prometheus.Gauge
}

func newMetrics(r prometheus.Registerer) *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "balsa_zeromq_" + name, Help: help})
	}
	m := &metrics{
		stored:    counter("published_total", "Messages from ZeroMQ peers that were stored or passed on as replies."),
		delivered: counter("delivered_total", "Messages sent to ZeroMQ peers."),
		dropped:   counter("dropped_total", "Messages from ZeroMQ peers that were refused, and unusable replies."),
		refused:   counter("connections_refused_total", "ZeroMQ connections that were refused or closed for an error."),
		down: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "balsa_zeromq_endpoints_down", Help: "ZeroMQ endpoints that the broker cannot open or connect to.",
		}),
	}
	r.MustRegister(m.stored, m.delivered, m.dropped, m.refused, m.down)
	return m
}
