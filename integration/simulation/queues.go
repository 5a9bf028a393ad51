//go:build linux

package simulation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/integration/deliveries"
	"github.com/balsa-broker/balsa/integration/history"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
	"github.com/balsa-broker/balsa/internal/work"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// QueueLoad runs a publisher with confirms and consumers with acknowledgements on one queue. Each client connects to a
// random broker, and reconnects elsewhere when its broker goes down. The clients in this file call the broker's
// queue.Service directly, as the server for AMQP 0-9-1 does. Two more consumers, and every second connection of the
// publisher, use AMQP 1.0.
type QueueLoad struct {
	History *deliveries.History

	c          *Cluster
	name       string
	layout     deliveries.Layout
	pace       time.Duration
	publishers int
	stop       chan struct{} // closed to stop publishing
	done       chan struct{} // closed to end the consumers
	published  chan struct{} // closed when the publisher has ended
	consuming  sync.WaitGroup

	host                *simnet.Host // of the AMQP 1.0 clients
	accepted, annotated atomic.Int64 // see Report

	mu  sync.Mutex // guards bad
	bad []string
}

const (
	vhost          = "/"
	maxUnconfirmed = 20 // for each connection
)

func (l *QueueLoad) violation(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bad = append(l.bad, fmt.Sprintf(format, args...)+" (queue "+l.name+")")
}

// StartQueueLoad declares a queue and begins to use it.
func (c *Cluster) StartQueueLoad(ctx context.Context, name string, style deliveries.Style, pace time.Duration) (*QueueLoad, error) {
	s, _ := c.Brokers[0].Queues()
	if s == nil {
		return nil, errors.New("broker 1 is down")
	}
	layout := style.Layout(name)
	for _, q := range layout.Queues {
		// Do not use a quorum queue, because its delivery limit is too low for so many faults.
		delete(q.Arguments, "x-queue-type")
		if _, err := s.DeclareQueue(ctx, queue.Declare{VHost: vhost, Name: q.Queue, Durable: true, Arguments: q.Arguments}); err != nil {
			return nil, err
		}
	}
	if b := layout.Binding; b != nil {
		if err := s.Bind(ctx, queue.Binding{VHost: vhost, Source: b.Exchange, Target: b.Queue, Key: b.RoutingKey, Arguments: b.Arguments}, ""); err != nil {
			return nil, err
		}
	}
	l := &QueueLoad{History: deliveries.New(style), c: c, name: name, layout: layout, pace: pace, stop: make(chan struct{}), done: make(chan struct{})}
	c.mu.Lock()
	c.queues = append(c.queues, l)
	ip := fmt.Sprintf("10.3.%d.%d", c.o.Subnet, len(c.queues))
	c.mu.Unlock()
	l.host, l.published = c.net.Host(ip), make(chan struct{})
	go l.publish()
	if style == deliveries.Half {
		l.consuming.Go(l.decide)
	}
	for i, prefetch := range []int{1, 5, 100} {
		l.consuming.Go(func() { l.consume(i, prefetch) })
	}
	for _, credit := range []int{1, 200} {
		l.consuming.Go(func() { l.consumeOnLinks(credit) })
	}
	return l, nil
}

// session is one client's connection to one broker process.
type session struct {
	*Queues
	broker *Broker
	down   <-chan struct{}
}

// connect chooses a broker. It returns false at the end of the load.
func (c *Cluster) connect(end <-chan struct{}) (session, bool) {
	for {
		b := c.Brokers[c.intN(len(c.Brokers))]
		if s, down := b.Queues(); s != nil {
			return session{s, b, down}, true
		}
		select {
		case <-end:
			return session{}, false
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// answered blocks while the broker is paused. It returns false if the broker has ended, so that its response never
// reaches the client.
func (s session) answered() bool {
	s.broker.paused.wait()
	select {
	case <-s.down:
		return false
	default:
		return true
	}
}

// confirms receives the confirms of one publisher connection.
type confirms struct {
	l         *QueueLoad
	s         session
	publisher int
	slots     chan struct{}
}

// Confirmed is called by the broker, and must not block.
func (c *confirms) Confirmed(tags []uint64, err error) {
	own := append([]uint64(nil), tags...)
	go func() {
		if !c.s.answered() {
			return
		}
		for _, tag := range own {
			if err == nil {
				c.l.History.Confirmed(c.publisher, int(tag))
			}
			<-c.slots
		}
	}()
}

// publish publishes until the load is stopped. It then waits for the remaining confirms, unless its broker ends.
func (l *QueueLoad) publish() {
	defer close(l.published)
	for !isClosed(l.stop) {
		s, ok := l.c.connect(l.stop)
		if !ok {
			return
		}
		l.publishers++
		if l.publishers%2 == int(l.c.o.Seed%2) {
			l.overAMQP10(s.broker, l.publishOnLink)
			continue
		}
		c := &confirms{l, s, l.publishers, make(chan struct{}, maxUnconfirmed)}
		leave := time.After(l.c.between(0, 5*time.Minute)) // reconnect after a random time
		for seq, connected := 0, true; connected; seq++ {
			select {
			case c.slots <- struct{}{}:
			case <-s.down:
				connected = false
				continue
			case <-l.done: // the queue is stuck
				return
			}
			m := message.Message{Exchange: l.layout.Exchange, RoutingKey: l.layout.Key, Body: history.Value(c.publisher, seq, 40+l.c.intN(400))}
			m.Properties = l.History.Sent(c.publisher, seq)
			if routed, err := s.Publish(vhost, &m, c, uint64(seq)); err != nil || !routed {
				<-c.slots // a broker that has just started may not know the queue yet
			}
			select {
			case <-time.After(l.c.between(0, 2*l.pace)):
			case <-leave:
				connected = false
			case <-s.down:
				connected = false
			case <-l.stop:
				for range cap(c.slots) {
					select {
					case c.slots <- struct{}{}:
					case <-s.down:
						return
					case <-l.done:
						return
					}
				}
				return
			}
		}
	}
}

func (l *QueueLoad) consume(index, prefetch int) {
	for run := 0; ; run++ {
		s, ok := l.c.connect(l.done)
		if !ok {
			return
		}
		if !l.consumeAt(s, fmt.Sprintf("consumer %d.%d", index, run), prefetch) {
			return
		}
	}
}

// consume starts a consumer. The returned channel wake signals that the consumer may have messages.
func (s session) consume(ctx context.Context, o queue.Consume) (c queue.Consumer, wake, cancelled chan struct{}, err error) {
	wake, cancelled = make(chan struct{}, 1), make(chan struct{})
	o.VHost, o.Cancelled = vhost, func(error) { close(cancelled) }
	o.Wake = func() {
		work.Signal(wake)
	}
	c, err = s.Consume(ctx, o)
	return c, wake, cancelled, err
}

// pause waits before a client tries again. It returns false at the end of the load.
func (l *QueueLoad) pause() bool {
	select {
	case <-time.After(time.Second):
		return true
	case <-l.done:
		return false
	}
}

// consumeAt consumes with one connection. It returns false at the end of the load.
func (l *QueueLoad) consumeAt(s session, name string, prefetch int) (more bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, wake, cancelled, err := s.consume(ctx, queue.Consume{Queue: l.name, Tag: name, Prefetch: prefetch})
	if err != nil {
		return l.pause()
	}
	seen := l.History.Consumer(name, int(s.broker.ID), prefetch)
	leave := time.After(l.c.between(0, 5*time.Minute))
	for {
		list := c.Take(1 + l.c.intN(prefetch))
		if !s.answered() {
			return true
		}
		for _, d := range list {
			seen.Delivered(d.Message.Body, d.Count > 1)
		}
		if len(list) > 0 {
			time.Sleep(l.c.between(0, l.pace)) // simulate processing time
		}
		for _, d := range list {
			outcome := queue.Acked
			if l.c.intN(30) == 0 {
				outcome = queue.Nacked
				seen.Returned(1)
			} else {
				seen.Acked(1)
			}
			c.Settle(outcome, d.Number)
		}
		if len(list) > 0 {
			continue
		}
		select {
		case <-wake:
		case <-s.down:
			return true
		case <-cancelled:
			return true
		case <-leave:
			c.Close()
			return true
		case <-l.done:
			c.Close()
			return false
		}
	}
}

// Finish stops the publisher, and waits until the queues are empty or the time limit has passed. Call it after all
// faults have ended. It returns the violations.
func (l *QueueLoad) Finish(limit time.Duration) (bad []string) {
	close(l.stop)
	err := l.c.wait(limit, func() error {
		if !isClosed(l.published) {
			return errors.New("the publisher still waits for confirms")
		}
		for _, q := range slices.Backward(l.layout.Queues) {
			if err := l.c.settled(q.Queue); err != nil {
				return err
			}
		}
		if missing := l.History.Missing(); missing > 0 {
			return fmt.Errorf("%d confirmed messages were never delivered", missing)
		}
		return nil
	})
	if err != nil {
		bad = append(bad, fmt.Sprintf("stuck: queue %s, %v after all faults ended: %v", l.name, limit, err))
	}
	close(l.done)
	<-l.published
	l.consuming.Wait()
	bad = append(bad, l.bad...)
	for _, v := range l.History.Check() {
		bad = append(bad, v.String())
	}
	if err := l.c.wait(limit, l.delete); err != nil {
		bad = append(bad, "stuck: "+err.Error())
	}
	return bad
}

func (l *QueueLoad) delete() error {
	for _, q := range slices.Backward(l.layout.Queues) {
		if err := l.c.deleteQueue(q.Queue); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) deleteQueue(name string) error {
	s, _ := c.connect(nil)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := s.DeleteQueue(ctx, vhost, name, "", false, false)
	return err
}

// settled returns an error unless the queue's leader reports that the queue is empty.
func (c *Cluster) settled(name string) error {
	for _, b := range c.Brokers {
		s, _ := b.Queues()
		n, _ := b.Node()
		if s == nil || n == nil {
			continue
		}
		t := n.Image().Queue(vhost, name)
		for _, r := range s.Reports() {
			if t == nil || r.Topic != t.Name {
				continue
			}
			if waiting := r.Delayed + r.Behind + r.Dead; r.Ready+r.Held+waiting > 0 {
				return fmt.Errorf("%s: %d messages are ready, %d are held, %d wait", name, r.Ready, r.Held, waiting)
			}
			return nil
		}
	}
	return fmt.Errorf("%s has no leader", name)
}

func (c *Cluster) queueLoads() []*QueueLoad {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.queues
}

// silenceWatcher is a log handler that detects when a queue's leader loses contact with a running broker and redelivers
// the messages of that broker's consumers. It reports these events to the history checker.
type silenceWatcher struct {
	slog.Handler
	c *Cluster
}

func (c *Cluster) watchSilence(h slog.Handler) slog.Handler { return &silenceWatcher{h, c} }

func (h *silenceWatcher) Enabled(ctx context.Context, level slog.Level) bool {
	return level == slog.LevelWarn || h.Handler.Enabled(ctx, level)
}

func (h *silenceWatcher) WithAttrs(attrs []slog.Attr) slog.Handler {
	return h.c.watchSilence(h.Handler.WithAttrs(attrs))
}

func (h *silenceWatcher) Handle(ctx context.Context, r slog.Record) error {
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "peer" && strings.HasSuffix(r.Message, deliveries.SilenceWarning) {
			for _, l := range h.c.queueLoads() {
				l.History.Silent(int(a.Value.Any().(int64)))
			}
		}
		return true
	})
	if !h.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}
