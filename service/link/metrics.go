package link

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/internal/boolean"
)

func linkDesc(name, help string) *prometheus.Desc {
	labels := []string{"vhost", "kind", "name", "upstream", "upstream_name"}
	return prometheus.NewDesc("balsa_link_"+name, help, labels, nil)
}

var (
	descFailing = linkDesc("failing", "1 if a shovel or federation link is neither running nor paused.")
	descMoved   = linkDesc("moved_messages_total", "Messages that the link's destination has confirmed.")
)

// Describe implements prometheus.Collector.
func (s *Service) Describe(ch chan<- *prometheus.Desc) {
	ch <- descFailing
	ch <- descMoved
}

// Collect implements prometheus.Collector for the links of this broker.
func (s *Service) Collect(ch chan<- prometheus.Metric) {
	reports, _ := s.localStatus(context.Background(), "") // cannot fail
	for _, r := range reports {
		l := r.Link
		emit := func(desc *prometheus.Desc, kind prometheus.ValueType, value int64) {
			// This fails for a name that is not UTF-8, which must not fail the whole scrape.
			m, err := prometheus.NewConstMetric(desc, kind, float64(value), l.VHost, l.Kind, l.Name, l.Upstream,
				l.UpstreamName)
			if err == nil {
				ch <- m
			}
		}
		emit(descFailing, prometheus.GaugeValue, boolean.Number[int64](l.Failing()))
		emit(descMoved, prometheus.CounterValue, l.Moved)
	}
}
