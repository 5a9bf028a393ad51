//go:build benchmarks

package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
)

// probe is one measurement of a load on a testbed.
type probe struct {
	*testbed
	setting
	ctx context.Context // ends with the measurement

	leader   int      // the index of the leader among the brokers
	cleanUps []func() // run after the delays have been removed
}

// locate takes the leader of a topic's or queue's first partition as the leader.
func (p *probe) locate(name string) error {
	id, err := p.brokers.Leader(p.ctx, name, 0)
	p.leader = int(id) - 1
	return err
}

// locateController takes the controller as the leader.
func (p *probe) locateController() error {
	id, err := p.brokers.Controller(p.ctx)
	p.leader = int(id) - 1
	return err
}

// impose applies the conditions of the disks and of the network. The leader must be known.
func (p *probe) impose() { p.emulator.Set(p.profile(p.leader)) }

// broker returns the broker that the clients use.
func (p *probe) broker() *harness.Node { return p.brokers.Nodes[(p.leader+p.hops)%replicaCount] }

// runBench runs `balsa bench` against the broker that the clients use, for at most the time of the probe.
func (p *probe) runBench(command string, args ...any) (benchReport, error) {
	limited := &Run{ctx: p.ctx}
	return limited.bench([]string{p.broker().KafkaAddr}, command, args...)
}

// connect returns Kafka clients that are closed after the probe.
func (p *probe) connect(count int, options func(client int) []kgo.Opt) ([]*kgo.Client, error) {
	clients := make([]*kgo.Client, count)
	for i := range clients {
		client, err := p.brokers.Client(append(options(i), kgo.WithContext(p.ctx))...)
		if err != nil {
			return nil, err
		}
		clients[i] = client

		// If the probe times out, closing the client fails the records for which the load still waits.
		closeOnce := sync.OnceFunc(client.Close)
		context.AfterFunc(p.ctx, closeOnce)
		p.cleanUps = append(p.cleanUps, closeOnce)
	}
	return clients, nil
}

// closedLoop imposes the conditions, calls step repeatedly on each worker, and returns the number of items per second.
// A step returns the number of items that it has completed. Each worker's first step opens its connections, so it is
// made beforehand and is not counted.
func (p *probe) closedLoop(workers int, step func(worker int) (int, error)) (float64, error) {
	err := inParallel(workers, workers, func(worker, _ int) error {
		_, err := step(worker)
		return err
	})
	if err != nil {
		return 0, err
	}

	p.impose()
	var items atomic.Int64
	start := time.Now()
	err = inParallel(workers, workers, func(worker, _ int) error {
		for time.Since(start) < p.length {
			n, err := step(worker)
			if err != nil {
				return err
			}
			items.Add(int64(n))
		}
		return nil
	})
	return float64(items.Load()) / time.Since(start).Seconds(), err
}

// tally counts the messages that concurrent consumers receive from a backlog.
type tally struct {
	backlog  int64
	received atomic.Int64
	drained  chan struct{} // closed when the whole backlog has been received
}

func newTally(backlog int) *tally {
	return &tally{backlog: int64(backlog), drained: make(chan struct{})}
}

func (t *tally) add(messages int) {
	total := t.received.Add(int64(messages))
	if total >= t.backlog && total-int64(messages) < t.backlog {
		close(t.drained)
	}
}

// rate waits until the backlog is drained or the time is over, and returns the messages per second since start.
func (t *tally) rate(ctx context.Context, start time.Time, length time.Duration) (float64, error) {
	select {
	case <-t.drained:
	case <-time.After(length):
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}

	received := t.received.Load()
	if received == 0 {
		return 0, errors.New("no message has arrived")
	}
	return float64(received) / time.Since(start).Seconds(), nil
}
