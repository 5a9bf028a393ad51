package rocketmq

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// metrics holds the metrics of the RocketMQ server. No label value comes from a client.
type metrics struct {
	sent, pulled, refused, throttled prometheus.Counter
	waiting                          prometheus.Gauge
	requests, errors                 *prometheus.CounterVec
	unknown                          *countedHandler // stands for all unsupported requests
}

// countedHandler is a handler with its counter of requests.
type countedHandler struct {
	handler
	requests prometheus.Counter
}

func metricOptions(name, help string) prometheus.Opts {
	return prometheus.Opts{Namespace: "balsa", Subsystem: "rocketmq", Name: name, Help: help}
}

func newMetrics() *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts(metricOptions(name, help)))
	}
	vector := func(name, help, label string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts(metricOptions(name, help)), []string{label})
	}
	m := &metrics{
		sent:      counter("sent_messages_total", "Messages from RocketMQ clients that were stored."),
		pulled:    counter("pulled_messages_total", "Messages sent to RocketMQ clients."),
		refused:   counter("connections_refused_total", "Connections refused by a limit."),
		throttled: counter("throttled_seconds_total", "Time for which quotas have delayed RocketMQ clients."),
		waiting:   prometheus.NewGauge(prometheus.GaugeOpts(metricOptions("waiting_pulls", "Pulls waiting for messages."))),
		requests:  vector("requests_total", "Requests of RocketMQ clients, by type.", "request"),
		errors:    vector("errors_total", "Requests that failed, by RocketMQ's response code.", "code"),
	}
	m.unknown = &countedHandler{handler{name: "Unsupported"}, m.requests.WithLabelValues("Unsupported")}
	m.errors.WithLabelValues(strconv.Itoa(int(wire.ServiceNotAvailable))) // exported as zero from the start
	return m
}

// count joins tables of handlers, and gives each handler its counter.
func (m *metrics) count(tables ...map[wire.Code]handler) map[wire.Code]*countedHandler {
	all := map[wire.Code]*countedHandler{}
	for _, table := range tables {
		for code, h := range table {
			all[code] = &countedHandler{h, m.requests.WithLabelValues(h.name)}
		}
	}
	return all
}

func (m *metrics) register(r prometheus.Registerer, s *Server) error {
	gauge := func(name, help string, value func() int) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts(metricOptions(name, help)),
			func() float64 { return float64(value()) })
	}
	for _, c := range []prometheus.Collector{
		m.sent, m.pulled, m.refused, m.throttled, m.waiting, m.requests, m.errors,
		gauge("connections", "Open client connections.", s.ConnectionCount),
		gauge("unconfirmed_bytes", "Bytes of messages that RocketMQ clients have sent and that are not stored yet.",
			s.backlog.size),
	} {
		if err := r.Register(c); err != nil {
			return err
		}
	}
	return nil
}
