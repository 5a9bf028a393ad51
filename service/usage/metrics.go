package usage

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("balsa_vhost_"+name, help, append([]string{"vhost"}, labels...), nil)
}

var (
	bytesDesc = describe("bytes_total",
		"Bytes that this broker has stored for a virtual host (in), or sent to its consumers (out).", "direction")
	messagesDesc = describe("messages_total",
		"Messages that this broker has stored for a virtual host (in), or sent to its consumers (out).", "direction")
	slowedDesc = describe("slowed_seconds_total",
		"Time for which this broker has paused the writers of a virtual host, to leave CPU time to others.")
	storedDesc = describe("stored_bytes",
		"Bytes in one replica of each partition of a virtual host. Only the controller reports it.")
	partitionsDesc = describe("partitions",
		"Partitions of a virtual host's topics and queues. Only the controller reports it.")
	connectionsDesc = describe("connections",
		"Connections of a virtual host to all brokers. Only the controller reports it.")
	refusedDesc = describe("refused_connections_total",
		"Connections that this broker has refused because their virtual host was at its limit.")
	limitDesc = describe("limit",
		"The limits that are set for a virtual host. Only the controller reports it.", "limit")
)

// Describe implements prometheus.Collector.
func (s *Service) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		bytesDesc, messagesDesc, slowedDesc, storedDesc, partitionsDesc, connectionsDesc, refusedDesc, limitDesc,
	} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (s *Service) Collect(to chan<- prometheus.Metric) {
	img := s.o.Node.Image()
	if !isActive(img) {
		return
	}
	add := func(d *prometheus.Desc, kind prometheus.ValueType, value float64, labels ...string) {
		// A virtual host whose name is not UTF-8 has no series.
		if m, err := prometheus.NewConstMetric(d, kind, value, labels...); err == nil {
			to <- m
		}
	}

	for _, t := range s.allTeams() {
		if img.HasVHost(t.name) {
			traffic := t.traffic()
			add(bytesDesc, prometheus.CounterValue, float64(traffic.BytesIn), t.name, "in")
			add(bytesDesc, prometheus.CounterValue, float64(traffic.BytesOut), t.name, "out")
			add(messagesDesc, prometheus.CounterValue, float64(traffic.MessagesIn), t.name, "in")
			add(messagesDesc, prometheus.CounterValue, float64(traffic.MessagesOut), t.name, "out")
			add(slowedDesc, prometheus.CounterValue, time.Duration(t.load.paused.Load()).Seconds(), t.name)
			add(refusedDesc, prometheus.CounterValue, float64(t.refusedConnections.Load()), t.name)
		}
	}
	for vhost, now := range s.ledger.now() {
		if !img.HasVHost(vhost) {
			continue
		}
		add(storedDesc, prometheus.GaugeValue, float64(now.StoredBytes), vhost)
		add(partitionsDesc, prometheus.GaugeValue, float64(now.Partitions), vhost)
		add(connectionsDesc, prometheus.GaugeValue, float64(now.Connections), vhost)
		for name, value := range limitsByName(img, vhost) {
			add(limitDesc, prometheus.GaugeValue, float64(value), vhost, name)
		}
	}
}
