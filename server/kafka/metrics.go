package kafka

import (
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

// metrics holds the Kafka metrics. Labels come from fixed sets; a name that a client chooses never becomes a label.
type metrics struct {
	requests, errs                 *prometheus.CounterVec
	latency                        *prometheus.HistogramVec
	bytesIn, bytesOut              prometheus.Counter
	refused, malformed             prometheus.Counter
	producedBytes, producedBatches prometheus.Counter
	fetchedBytes, followerReads    prometheus.Counter
	throttles, throttleSeconds     *prometheus.CounterVec

	perAPI sync.Map // int16 -> *apiMetrics
	errors sync.Map // int16 -> prometheus.Counter
}

type apiMetrics struct {
	requests prometheus.Counter
	latency  prometheus.Observer
}

func newMetrics() *metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: "balsa", Subsystem: "kafka", Name: name, Help: help})
	}
	counters := func(name, help, label string) *prometheus.CounterVec {
		o := prometheus.CounterOpts{Namespace: "balsa", Subsystem: "kafka", Name: name, Help: help}
		return prometheus.NewCounterVec(o, []string{label})
	}
	m := &metrics{
		requests: counters("requests_total", "Requests by API.", "api"),
		errs:     counters("errors_total", "Errors in responses, by Kafka error name.", "error"),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "balsa", Subsystem: "kafka", Name: "request_duration_seconds",
			Help:    "Time from reading a request to writing its response, by API. Includes a Fetch's wait for records.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 4, 9),
		}, []string{"api"}),
		throttles:       counters("throttled_total", "Throttled requests and connections, by quota.", "quota"),
		throttleSeconds: counters("throttle_seconds_total", "Time that clients were throttled, by quota.", "quota"),
		bytesIn:         counter("bytes_in_total", "Bytes received in requests."),
		bytesOut:        counter("bytes_out_total", "Bytes sent in responses."),
		refused:         counter("connections_refused_total", "Connections refused by a limit."),
		malformed:       counter("malformed_requests_total", "Connections closed because of an invalid request."),
		producedBytes:   counter("produced_bytes_total", "Bytes of batches appended for producers."),
		producedBatches: counter("produced_batches_total", "Batches appended for producers."),
		fetchedBytes:    counter("fetched_bytes_total", "Bytes of batches sent to consumers."),
		followerReads:   counter("follower_reads_total", "Partition reads that this broker served as a follower."),
	}
	for _, quota := range []string{throttleProduce, throttleFetch, throttleRequest, throttleMutation, throttleConnection} {
		m.throttles.WithLabelValues(quota) // export the series from the start
		m.throttleSeconds.WithLabelValues(quota)
	}
	return m
}

func (m *metrics) register(r prometheus.Registerer, s *Server) error {
	gauge := func(name, help string, value func() int) prometheus.Collector {
		o := prometheus.GaugeOpts{Namespace: "balsa", Subsystem: "kafka", Name: name, Help: help}
		return prometheus.NewGaugeFunc(o, func() float64 { return float64(value()) })
	}
	for _, c := range []prometheus.Collector{
		m.requests, m.errs, m.latency, m.bytesIn, m.bytesOut, m.refused, m.malformed, m.producedBytes, m.producedBatches,
		m.fetchedBytes, m.followerReads, m.throttles, m.throttleSeconds,
		gauge("connections", "Open client connections.", s.Connections),
		gauge("max_connections", "The value of max.connections.", func() int { return s.config().MaxConnections() }),
		gauge("fetch_sessions", "Incremental fetch sessions.", s.sessions.len),
		gauge("share_sessions", "Share sessions. Each share consumer that reads from this broker has one.", s.shareSessions.count),
		gauge("quota_meters", "Clients whose usage is tracked for quotas.", s.listener.Quotas().Len),
	} {
		if err := r.Register(c); err != nil {
			return err
		}
	}
	return nil
}

// Kinds of quotas, as labels.
const (
	throttleProduce    = "produce"
	throttleFetch      = "fetch"
	throttleRequest    = "request"
	throttleMutation   = "mutation"
	throttleConnection = "connection"
)

// throttled counts a throttle time, unless it is 0.
func (m *metrics) throttled(quota string, d time.Duration) {
	if d > 0 {
		m.throttles.WithLabelValues(quota).Inc()
		m.throttleSeconds.WithLabelValues(quota).Add(d.Seconds())
	}
}

func (m *metrics) done(key int16, start time.Time) {
	v, ok := m.perAPI.Load(key)
	if !ok {
		name := kmsg.NameForKey(key)
		if name == "Unknown" {
			name = strconv.Itoa(int(key))
		}
		v, _ = m.perAPI.LoadOrStore(key, &apiMetrics{requests: m.requests.WithLabelValues(name), latency: m.latency.WithLabelValues(name)})
	}
	a := v.(*apiMetrics)
	a.requests.Inc()
	a.latency.Observe(time.Since(start).Seconds())
}

// failed counts an error code of a response.
func (m *metrics) failed(code int16) {
	if code == 0 {
		return
	}
	v, ok := m.errors.Load(code)
	if !ok {
		v, _ = m.errors.LoadOrStore(code, m.errs.WithLabelValues(protocol.ErrorName(code)))
	}
	v.(prometheus.Counter).Inc()
}
