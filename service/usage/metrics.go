package usage

import "github.com/prometheus/client_golang/prometheus"

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("balsa_vhost_"+name, help, append([]string{"vhost"}, labels...), nil)
}

var (
	bytesDesc = describe("bytes_total",
		"Bytes that this broker has stored for a virtual host (in), or sent to its consumers (out).", "direction")
	messagesDesc = describe("messages_total",
		"Messages that this broker has stored for a virtual host (in), or sent to its consumers (out).", "direction")
	storedDesc = describe("stored_bytes",
		"Bytes in one replica of each partition of a virtual host. Only the controller reports it.")
	partitionsDesc = describe("partitions",
		"Partitions of a virtual host's topics and queues. Only the controller reports it.")
	connectionsDesc = describe("connections",
		"Connections of a virtual host to all brokers. Only the controller reports it.")
	limitDesc = describe("limit",
		"The limits that are set for a virtual host. Only the controller reports it.", "limit")
)

// Describe implements prometheus.Collector.
func (s *Service) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		bytesDesc, messagesDesc, storedDesc, partitionsDesc, connectionsDesc, limitDesc,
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
	add := func(d *prometheus.Desc, kind prometheus.ValueType, value int64, labels ...string) {
		// A virtual host whose name is not UTF-8 has no series.
		if m, err := prometheus.NewConstMetric(d, kind, float64(value), labels...); err == nil {
			to <- m
		}
	}

	for _, t := range s.allTeams() {
		if img.HasVHost(t.name) {
			traffic := t.traffic()
			add(bytesDesc, prometheus.CounterValue, traffic.BytesIn, t.name, "in")
			add(bytesDesc, prometheus.CounterValue, traffic.BytesOut, t.name, "out")
			add(messagesDesc, prometheus.CounterValue, traffic.MessagesIn, t.name, "in")
			add(messagesDesc, prometheus.CounterValue, traffic.MessagesOut, t.name, "out")
		}
	}
	for vhost, now := range s.ledger.now() {
		if !img.HasVHost(vhost) {
			continue
		}
		add(storedDesc, prometheus.GaugeValue, now.StoredBytes, vhost)
		add(partitionsDesc, prometheus.GaugeValue, now.Partitions, vhost)
		add(connectionsDesc, prometheus.GaugeValue, now.Connections, vhost)
		for name, value := range limitsByName(img, vhost) {
			add(limitDesc, prometheus.GaugeValue, value, vhost, name)
		}
	}
}
