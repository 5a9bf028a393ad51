//go:build linux

package simulation

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
)

const (
	// workers is the group that consumes during the faults.
	workers = "workers"
	// auditors is the group that reads the whole topic afterwards. It finds messages that were lost after the workers
	// had processed them.
	auditors = "auditors"

	groupPace = 400 * time.Millisecond // the longest pause between two steps of a client
	pollWait  = 2 * time.Second        // how long a broker waits for messages before it responds
)

// groupClient is a producer or a consumer of a GroupLoad. It belongs to one goroutine at a time.
type groupClient interface {
	// step sends one message, or receives and acknowledges some, and records the outcome in the load's history.
	step() error
	// close drops the connections. The next step opens new ones.
	close()
}

// GroupLoad runs producers and consumer groups on one topic, through the brokers' ports. Each message has a unique
// body, and is sent only once.
type GroupLoad struct {
	c       *Cluster
	topic   *meta.Topic
	host    *simnet.Host // the clients' machine, which no fault cuts off
	history *groupHistory

	producers []groupClient
	consumers map[string][]groupClient // by group
}

func (c *Cluster) newGroupLoad(ctx context.Context) (*GroupLoad, error) {
	topic, err := c.CreateTopic(ctx, "jobs", int32(len(c.Brokers)))
	if err != nil {
		return nil, err
	}
	return &GroupLoad{
		c: c, topic: topic, host: c.net.Host("10.1.0.1"), history: newGroupHistory(),
		consumers: map[string][]groupClient{},
	}, nil
}

// RunDuring runs the producers and the workers until f returns.
func (l *GroupLoad) RunDuring(f func()) {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for _, client := range slices.Concat(l.producers, l.consumers[workers]) {
		clients.Go(func() { _ = l.drive(ctx, client, func() bool { return false }) })
	}
	f()
}

// drive repeats a client's step until ctx ends, or until a step succeeds and done returns true. It returns the error of
// the last step.
func (l *GroupLoad) drive(ctx context.Context, client groupClient, done func() bool) (err error) {
	defer client.close()
	for ctx.Err() == nil {
		if err = client.step(); err != nil {
			l.c.logger.Info("a client's request failed", "err", err)
			client.close()
		} else if done() {
			break
		}
		time.Sleep(l.c.between(0, groupPace))
	}
	return err
}

// Verify returns the violations, after all faults have ended. Within limit, each producer must store another message.
// Within limit again, both groups must then process every confirmed message.
func (l *GroupLoad) Verify(limit time.Duration) []string {
	l.finish(limit, l.producers, func() bool { return true })
	for _, group := range []string{workers, auditors} {
		l.finish(limit, l.consumers[group], func() bool { return len(l.history.unprocessed(group)) == 0 })
	}
	return l.history.violations()
}

func (l *GroupLoad) finish(limit time.Duration, clients []groupClient, done func() bool) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var running sync.WaitGroup
	for _, client := range clients {
		running.Go(func() {
			if err := l.drive(ctx, client, done); err != nil {
				l.violation("stuck: %T, %v after all faults ended: %v", client, limit, err)
			}
		})
	}
	running.Wait()
}

// failsToProcess decides whether a consumer gives a message back at its first delivery.
func (l *GroupLoad) failsToProcess(group string) bool { return group == workers && l.c.intN(8) == 0 }

func (l *GroupLoad) violation(format string, args ...any) {
	l.history.violation(fmt.Sprintf("%s (at %v)", fmt.Sprintf(format, args...), l.c.Now()))
}
