package admin

import (
	"maps"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
)

const (
	// maxQueueCharts limits the number of queues for which a broker keeps a history. A history needs at most 18 KiB,
	// and far less if the queue is idle.
	maxQueueCharts = 2000
	// Rates are multiplied by rateScale to keep one decimal place, because a series stores integers.
	rateScale = 10
)

type queueHistory struct {
	ready, unacknowledged, published, delivered, acknowledged, redelivered series

	active uint32 // the latest step at which the queue was not idle
}

// Charted returns the topics of the queues that have a history. The next call of Record must include these queues,
// unless they were deleted or have another leader.
func (h *History) Charted() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.queueCharts))
}

// recordQueueCharts adds a sample for each queue. It drops the history of a queue that was deleted or has another
// leader now, and of one that has been idle for an hour. If there is no room for an active queue, it drops the
// histories of all idle queues.
func (h *History) recordQueueCharts(partitions []QueueCounters) {
	sums := map[string]QueueCounters{}
	for _, p := range partitions {
		sum := sums[p.Topic]
		sum.Idle = p.Idle
		sum.Ready += p.Ready
		sum.Held += p.Held
		sum.Published += p.Published
		sum.Delivered += p.Delivered
		sum.AckRate += p.AckRate
		sum.Redelivered += p.Redelivered
		sums[p.Topic] = sum
	}
	if h.queueCharts == nil {
		h.queueCharts = map[string]*queueHistory{}
	}
	maps.DeleteFunc(h.queueCharts, func(topic string, q *queueHistory) bool {
		sum, led := sums[topic]
		return !led || (sum.Idle && (len(sums) > maxQueueCharts || int(h.step-q.active) >= historyPoints))
	})
	for topic, sum := range sums {
		q := h.queueCharts[topic]
		if q == nil {
			if sum.Idle || len(h.queueCharts) == maxQueueCharts {
				continue
			}
			q = &queueHistory{}
			h.queueCharts[topic] = q
		}
		if !sum.Idle {
			q.active = h.step
		}
		q.ready.add(h.step, sum.Ready)
		q.unacknowledged.add(h.step, sum.Held)
		q.published.add(h.step, int64(math.Round(sum.Published*rateScale)))
		q.delivered.add(h.step, int64(math.Round(sum.Delivered*rateScale)))
		q.acknowledged.add(h.step, int64(math.Round(sum.AckRate*rateScale)))
		q.redelivered.add(h.step, int64(math.Round(sum.Redelivered*rateScale)))
	}
}

// Queue returns the history of the queue that a topic stores, or nil if this broker has none.
func (h *History) Queue(topic string) *api.QueueHistory {
	h.mu.Lock()
	defer h.mu.Unlock()
	q := h.queueCharts[topic]
	if q == nil {
		return nil
	}
	rate := func(s series) api.Series {
		c := h.expand(s)
		for i, value := range c {
			if value > 0 {
				c[i] = value / rateScale
			}
		}
		return c
	}
	return &api.QueueHistory{
		Ready: h.expand(q.ready), Unacknowledged: h.expand(q.unacknowledged), Published: rate(q.published), Delivered: rate(q.delivered),
		Acknowledged: rate(q.acknowledged), Redelivered: rate(q.redelivered),
	}
}

// currentQueue returns a history that has only the current state of a queue, or nil if the counters do not have it.
func currentQueue(now Counters, topic string) *api.QueueHistory {
	var q *api.QueueHistory
	for _, p := range now.Queues {
		if p.Topic != topic {
			continue
		}
		if q == nil {
			q = &api.QueueHistory{
				Ready: api.Series{0}, Unacknowledged: api.Series{0}, Published: api.Series{0}, Delivered: api.Series{0},
				Acknowledged: api.Series{0}, Redelivered: api.Series{0},
			}
		}
		q.Ready[0] += float64(p.Ready)
		q.Unacknowledged[0] += float64(p.Held)
		q.Published[0] += p.Published
		q.Delivered[0] += p.Delivered
		q.Acknowledged[0] += p.AckRate
		q.Redelivered[0] += p.Redelivered
	}
	return q
}
