package amqpconn

import (
	"github.com/prometheus/client_golang/prometheus"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Metrics holds the metrics of the AMQP server. No label value comes from a client.
type Metrics struct {
	Published, Returned, Delivered prometheus.Counter
	refused, silent, Overdue       prometheus.Counter
	Errors                         *prometheus.CounterVec
}

func newMetrics() *Metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "balsa", Subsystem: "amqp", Name: name, Help: help})
	}
	return &Metrics{
		Published: counter("published_total", "Messages from clients that were routed to at least one queue."),
		Returned:  counter("returned_total", "Mandatory messages that were returned as unroutable."),
		Delivered: counter("delivered_total", "Messages sent to clients."),
		refused:   counter("connections_refused_total", "Connections refused by a limit."),
		silent: counter("connections_silent_total",
			"Connections closed because the client was silent or did not read."),
		Overdue: counter("overdue_total", "Messages that were requeued because of a consumer timeout."),
		Errors: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "balsa", Subsystem: "amqp", Name: "errors_total", Help: "Channels and connections closed with an error, by AMQP error name.",
		}, []string{"error"}),
	}
}

func (m *Metrics) register(r prometheus.Registerer, s *Server) error {
	gauge := func(name, help string, value func(ConnectionInfo) int) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: "balsa", Subsystem: "amqp", Name: name, Help: help}, func() float64 {
			sum := 0
			for _, c := range s.Connections() {
				sum += value(c)
			}
			return float64(sum)
		})
	}
	for _, c := range []prometheus.Collector{
		m.Published, m.Returned, m.Delivered, m.refused, m.silent, m.Overdue, m.Errors,
		gauge("connections", "Open client connections.", func(ConnectionInfo) int { return 1 }),
		gauge("channels", "Open channels.", func(c ConnectionInfo) int { return len(c.Channels) }),
		gauge("unconfirmed_bytes", "Approximate bytes of published messages that queues have not confirmed.",
			func(c ConnectionInfo) int { return c.Unconfirmed }),
	} {
		if err := r.Register(c); err != nil {
			return err
		}
	}
	m.Errors.WithLabelValues(wire.ReplyName(wire.NotFound)) // exported as zero from the start
	return nil
}
