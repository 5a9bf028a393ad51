package admin

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/holdup"
)

const (
	// maxHeldSeries limits the queues, and the clients, that a scrape names for one reason.
	maxHeldSeries = 3
	// minHeldSeconds keeps short waits out of the labels, because Prometheus stores each series that it has seen.
	minHeldSeconds = 10
)

// metrics returns the handler of /metrics. The names of held queues depend on the user, so each scrape adds its own.
func (s *Server) metrics() http.HandlerFunc {
	scrapes := make(chan struct{}, maxScrapes)
	options := promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, ErrorLog: scrapeLog{s.o.Logger}}

	// The timeout is outside, so that a scrape that hangs keeps its place.
	return http.TimeoutHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case scrapes <- struct{}{}:
			defer func() { <-scrapes }()
		default:
			writeText(w, http.StatusServiceUnavailable, "too many scrapes are in progress: try again\n")
			return
		}

		s.scraped.Store(new(time.Now()))
		sources := prometheus.Gatherers{s.o.Registry}
		if s.o.Holdups != nil {
			sources = append(sources, holdupMetrics(summarize(s.o.Holdups.List(), s.mayDescribe(r))))
		}
		promhttp.HandlerFor(sources, options).ServeHTTP(w, r)
	}), scrapeTimeout, "the scrape has timed out\n").ServeHTTP
}

// holdupMetrics returns the series for one scrape.
func holdupMetrics(all []api.Holdups) prometheus.Gatherer {
	counts := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "balsa_holdups",
		Help: "Queues and clients that this broker is holding back, by reason.",
	}, []string{"reason"})
	waits := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "balsa_holdup_seconds",
		Help: "How long this broker has been holding back a queue or client. For each reason, up to three queues and " +
			"three clients are named after ten seconds. If none is named, one series has the longest wait.",
	}, []string{"reason", "vhost", "queue", "client"})

	for _, reason := range holdup.Reasons() {
		g := api.Holdups{Reason: string(reason)}
		if i := slices.IndexFunc(all, func(found api.Holdups) bool { return found.Reason == g.Reason }); i >= 0 {
			g = all[i]
		}
		counts.WithLabelValues(g.Reason).Set(float64(g.QueueCount + g.ClientCount))

		queues, clients := longHeld(g.Queues), longHeld(g.Clients)
		for _, q := range queues {
			waits.WithLabelValues(g.Reason, labelValue(q.VHost), labelValue(q.Name), "").Set(float64(q.Seconds))
		}
		for _, c := range clients {
			waits.WithLabelValues(g.Reason, "", "", labelValue(c.Name)).Set(float64(c.Seconds))
		}
		if len(queues)+len(clients) == 0 {
			waits.WithLabelValues(g.Reason, "", "", "").Set(float64(g.Seconds))
		}
	}

	registry := prometheus.NewRegistry()
	registry.MustRegister(counts, waits)
	return registry
}

// longHeld returns those of a list that get a series.
func longHeld(list []api.Held) []api.Held {
	list = slices.DeleteFunc(list, func(h api.Held) bool { return h.Seconds < minHeldSeconds })
	return list[:min(len(list), maxHeldSeries)]
}

// labelValue repairs a name that is not valid UTF-8, at which the client library would panic.
func labelValue(name string) string { return strings.ToValidUTF8(name, "\uFFFD") }
