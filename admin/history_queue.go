package admin

import (
	"maps"
	"math"

	"github.com/balsa-broker/balsa/api"
)

const (
	// maxQueueCharts limits the number of queues for which a broker keeps a history. A history needs at most 12 KiB,
	// and far less if the queue is idle.
	maxQueueCharts = 2000
	// Rates are multiplied by rateScale to keep one decimal place, because a series stores integers.
	rateScale = 10
)

type queueHistory struct{ ready, unacknowledged, published, delivered series }

// recordQueueCharts adds a sample for each queue. It drops the history of a queue that was deleted or has another
// leader now.
func (h *History) recordQueueCharts(partitions []QueueCounters) {
	sums := map[string]QueueCounters{}
	for _, p := range partitions {
		sum := sums[p.Topic]
		sum.Ready += p.Ready
		sum.Held += p.Held
		sum.Published += p.Published
		sum.Delivered += p.Delivered
		sums[p.Topic] = sum
	}
	if h.queueCharts == nil {
		h.queueCharts = map[string]*queueHistory{}
	}
	maps.DeleteFunc(h.queueCharts, func(topic string, _ *queueHistory) bool {
		_, led := sums[topic]
		return !led
	})
	for topic, sum := range sums {
		q := h.queueCharts[topic]
		if q == nil {
			if len(h.queueCharts) == maxQueueCharts {
				continue
			}
			q = &queueHistory{}
			h.queueCharts[topic] = q
		}
		q.ready.add(h.step, sum.Ready)
		q.unacknowledged.add(h.step, sum.Held)
		q.published.add(h.step, int64(math.Round(sum.Published*rateScale)))
		q.delivered.add(h.step, int64(math.Round(sum.Delivered*rateScale)))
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
	}
}
