//go:build robustness

package main

import (
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/integration/deliveries"
	"github.com/balsa-broker/balsa/integration/harness"
)

// queuesPerRound is the total number of queues under load. Concurrent clusters share this number, with at least two
// queues each, because declaring and deleting queues takes time away from the faults.
const queuesPerRound = 10

// startQueues puts new queues under load: each has a publisher with confirms and two consumers with acks.
func (e *environment) startQueues(p plan) (err error) {
	pace, burst := e.rhythm(p, min(2*time.Millisecond*time.Duration(e.clusters*e.clusters), 100*time.Millisecond))
	e.queues, err = e.c.StartQueueLoad(e.timeout(stuckWrites), harness.QueueLoadOptions{
		Prefix: fmt.Sprintf("queues-%d", p.round), Queues: max(queuesPerRound/e.clusters, 2), Size: 200,
		Styles: deliveries.Styles, FirstStyle: deliveries.Style(p.round), Pace: pace, Burst: burst,
	})
	if err != nil {
		return violated(err, "no queue can be declared")
	}
	return nil
}

// checkQueues ends the load, waits until the queues are empty, and checks what their clients saw.
func (e *environment) checkQueues() error {
	confirmed, err := e.queues.Finish(e.timeout(stuckWrites))
	e.sum.update(func() { e.sum.Messages += confirmed })
	if err != nil {
		return violated(err, "clients of the queues saw what they should not")
	}
	return nil
}

// checkRouting stops the subscribers that changed bindings during the faults, and checks their results.
func (e *environment) checkRouting(l *harness.RoutingLoad) error {
	confirmed, err := l.Finish()
	e.sum.update(func() { e.sum.Messages += confirmed })
	if err != nil {
		return violated(err, "a message was not routed by the bindings that were confirmed before it")
	}
	return nil
}
