package queue

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/internal/drops"
)

// Collector returns metrics of the queues that this broker leads, and of the publishers that are connected to it. Queue
// names are not used as labels, because clients could then grow the registry by declaring queues.
func (s *Service) Collector() prometheus.Collector { return collector{s} }

type collector struct{ s *Service }

var descs []*prometheus.Desc

func desc(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc("balsa_queue_"+name, help, labels, nil)
	descs = append(descs, d)
	return d
}

var (
	descReady     = desc("ready_messages", "Messages that are ready for delivery, in the queues that this broker leads.")
	descHeld      = desc("held_messages", "Unacknowledged messages in the queues that this broker leads.")
	descDelayed   = desc("delayed_messages", "Messages that are waiting for a delivery time, a retry or the decision on a half message, in the queues that this broker leads.")
	descBehind    = desc("waiting_messages", "Messages that are waiting for an older message with the same key, in the queues that this broker leads.")
	descDead      = desc("dead_messages", "Messages that are being dead-lettered, in the queues that this broker leads.")
	descConsumers = desc("consumers", "Consumers of the queues that this broker leads.")
	descMemory    = desc("ledger_bytes", "Approximate memory used for delivery state, in the queues that this broker leads. Each replica uses the same amount.")
	descOldest    = desc("oldest_message_seconds", "Age of the oldest message in any queue that this broker leads.")
	descWaiting   = desc("unconfirmed_messages", "Messages that were published through this broker and are not stored yet.")
	descLetters   = desc("dead_letters_total", "Dead-lettered messages of the queues that this broker leads, by result: stored in a queue, or dropped.", "result")
	descRedriven  = desc("redriven_messages_total", "Dead-lettered messages that this broker has moved back to a queue.")
	descLookedAt  = desc("lookup_messages_total", "Messages that this broker has read for find, trace and redrive requests.")
	descReplayed  = desc("trace_entries_total", "Log entries that this broker has replayed for message traces.")
	descForwarded = desc("forwarded_messages_total", "Delayed messages and committed half messages that were forwarded, in the queues that this broker leads.")
	descRelocated = desc("relocated_messages_total", "Delayed messages that this broker has copied to the end of their queue, so that old segments can be deleted.")
	descFiltered  = desc("filtered_messages_total", "Messages dropped by filters, in the queues that this broker leads.")
	descHalves    = desc("half_messages_total", "Half messages of the queues that this broker leads, by result: committed, rolled_back or unanswered.", "result")
	descQuestions = desc("half_questions_total", "Status checks sent for undecided half messages, in the queues that this broker leads.")
	descNoMemory  = desc("memory_refusals_total",
		"Batches of delayed or prioritized messages that this broker has refused because the ledgers are full.")
	descTemporary = desc("temporary_bytes", "Bytes of the temporary queues on this broker, by place: memory or files.", "place")
	descLongest   = desc("publish_wait_seconds", "How long the oldest unconfirmed batch has been waiting to be stored.")

	descDropped = prometheus.NewDesc("balsa_dropped_messages_total",
		"Messages that this broker has dropped from queues, exchanges, topics and share groups, by reason.",
		[]string{"reason"}, nil)
)

func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range descs {
		ch <- d
	}
	ch <- descDropped
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	var behind, ready, held, delayed, dead, consumers, memory int64
	var oldest time.Duration
	now := time.Now()
	for _, r := range c.s.UsedReports() {
		memory += r.Memory
		behind += r.Behind
		ready, held, delayed, dead, consumers = ready+r.Ready, held+r.Held, delayed+r.Delayed, dead+r.Dead, consumers+int64(r.Consumers)
		if !r.Oldest.IsZero() {
			oldest = max(oldest, now.Sub(r.Oldest))
		}
	}
	waiting, longest := c.s.Unconfirmed()
	for d, value := range map[*prometheus.Desc]float64{
		descReady: float64(ready), descHeld: float64(held), descDelayed: float64(delayed), descBehind: float64(behind),
		descDead: float64(dead), descConsumers: float64(consumers), descMemory: float64(memory),
		descOldest: oldest.Seconds(), descWaiting: float64(waiting), descLongest: longest.Seconds(),
	} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value)
	}
	inMemory, inFiles := c.s.Node.TemporaryBytes()
	ch <- prometheus.MustNewConstMetric(descTemporary, prometheus.GaugeValue, float64(inMemory), "memory")
	ch <- prometheus.MustNewConstMetric(descTemporary, prometheus.GaugeValue, float64(inFiles), "files")
	count := func(d *prometheus.Desc, n *atomic.Int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n.Load()), labels...)
	}
	count(descLetters, &c.s.Counters.DeadLettersStored, "stored")
	count(descRedriven, &c.s.Totals.Redriven)
	count(descLookedAt, &c.s.Totals.Scanned)
	count(descReplayed, &c.s.Totals.Replayed)
	count(descForwarded, &c.s.Counters.Forwarded)
	count(descRelocated, &c.s.Counters.Relocated)
	count(descHalves, &c.s.Counters.Committed, "committed")
	count(descHalves, &c.s.Counters.RolledBack, "rolled_back")
	count(descHalves, &c.s.Counters.Unanswered, "unanswered")
	count(descNoMemory, &c.s.Counters.MemoryRefusals)
	count(descQuestions, &c.s.Counters.Checks)
	c.collectDrops(ch)
}

func (c collector) collectDrops(ch chan<- prometheus.Metric) {
	send := func(d *prometheus.Desc, messages int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(messages), labels...)
	}
	for _, reason := range drops.Reasons() {
		send(descDropped, c.s.Drops.Total(reason), reason.String())
	}
	send(descLetters, c.s.Drops.Total(drops.DeadLetterRefused, drops.DeadLetterCycle), "dropped")
	send(descFiltered, c.s.Drops.Total(drops.Filtered))
}
