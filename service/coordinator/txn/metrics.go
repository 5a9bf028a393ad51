package txn

import "github.com/prometheus/client_golang/prometheus"

var (
	idsDesc     = prometheus.NewDesc("balsa_txn_transactional_ids", "Transactional ids that this broker coordinates.", []string{"state"}, nil)
	markersDesc = prometheus.NewDesc("balsa_txn_markers_pending", "Transaction markers that are waiting for a retry.", nil, nil)
	endedDesc   = prometheus.NewDesc("balsa_txn_ended_total", "Transactions that this broker completed, by result.", []string{"result"}, nil)
	timeoutDesc = prometheus.NewDesc("balsa_txn_timeouts_total", "Transactions that this broker aborted after their timeout.", nil, nil)
	expiredDesc = prometheus.NewDesc("balsa_txn_expired_ids_total", "Transactional ids that expired on this broker.", nil, nil)
)

// collector exports a coordinator's metrics. It counts the ids on each scrape.
type collector struct{ c *Coordinator }

func (m collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{idsDesc, markersDesc, endedDesc, timeoutDesc, expiredDesc} {
		out <- d
	}
}

func (m collector) Collect(out chan<- prometheus.Metric) {
	states := map[Status]int{Empty: 0, Ongoing: 0, PrepareCommit: 0, PrepareAbort: 0, CompleteCommit: 0, CompleteAbort: 0}
	leads, _ := m.c.logs.Leads()
	for _, l := range leads {
		l.View(func(s *State) {
			for _, t := range s.txns {
				states[t.Status]++
			}
		})
	}
	for state, n := range states {
		out <- prometheus.MustNewConstMetric(idsDesc, prometheus.GaugeValue, float64(n), state.String())
	}
	_, late := m.c.Pending()
	out <- prometheus.MustNewConstMetric(markersDesc, prometheus.GaugeValue, float64(late))
	out <- prometheus.MustNewConstMetric(endedDesc, prometheus.CounterValue, float64(m.c.commits.Load()), "commit")
	out <- prometheus.MustNewConstMetric(endedDesc, prometheus.CounterValue, float64(m.c.aborts.Load()), "abort")
	out <- prometheus.MustNewConstMetric(timeoutDesc, prometheus.CounterValue, float64(m.c.timeouts.Load()))
	out <- prometheus.MustNewConstMetric(expiredDesc, prometheus.CounterValue, float64(m.c.expired.Load()))
}
