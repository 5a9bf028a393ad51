package admin

import (
	"iter"
	"math"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/tally"
)

const (
	historyPoints = int(time.Hour / api.HistoryStep)
	// maxSeries limits the number of lag time series that a broker keeps. Each needs at most 3 KiB. Partitions beyond
	// the limit have no history.
	maxSeries = 10_000
	// maxWatched limits the committed offsets whose progress a broker follows. Each needs about 150 bytes.
	maxWatched = 100_000
	maxStuck   = 20
)

// Counters is a snapshot of a broker's counters, which are cumulative since the broker started.
type Counters struct {
	Broker      int32
	At          time.Time
	Processor   time.Duration
	Connections int
	Sleeping    int // replicas
	// Topics has the topics with recent traffic. Idle has their counters from before that traffic, which stand in for
	// an earlier snapshot that omits the topic.
	Topics, Idle map[string]TopicCounters
	Queues       []QueueCounters // for the partitions that the broker leads; idle ones may be omitted
	Backlog      *api.Backlog    // of all those partitions, or nil if there are none; only Pulse uses it
	Temporary    int64           // see api.Pulse, which alone uses it
}

// TopicCounters count the client traffic of one topic over all protocols.
type TopicCounters = tally.Counts

// QueueCounters describe one partition of a queue.
type QueueCounters struct {
	Topic, VHost, Name   string
	Partition            int32
	Ready, Held          int64
	Acknowledged         float64
	Published, Delivered float64 // per second
	AckRate, Redelivered float64 // per second
	// Idle is true if the queue is sleeping, and was sampled only because it has a chart.
	Idle bool
}

// History keeps the rates of a broker and the lag of its groups for an hour. The zero value is empty. All methods may be called concurrently.
type History struct {
	mu           sync.Mutex // guards all fields
	step         uint32     // the number of calls of Record
	before, last Counters   // the snapshots passed to the last two calls of Record
	curves       api.RateHistory
	groups       map[string]*groupHistory
	series       int // the number of lag series stored in h.groups
	partitions   int // the number of partitionHistory values
	queues       map[GroupPartition]stall
	queueCharts  map[string]*queueHistory // by topic
	stuck        []api.StuckGroup
	stuckQueues  []api.StuckQueue
}

// Record adds a sample to every series. It must be called once per api.HistoryStep. Consumers that make no progress for
// longer than stuckAfter are reported as stuck.
func (h *History) Record(now Counters, groups iter.Seq[GroupSample], stuckAfter time.Duration) {
	h.recordCounters(now, stuckAfter)
	h.recordGroups(now.At, groups, stuckAfter)
}

// recordCounters begins the next step.
func (h *History) recordCounters(now Counters, stuckAfter time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.step++
	if h.step > 1 {
		total, _ := rates(h.last, now)
		add := func(c *api.Series, v float64) { *c = append((*c)[max(0, len(*c)+1-historyPoints):], v) }
		add(&h.curves.RecordsIn, total.RecordsIn)
		add(&h.curves.BytesIn, total.BytesIn)
		add(&h.curves.BytesOut, total.BytesOut)
		add(&h.curves.Delivered, total.Delivered)
	} else {
		h.last = now
	}
	h.before, h.last = h.last, now
	h.recordQueues(now, stuckAfter)
	h.recordQueueCharts(now.Queues)
}

// Pulse returns the current load of the broker. The result includes the rate history if curves is true, and the rates
// per topic if topics is true.
func (h *History) Pulse(now Counters, curves, topics bool) *api.Pulse {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := &api.Pulse{Broker: now.Broker, Connections: now.Connections, Stuck: h.stuck, StuckQueues: h.stuckQueues}
	p.Sleeping, p.Backlog = new(now.Sleeping), now.Backlog
	p.Temporary = now.Temporary
	var byTopic map[string]api.Rates
	p.Rates, byTopic = rates(h.before, now)
	if topics {
		p.Topics = byTopic
	}
	if curves {
		p.Curves = new(h.curves) // Record never overwrites a sample, so the slices can be shared
	}
	return p
}

// rates computes the rates between two snapshots.
func rates(before, now Counters) (total api.Rates, topics map[string]api.Rates) {
	seconds := now.At.Sub(before.At).Seconds()
	if before.At.IsZero() || seconds <= 0 {
		return total, nil
	}
	rate := func(from, to int64) float64 {
		if to < from { // the topic was recreated
			from = 0
		}
		return math.Round(float64(to-from)/seconds*100) / 100
	}
	topics = map[string]api.Rates{}
	for name, c := range now.Topics {
		was, sampled := before.Topics[name]
		if !sampled {
			was = now.Idle[name]
		}
		if was != c {
			topics[name] = api.Rates{RecordsIn: rate(was.RecordsIn, c.RecordsIn), BytesIn: rate(was.BytesIn, c.BytesIn), BytesOut: rate(was.BytesOut, c.BytesOut)}
			total.Add(topics[name])
		}
	}
	for _, q := range now.Queues {
		if r := (api.Rates{Published: q.Published, Delivered: q.Delivered}); r != (api.Rates{}) {
			total.Add(r)
			r.Add(topics[q.Topic])
			topics[q.Topic] = r
		}
	}
	total.Cores = (now.Processor - before.Processor).Seconds() / seconds
	return total, topics
}

// stall tracks how long a position has not advanced although work was waiting.
type stall struct {
	position int64
	since    time.Time // zero if no work is waiting
}

// observe records the position, and returns how long it has been stalled, rounded to seconds.
func (s *stall) observe(now time.Time, position int64, waiting bool) time.Duration {
	switch {
	case !waiting:
		*s = stall{}
		return 0
	case s.since.IsZero() || s.position != position:
		*s = stall{position, now}
	}
	return now.Sub(s.since).Round(time.Second)
}

func (h *History) recordQueues(now Counters, stuckAfter time.Duration) {
	next := map[GroupPartition]stall{}
	var stuck []api.StuckQueue
	named := map[string]bool{}
	for _, q := range now.Queues {
		if q.Held == 0 {
			continue
		}
		key := GroupPartition{q.Topic, q.Partition}
		s := h.queues[key]
		if still := s.observe(now.At, int64(q.Acknowledged), true); still > stuckAfter && !named[q.Topic] && len(stuck) < maxStuck {
			named[q.Topic] = true
			stuck = append(stuck, api.StuckQueue{VHost: q.VHost, Queue: q.Name, Held: q.Held, Ready: q.Ready, Seconds: int64(still.Seconds())})
		}
		next[key] = s
	}
	h.queues, h.stuckQueues = next, stuck
}
