package share

import "github.com/prometheus/client_golang/prometheus"

// counter identifies one of a Service's counters.
type counter int

const (
	acquiredRecords counter = iota
	acceptedRecords
	returnedRecords
	rejectedRecords
	exhaustedRecords
	filteredRecords
	expiredLocks
	writtenLetters
	failedLetters
	counters
)

func (s *Service) count(c counter, n int64) { s.counts[c].Add(n) }

var (
	recordsDesc = prometheus.NewDesc("balsa_share_records_total",
		"Share group records in the partitions that this broker leads, by event: acquired, accepted, returned (released, or the lock was lost), rejected, exhausted (reached the delivery limit) or filtered.",
		[]string{"event"}, nil)
	expiredDesc   = prometheus.NewDesc("balsa_share_expired_locks_total", "Records whose consumers did not acknowledge them in time.", nil, nil)
	lettersDesc   = prometheus.NewDesc("balsa_share_dead_letters_total", "Records that this broker has written to the dead-letter topics of share groups.", nil, nil)
	failuresDesc  = prometheus.NewDesc("balsa_share_dead_letter_failures_total", "Failed attempts to write records to a dead-letter topic. The broker retries them.", nil, nil)
	ledgersDesc   = prometheus.NewDesc("balsa_share_ledgers", "Share-partitions that this broker leads. There is one for each share group in each partition.", nil, nil)
	unsettledDesc = prometheus.NewDesc("balsa_share_unsettled_records", "Delivered records that are not finished yet, by state: held (locked by a consumer), ready (waiting for redelivery) or dead (waiting to be written to the dead-letter topic).", []string{"state"}, nil)
	lagDesc       = prometheus.NewDesc("balsa_share_lag_records", "Total lag of all share groups, in the partitions that this broker leads.", nil, nil)

	events = map[counter]string{
		acquiredRecords: "acquired", acceptedRecords: "accepted", returnedRecords: "returned", rejectedRecords: "rejected",
		exhaustedRecords: "exhausted", filteredRecords: "filtered",
	}
	plainCounters = map[counter]*prometheus.Desc{expiredLocks: expiredDesc, writtenLetters: lettersDesc, failedLetters: failuresDesc}
)

// Collector returns the metrics of the share groups in the partitions that this broker leads. Group names are not
// labels, because clients could then create any number of series.
func (s *Service) Collector() prometheus.Collector { return collector{s} }

type collector struct{ s *Service }

func (c collector) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, out) }

func (c collector) Collect(out chan<- prometheus.Metric) {
	for n, event := range events {
		out <- prometheus.MustNewConstMetric(recordsDesc, prometheus.CounterValue, float64(c.s.counts[n].Load()), event)
	}
	for n, desc := range plainCounters {
		out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(c.s.counts[n].Load()))
	}
	var ledgers, lag int64
	unsettled := map[string]int64{"held": 0, "ready": 0, "dead": 0}
	for key := range c.s.leads.Range {
		l := key.(*leadership)
		for _, b := range l.sharePartitions() {
			b.mu.Lock()
			if b.ledger != nil {
				ledgers++
				lag += b.ledger.unsettled + max(l.log.HighWatermark()-max(b.ledger.next, l.log.LogStart()), 0)
				b.tally(unsettled)
			}
			b.mu.Unlock()
		}
	}
	out <- prometheus.MustNewConstMetric(ledgersDesc, prometheus.GaugeValue, float64(ledgers))
	out <- prometheus.MustNewConstMetric(lagDesc, prometheus.GaugeValue, float64(lag))
	for state, n := range unsettled {
		out <- prometheus.MustNewConstMetric(unsettledDesc, prometheus.GaugeValue, float64(n), state)
	}
}

func (b *sharePartition) tally(unsettled map[string]int64) {
	for i := range b.ledger.spans {
		switch s := &b.ledger.spans[i]; {
		case s.dead():
			unsettled["dead"] += s.size()
		case s.ready():
			unsettled["ready"] += s.size()
		default:
			unsettled["held"] += s.size()
		}
	}
}
