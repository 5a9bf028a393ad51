//go:build linux

package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// This file has the loads and checks for the rules of sleeping replicas, L1 to L4 (docs/design/sleep.md). They run
// during the faults. rest.go checks the remaining rules afterwards.

// NeverSleep is the value of Options.Sleep that keeps all replicas awake.
const NeverSleep time.Duration = -1

// The topic of an idle load.
const (
	idleTopic      = "idle"
	idlePartitions = 6
)

// StartIdleLoad creates a topic whose partitions are hardly used. Partition 0 is never written, and partition 1 is
// written immediately. Each of the others is written once, at a random time within the given duration. Every partition
// has a consumer.
func (c *Cluster) StartIdleLoad(ctx context.Context, within time.Duration) (*Load, error) {
	topic, err := c.CreateTopic(ctx, idleTopic, idlePartitions)
	if err != nil {
		return nil, err
	}
	l := c.newLoad(topic, time.Minute)
	l.once = true
	for part := range int32(idlePartitions) {
		l.read.Go(func() { l.follow(part) })
		if part == 0 {
			continue
		}
		delay := time.Duration(0)
		if part > 1 {
			delay = c.between(0, within)
		}
		l.send.Go(func() {
			time.Sleep(delay)
			l.produce(int(part), part)
		})
	}
	return l, nil
}

// probe checks all replicas of a partition after the records below an offset were acknowledged. Clients can reach a
// broker that still believes that it leads, so probe asks every broker.
func (l *Load) probe(part int32, acked int64) {
	for _, b := range l.c.Brokers {
		n, down := b.Node()
		if n == nil {
			continue
		}
		l.read.Go(func() {
			var problem string
			if ask(b, down, func() { problem = checkReplica(n, l.Topic.ID, part, acked) }) && problem != "" {
				l.violation("broker %d, partition %d of %s: %s", b.ID, part, l.Topic.Name, problem)
			}
		})
	}
}

// checkReplica describes how a replica breaks one of the rules L1 to L3, or returns "".
func checkReplica(n *cluster.Node, topic meta.TopicID, part int32, acked int64) string {
	p, ok := n.Partition(topic, part)
	if !ok {
		return ""
	}
	at, s := p.Sleep().Point(), p.Status()
	if at != nil && at == p.Sleep().Point() && s.Err == "" && s.HighWatermark != s.LogEnd {
		return fmt.Sprintf("it sleeps with the high watermark %d and the log end %d", s.HighWatermark, s.LogEnd)
	}
	if _, leads := p.Leading(); !leads {
		return ""
	}
	// These are the steps of ListOffsets.
	ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
	defer cancel()
	if p.VerifyLeader(ctx) == nil && p.HighWatermark() < acked {
		return fmt.Sprintf("it confirms the end offset %d after offset %d was acknowledged", p.HighWatermark(), acked-1)
	}
	return ""
}

// checkCaughtUp returns an error unless all replicas of each partition have the same high watermark. It wakes none of
// them, so the brokers must find a lagging replica by themselves (rule L6).
func (c *Cluster) checkCaughtUp(id meta.TopicID) error {
	if err := c.CheckReplicated(id); err != nil {
		return err
	}
	for _, mp := range c.any().Image().TopicByID(id).Partitions {
		marks := map[int64][]int32{}
		for _, r := range mp.Replicas {
			p, err := c.replica(r.Node, id, mp.ID)
			if err != nil {
				return err
			}
			marks[p.HighWatermark()] = append(marks[p.HighWatermark()], r.Node)
		}
		if len(marks) > 1 {
			return fmt.Errorf("partition %d: the brokers by high watermark are %v", mp.ID, marks)
		}
	}
	return nil
}

// replica returns a broker's replica of a partition.
func (c *Cluster) replica(node int32, id meta.TopicID, part int32) (*partition.Partition, error) {
	n, _ := c.Brokers[node-1].Node()
	if n == nil {
		return nil, fmt.Errorf("broker %d is down", node)
	}
	p, ok := n.Partition(id, part)
	if !ok {
		return nil, fmt.Errorf("partition %d: the replica on broker %d is not open", part, node)
	}
	return p, nil
}

// loseDirectory stops a broker and removes the directory of a replica that has committed records. The votes remain, so
// the broker must not take the replica for one that was never written (rule L4).
func (n *Nemesis) loseDirectory(b *Broker, f Fault, part int32, count func()) {
	topic := n.load.Topic
	node, _ := b.Node()
	if node == nil {
		return
	}
	_, mp, known := node.Image().Lookup(topic.ID, part)
	if !known {
		return
	}
	r, here := mp.OnNode(b.ID)
	if p, err := n.c.replica(b.ID, topic.ID, part); !here || err != nil || p.HighWatermark() == 0 {
		return
	}
	n.down(b, f, count, func(b *Broker) error {
		if err := b.Kill(false); err != nil {
			return err
		}
		n.mu.Lock()
		n.lost = append(n.lost, r)
		n.mu.Unlock()
		n.note(f, "replica %v of partition %d", r, part)
		return b.disk.RemoveReplica(fmt.Sprintf("%s-%d-%d", topic.Name, part, r.ID))
	})
}

// checkLost returns an error if a replica that has lost its directory is still a member of its group.
func (n *Nemesis) checkLost() error {
	for _, mp := range n.c.any().Image().TopicByID(n.load.Topic.ID).Partitions {
		for _, r := range mp.Replicas {
			if slices.ContainsFunc(n.lost, func(lost meta.Replica) bool { return lost.ID == r.ID }) {
				return fmt.Errorf("replica %v of partition %d has lost its directory, and is still a member", r, mp.ID)
			}
		}
	}
	return nil
}

// GetLoad publishes a message to a queue without consumers, pauses, and gets the message through any broker. That
// broker must not report an empty queue (rule L2). After an error the load continues with a new queue, because the
// outcome of the failed request is unknown.
type GetLoad struct {
	c    *Cluster
	pace time.Duration
	stop chan struct{}
	done chan struct{}

	// These fields belong to the load's goroutine until done is closed.
	queues []string
	gets   int
	bad    []string
}

// StartGetLoad starts a GetLoad whose mean pause is pace.
func (c *Cluster) StartGetLoad(pace time.Duration) *GetLoad {
	l := &GetLoad{c: c, pace: pace, stop: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(l.done)
		for l.pause() {
			name := fmt.Sprint("polled-", len(l.queues))
			l.queues = append(l.queues, name)
			for ok := l.declare(name); ok; {
				ok = l.pause() && l.call(func(ctx context.Context, s session) error { return s.publish(ctx, name) }) &&
					l.pause() && l.get(name)
			}
			l.call(func(ctx context.Context, s session) error { // Finish deletes the queue if this fails.
				_, err := s.DeleteQueue(ctx, vhost, name, "", false, false)
				return err
			})
		}
	}()
	return l
}

func (l *GetLoad) pause() bool {
	select {
	case <-time.After(l.c.between(0, 2*l.pace)):
		return true
	case <-l.stop:
		return false
	}
}

// call runs a request at a random broker, and reports whether it has succeeded.
func (l *GetLoad) call(request func(context.Context, session) error) bool {
	s, ok := l.c.connect(l.stop)
	if !ok {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var err error
	return ask(s.broker, s.down, func() { err = request(ctx, s) }) && err == nil
}

func (l *GetLoad) declare(name string) bool {
	return l.call(func(ctx context.Context, s session) error {
		if _, err := s.DeclareQueue(ctx, queue.Declare{VHost: vhost, Name: name, Durable: true}); err != nil {
			return err
		}
		if q, ok := s.Queue(vhost, name); !ok || len(q.Topic.Partitions[0].Replicas) < 3 {
			return errors.New("the queue has too few replicas to survive the faults")
		}
		return nil
	})
}

func (l *GetLoad) get(name string) bool {
	var empty *Broker
	if !l.call(func(ctx context.Context, s session) error {
		d, c, _, err := s.Get(ctx, vhost, name, "")
		if d != nil {
			c.Settle(queue.Acked, d.Number)
			c.Close()
		} else {
			empty = s.broker
		}
		return err
	}) {
		return false
	}
	l.gets++
	if empty != nil {
		l.bad = append(l.bad, fmt.Sprintf("%v: broker %d says that queue %s is empty, but a message was confirmed",
			l.c.Now(), empty.ID, name))
	}
	return empty == nil
}

// Finish ends the load and deletes its queues. It returns the violations and the number of checked requests.
func (l *GetLoad) Finish(limit time.Duration) (bad []string, gets int) {
	close(l.stop)
	<-l.done
	for _, name := range l.queues {
		if err := l.c.wait(limit, func() error { return l.c.deleteQueue(name) }); err != nil {
			l.bad = append(l.bad, "stuck: "+err.Error())
		}
	}
	return l.bad, l.gets
}

// confirmation receives the confirm of one message.
type confirmation chan error

func (c confirmation) Confirmed(_ []uint64, err error) { c <- err }

// publish publishes one message to a queue, and waits for its confirm.
func (s session) publish(ctx context.Context, name string) error {
	done := make(confirmation, 1)
	routed, err := s.Publish(vhost, &message.Message{RoutingKey: name, Body: []byte("x")}, done, 1)
	if err != nil || !routed {
		return cmp.Or(err, errors.New("the message was not routed"))
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("the message is not confirmed: %w", ctx.Err())
	}
}

// sleepCounts returns how often replicas have fallen asleep and woken, over all processes of all brokers.
func (c *Cluster) sleepCounts() (sleeps, wakes uint64) {
	for _, b := range c.Brokers {
		b.countSleeps(nil)
		sleeps, wakes = sleeps+b.sleeps, wakes+b.wakes
	}
	return sleeps, wakes
}

// countSleeps adds the counts of the broker's latest process, which must have ended, and remembers the next one.
func (b *Broker) countSleeps(next *cluster.Node) {
	if b.latest != nil {
		s := b.latest.Status()
		b.sleeps, b.wakes = b.sleeps+s.Sleeps, b.wakes+s.Wakes
	}
	b.latest = next
}
