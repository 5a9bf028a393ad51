package rocketmq

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// place identifies a stored message for one group. A repeated send can store a body twice.
type place struct {
	group, lane string // the lane is the message group
	offset      int64
}

// popHistory is what the gRPC clients have seen. Its times are numbers of events.
type popHistory struct {
	mu         sync.Mutex
	clock      int
	confirmed  []string
	settled    map[[2]string]bool // by group and body
	ackBegan   map[place]int
	ackEnded   map[place]int
	deliveries []popDelivery
}

type popDelivery struct {
	asked, answered int
	batch           []place
}

func (h *popHistory) note(f func(now int)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clock++
	f(h.clock)
}

// violations finds messages that have returned after their acknowledgement, or have overtaken one of their lane.
func (h *popHistory) violations() (found []error) {
	lanes := map[place][]int64{}
	for _, d := range h.deliveries {
		for _, p := range d.batch {
			lane := place{group: p.group, lane: p.lane}
			lanes[lane] = append(lanes[lane], p.offset)
		}
	}
	for _, d := range h.deliveries {
		for i, p := range d.batch {
			if ended := h.ackEnded[p]; ended != 0 && ended < d.asked {
				found = append(found, fmt.Errorf("%v has returned after its acknowledgement", p))
			}
			for _, offset := range lanes[place{group: p.group, lane: p.lane}] {
				earlier := place{p.group, p.lane, offset}
				began := h.ackBegan[earlier]
				if p.group == "ordered" && offset < p.offset && (began == 0 || began > d.answered) &&
					!slices.Contains(d.batch[:i], earlier) {
					found = append(found, fmt.Errorf("%v has overtaken offset %d", p, offset))
				}
			}
		}
	}
	return found
}

// popLoad sends each call to any broker.
type popLoad struct {
	popHistory
	clients []*rocketmqtest.GRPC
}

const popTopic = "parcels"

var popGroups = []string{"ordered", "unordered"}

// call gives up after two seconds, as a client does with a frozen broker.
func (l *popLoad) call(ctx context.Context, f func(context.Context, *rocketmqtest.GRPC) error) bool {
	limited, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	err := f(limited, l.clients[rand.IntN(len(l.clients))])
	if err != nil {
		retry.Sleep(ctx, 20*time.Millisecond)
	}
	return err == nil
}

func (l *popLoad) produce(ctx context.Context, lane string) {
	for n := 0; retry.Sleep(ctx, 100*time.Millisecond) == nil; n++ {
		m := rocketmqtest.Message(popTopic, fmt.Sprint(lane, n))
		m.SystemProperties.MessageGroup = lane
		l.call(ctx, func(ctx context.Context, c *rocketmqtest.GRPC) error {
			_, err := c.Send(ctx, m)
			if err == nil {
				l.note(func(int) { l.confirmed = append(l.confirmed, string(m.Body)) })
			}
			return err
		})
	}
}

func (l *popLoad) consume(ctx context.Context, group string) {
	request := rocketmqtest.ReceiveRequest(group, popTopic, 3*time.Second, time.Second)
	for ctx.Err() == nil {
		var d popDelivery
		var messages []*messaging.Message
		l.note(func(now int) { d.asked = now })
		l.call(ctx, func(ctx context.Context, c *rocketmqtest.GRPC) (err error) {
			messages, err = c.Receive(ctx, request)
			return err
		})
		for _, m := range messages {
			d.batch = append(d.batch, place{group, m.SystemProperties.MessageGroup, *m.SystemProperties.QueueOffset})
		}
		l.note(func(now int) { d.answered = now; l.deliveries = append(l.deliveries, d) })

		// After one failure, the rest of the batch is left to return.
		for i, m := range messages {
			if !l.process(ctx, d.batch[i], m) {
				break
			}
		}
	}
}

// process acknowledges most messages, and reports whether it has.
func (l *popLoad) process(ctx context.Context, p place, m *messaging.Message) bool {
	if rand.IntN(50) == 0 {
		l.call(ctx, func(ctx context.Context, c *rocketmqtest.GRPC) error { return c.Postpone(ctx, p.group, m, 0) })
		return false
	}
	l.note(func(now int) {
		l.settled[[2]string{p.group, string(m.Body)}] = true
		if l.ackBegan[p] == 0 {
			l.ackBegan[p] = now
		}
	})
	for range 3 {
		if l.call(ctx, func(ctx context.Context, c *rocketmqtest.GRPC) error { return c.Ack(ctx, p.group, m) }) {
			l.note(func(now int) { l.ackEnded[p] = now })
			return true
		}
	}
	return false
}

// awaitProgress waits until further messages are confirmed, and both groups have processed all up to them.
func (l *popLoad) awaitProgress(t *testing.T, when string) {
	goal := 0
	l.note(func(int) { goal = len(l.confirmed) + 12 })
	await(t, "the clients "+when, func() (err error) {
		l.note(func(int) {
			if len(l.confirmed) < goal {
				err = errors.New("no send is confirmed")
				return
			}
			for _, body := range l.confirmed[:goal] {
				for _, group := range popGroups {
					if !l.settled[[2]string{group, body}] {
						err = fmt.Errorf("the group %s has not received %s", group, body)
					}
				}
			}
		})
		return err
	})
}

// steady is a process that runs grpc/Steady.java.
type steady struct {
	input io.Closer

	mu        sync.Mutex // guards the following
	sent, got int        // how many of the first numbers
	stopped   bool
	err       error
}

func startSteady(t *testing.T, c *target) *steady {
	c.createTopics(t, 1, "steady")
	c.command(t, "config", "set", "--group", "steady", "balsa.rocketmq.ordered=true")
	cmd := grpc52.command(t.Context(), t, c, "Steady", "steady")
	input, err := cmd.StdinPipe()
	testkit.Must(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())

	s := &steady{input: input}
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			s.note(lines.Text())
		}
		cmd.Wait()
	})
	t.Cleanup(reading.Wait)
	s.await(t, "the first message", func() bool { return s.got > 0 })
	return s
}

func (s *steady) note(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	event, text, _ := strings.Cut(line, " ")
	switch n, _ := strconv.Atoi(text); {
	case event == "sent":
		s.sent = n + 1
	case event == "got" && n > s.got:
		s.err = fmt.Errorf("message %d has overtaken %d", n, s.got)
	case event == "got":
		s.got = max(s.got, n+1)
	case event == "stopped":
		s.stopped = true
	}
}

func (s *steady) await(t *testing.T, what string, done func() bool) {
	await(t, what+" of Java's client", func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		testkit.Must(t, s.err)
		if !done() {
			return fmt.Errorf("%d messages are sent, and %d received", s.sent, s.got)
		}
		return nil
	})
}

// TestGRPCFaults kills and freezes each broker, and moves the partitions to new replicas. No confirmed message is lost,
// no acknowledged one returns, and each message group keeps its order.
func TestGRPCFaults(t *testing.T) {
	t.Parallel()
	needJava(t)
	c := startBalsa(t, harness.Options{Set: []string{"offsets.topic.num.partitions=3"}})
	java := startSteady(t, c)
	l, stopSending := startPopLoad(t, c)
	l.awaitProgress(t, "before the faults")

	for i := range *faultCount {
		victim := c.balsa.Nodes[i%3]
		for name, f := range map[string]fault{"killed": kill, "frozen": freeze} {
			heal, err := f(nil, victim)
			testkit.Must(t, err)
			l.awaitProgress(t, fmt.Sprintf("while broker %d is %s", victim.ID, name))
			testkit.Must(t, heal())
			testkit.Must(t, victim.WaitReady(deadline(t)))
		}

		others := fmt.Sprintf("%d,%d", (i+1)%3+1, (i+2)%3+1)
		for _, to := range []string{others, fmt.Sprintf("%d,%s", victim.ID, others)} {
			c.command(t, "partition", "reassign", popTopic, "--to", to, "--wait", "--yes")
			l.awaitProgress(t, "after a move to "+to)
		}
	}

	stopSending()
	testkit.Must(t, java.input.Close())
	java.await(t, "all messages", func() bool { return java.stopped && java.got >= java.sent })
	l.note(func(int) {
		found := l.violations()
		testkit.Must(t, errors.Join(found[:min(len(found), 20)]...))
		t.Logf("%d and %d confirmed messages, %d acknowledgements", len(l.confirmed), java.sent, len(l.ackEnded))
	})
}

func startPopLoad(t *testing.T, c *target) (_ *popLoad, stopSending func()) {
	c.createTopics(t, 3, popTopic)
	l := &popLoad{}
	l.settled, l.ackBegan, l.ackEnded = map[[2]string]bool{}, map[place]int{}, map[place]int{}
	for _, n := range c.balsa.Nodes {
		l.clients = append(l.clients, rocketmqtest.DialGRPC(n.GRPCAddr))
	}

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, group := range popGroups {
		c.command(t, "config", "set", "--group", group, "balsa.rocketmq.retries=10000",
			fmt.Sprint("balsa.rocketmq.ordered=", group == "ordered"))
		for range 6 {
			running.Go(func() { l.consume(t.Context(), group) })
		}
	}
	sending, stopSending := context.WithCancel(t.Context())
	for _, lane := range []string{"a", "b", "c", "d", "e", "f"} {
		running.Go(func() { l.produce(sending, lane) })
	}
	return l, stopSending
}
