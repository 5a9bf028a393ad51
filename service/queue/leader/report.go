package leader

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/internal/tally"
	"github.com/balsa-broker/balsa/service/queue/ledger"
)

// Report is the state of one partition of a queue, as its leader sees it.
type Report struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Stored    int64  `json:"stored"`            // messages stored since the queue was declared
	Ready     int64  `json:"ready"`             // messages that wait for a consumer
	Held      int64  `json:"held"`              // unacknowledged messages
	Delayed   int64  `json:"delayed,omitempty"` // messages that are not due yet
	Behind    int64  `json:"behind,omitempty"`  // messages that wait for an older message with the same key
	Dead      int64  `json:"dead,omitempty"`    // messages that are being dead-lettered
	Consumers int    `json:"consumers"`         // consumers that are not cancelled
	Memory    int64  `json:"-"`                 // the size of the ledger in bytes
	// Stalled is why a message that is being dead-lettered or forwarded has to wait, or empty.
	Stalled string `json:"stalled,omitempty"`
	// Oldest is when the oldest message was stored, or zero if there is none. If the queue has delayed messages, it is
	// when the next message to be delivered became ready.
	Oldest time.Time `json:"oldest,omitzero"`
	// Total.Published counts from the declaration of the queue. The other totals count from the start of the leader's
	// broker.
	Total     Traffic `json:"total"`
	PerSecond Traffic `json:"per_second"` // averaged over rateTime
}

// Reports returns the state of the partitions that this broker leads, including those that sleep. It wakes nothing,
// and loads no partition that was never used.
func (s *Leaders) Reports() []Report {
	unused := s.Node.UnwrittenQueues() // listed first, so that a partition that is being loaded is not missed
	s.mu.Lock()
	leads := slices.Collect(maps.Values(s.leaderships))
	unused = slices.DeleteFunc(unused, func(p replica.UnwrittenPartition) bool {
		return s.leaderships[p.PartitionKey] != nil
	})
	s.mu.Unlock()
	reports := slices.Grow(reportsOf(leads), len(unused))
	for _, p := range unused {
		reports = append(reports, Report{Topic: p.Name, Partition: p.Partition})
	}
	return reports
}

// UsedReports is like Reports, but may omit the partitions that were never used. It is cheaper, and gives the same sums.
func (s *Leaders) UsedReports() []Report { return reportsOf(s.all()) }

// AwakeReports is like Reports, but omits idle partitions unless they have unacknowledged messages. Its cost does not
// depend on the number of omitted partitions.
func (s *Leaders) AwakeReports() []Report { return reportsOf(s.visits.inUse()) }

// Messages returns the sums of Report.Ready and Report.Held over all partitions that this broker leads, or false if it
// leads none. Unlike the reports, it reads no log.
func (s *Leaders) Messages() (ready, held int64, leads bool) {
	for _, l := range s.all() {
		if l.Active() {
			leads = true
			l.View(func(state *ledger.Ledger) { ready, held = ready+state.Ready(), held+state.Unacked() })
		}
	}
	return ready, held, leads || len(s.Node.UnwrittenQueues()) > 0
}

// Report returns the state of one partition, or false if this broker does not lead it.
func (s *Leaders) Report(key meta.PartitionKey) (Report, bool) {
	if t := s.Node.Image().TopicByID(key.Topic); t != nil && s.Node.Unwritten(key.Topic, key.Partition) {
		leader, ok := s.Node.Leader(key.Topic, key.Partition)
		return Report{Topic: t.Name, Partition: key.Partition}, t.HasLedger() && ok && leader.Node == s.Self
	}
	l := s.LeadershipOf(key)
	if l == nil || !l.Active() {
		return Report{}, false
	}
	return l.Report(), true
}

func reportsOf(leads []*Leadership) []Report {
	reports := make([]Report, 0, len(leads))
	for _, l := range leads {
		if l.Active() {
			reports = append(reports, l.Report())
		}
	}
	return reports
}

func (l *Leadership) Report() Report {
	r := Report{Topic: l.queue, Partition: l.key.Partition, PerSecond: l.meter.perSecond()}
	var start, end int64
	var first []ledger.Range
	l.View(func(state *ledger.Ledger) {
		r.Ready, r.Held, r.Delayed, r.Dead, r.Consumers = state.Ready(), state.Unacked(), state.Delayed(), state.Dead(), state.Consumers()
		r.Behind = state.Blocked()
		start, end, r.Memory = state.Start(), state.End(), state.Memory()
		r.Stored, r.Total = end, trafficOf(state)
		if r.Delayed > 0 {
			first = state.OldestReady(1, end)
		}
	})
	if s := l.republisher.stall.Load(); s != nil {
		r.Stalled = s.reason
	}
	switch {
	case len(first) > 0:
		r.Oldest = l.readySince(int64(first[0].First), end)
	case r.Delayed == 0 && r.Ready+r.Held+r.Behind+r.Dead > 0:
		r.Oldest = l.oldest.at(l, start, end)
	}
	return r
}

// readySince returns when a message was stored, or when its delay ended. It returns zero if the message is gone.
func (l *Leadership) readySince(offset, end int64) time.Time {
	if k := l.oldest.known.Load(); k != nil && k.offset == offset && k.ready {
		return k.time
	}
	m, err := l.messages.read(l, offset, end)
	limits := l.limits()
	if err != nil || limits == nil {
		return time.Time{}
	}
	k := &storedAt{offset: offset, time: time.UnixMilli(max(m.time, m.due(limits))), ready: true}
	l.oldest.known.Store(k)
	return k.time
}

// oldestCache caches the time at which the oldest unsettled message was stored.
type oldestCache struct{ known atomic.Pointer[storedAt] }

type storedAt struct {
	offset int64
	time   time.Time
	ready  bool // the time is the result of readySince
}

func (o *oldestCache) at(l *Leadership, offset, end int64) time.Time {
	if k := o.known.Load(); k != nil && k.offset == offset && !k.ready {
		return k.time
	}
	b, err := l.readBatch(offset, end)
	if err != nil {
		return time.Time{} // the message was settled meanwhile, or the log is closed
	}
	// Queues use LogAppendTime, so this is when the batch was stored.
	k := &storedAt{offset: offset, time: time.UnixMilli(b.MaxTimestamp())}
	o.known.Store(k)
	return k.time
}

// Traffic counts published, delivered and acknowledged messages, in total or per second.
type Traffic struct {
	Published    float64 `json:"published"`
	Delivered    float64 `json:"delivered"` // includes redeliveries
	Acknowledged float64 `json:"acknowledged"`
	Redelivered  float64 `json:"redelivered,omitzero"` // an older broker does not count these
}

// Add adds the traffic of another queue or partition.
func (t *Traffic) Add(o Traffic) {
	t.Published, t.Delivered, t.Acknowledged = t.Published+o.Published, t.Delivered+o.Delivered, t.Acknowledged+o.Acknowledged
	t.Redelivered += o.Redelivered
}

func trafficOf(state *ledger.Ledger) Traffic {
	delivered, redelivered, done := state.Traffic()
	return Traffic{float64(state.End()), float64(delivered), float64(done), float64(redelivered)}
}

// rateTime is the time over which a rate is measured.
const rateTime = 5 * time.Second

// meter derives a partition's rates from the ledger's totals, so that the delivery path needs no extra counters.
type meter struct {
	mu    sync.Mutex // guards the fields below
	at    time.Time  // when m.total was read
	total Traffic
	rate  Traffic
}

// measure updates the rates if rateTime has passed since the last update.
func (m *meter) measure(now time.Time, total func() Traffic) {
	m.mu.Lock()
	defer m.mu.Unlock()
	passed := now.Sub(m.at)
	if !m.at.IsZero() && passed < rateTime {
		return
	}
	next := total()
	if !m.at.IsZero() {
		s := passed.Seconds()
		m.rate = Traffic{
			Published: (next.Published - m.total.Published) / s, Delivered: (next.Delivered - m.total.Delivered) / s,
			Acknowledged: (next.Acknowledged - m.total.Acknowledged) / s,
			Redelivered:  (next.Redelivered - m.total.Redelivered) / s,
		}
	}
	m.at, m.total = now, next
}

// stop sets the rates to zero. The next call of measure begins a new period.
func (m *meter) stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.at, m.rate = time.Time{}, Traffic{}
}

func (m *meter) perSecond() Traffic {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rate
}

// measure updates the rates of the partition.
func (l *Leadership) measure(now time.Time) {
	l.meter.measure(now, func() (t Traffic) {
		l.View(func(state *ledger.Ledger) { t = trafficOf(state) })
		return t
	})
}

// volumes has the counters of each topic. They are updated once for each batch, never for each message. The zero value
// is empty.
type volumes struct{ topics tally.Topics[meta.TopicID] }

func (v *volumes) stored(id meta.TopicID, messages, bytes int) { v.topics.In(id, messages, bytes) }

func (v *volumes) delivered(id meta.TopicID, bytes int) { v.topics.Out(id, bytes) }

// Volumes counts what this broker, as a leader, has stored in each topic or delivered from it through the queue engine.
// The Kafka front end counts its own traffic.
func (s *Leaders) Volumes() *tally.Topics[meta.TopicID] { return &s.volumes.topics }

// Backlog returns the lowest unsettled offset and the number of unsettled messages of a partition that this broker
// leads.
func (s *Leaders) Backlog(key meta.PartitionKey) (start, messages int64, ok bool) {
	l := s.LeadershipOf(key)
	if l == nil {
		return 0, 0, false
	}
	l.View(func(state *ledger.Ledger) {
		start, messages = state.Start(), state.Ready()+state.Unacked()+state.Delayed()+state.Blocked()
	})
	return start, messages, true
}
