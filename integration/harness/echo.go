package harness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// EchoPartitions is the number of partitions of an Echo's topic.
const EchoPartitions = 3

// Echo is a producer and a consumer of one client library. The consumer reads all partitions of the topic.
type Echo struct {
	Topic string
	// Send returns when the record is acknowledged.
	Send func(partition int32, value string) error

	mu       sync.Mutex // guards the fields below
	received []string
	failure  error
}

// Received records a value that the consumer has read.
func (e *Echo) Received(value string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.received = append(e.received, value)
}

// Fail records an error that the application sees.
func (e *Echo) Fail(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.failure = errors.Join(e.failure, err)
}

// exchange sends one value to each partition, and waits until the consumer has read exactly these.
func (e *Echo) exchange(ctx context.Context, step int) error {
	var sent []string
	for p := range int32(EchoPartitions) {
		sent = append(sent, fmt.Sprintf("%d.%d", step, p))
		if err := e.Send(p, sent[p]); err != nil {
			return err
		}
	}
	var failure error
	err := Until(ctx, 20*time.Millisecond, "the consumer reads the records", func() error {
		e.mu.Lock()
		defer e.mu.Unlock()
		slices.Sort(e.received)
		if failure = e.failure; failure == nil && !slices.Equal(e.received, sent) {
			return fmt.Errorf("it has read %q, want %q", e.received, sent)
		}
		e.received = nil
		return nil
	})
	return errors.Join(err, failure)
}

// RunEchoes lets the clients exchange records through partitions that sleep, change their leader without an election,
// and wake. The cluster has three brokers and a short balsa.replica.sleep.ms, and the topics were never written.
func (c *Cluster) RunEchoes(ctx context.Context, echoes ...*Echo) error {
	replicas := len(echoes) * EchoPartitions
	restart := func(n *Node) func() error {
		return func() error {
			if err := n.Start(); err != nil {
				return err
			}
			return n.WaitReady(ctx)
		}
	}
	for i, step := range []struct {
		when string
		do   func() error
	}{
		{"at first", func() error { return nil }},
		{"after a sleep", func() error { return nil }},
		{"after a kill", c.Nodes[0].Kill},
		{"after a restart", restart(c.Nodes[0])},
		{"after a shutdown", c.Nodes[1].Stop},
		{"after the second restart", restart(c.Nodes[1])},
	} {
		if err := errors.Join(c.awaitSleeping(ctx, replicas), step.do(), c.awaitSleeping(ctx, replicas)); err != nil {
			return fmt.Errorf("%s: %w", step.when, err)
		}
		for _, e := range echoes {
			if err := e.exchange(ctx, i); err != nil {
				return fmt.Errorf("%s %s: %w", e.Topic, step.when, err)
			}
		}
	}
	return nil
}

// awaitSleeping waits until each running broker has the given number of sleeping replicas.
func (c *Cluster) awaitSleeping(ctx context.Context, replicas int) error {
	return Until(ctx, 200*time.Millisecond, "the replicas sleep", func() error {
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			metrics, err := n.Metrics(ctx)
			if err != nil {
				return err
			}
			if sleeping := int(metrics["balsa_broker_sleeping_replicas"]); sleeping < replicas {
				return fmt.Errorf("broker %d has %d of %d", n.ID, sleeping, replicas)
			}
		}
		return nil
	})
}
