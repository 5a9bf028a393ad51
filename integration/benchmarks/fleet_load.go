//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/openloop"
)

// fleetRound is the time in which every busy queue receives one message. After each round, a fiftieth of the busy
// queues becomes idle, and as many other queues become busy.
const fleetRound = 4 * time.Second

// fleetLoad publishes numbered messages with confirms to the busy queues. Nothing consumes them until countLost.
type fleetLoad struct {
	queues, busy int
	cancel       context.CancelFunc
	group        errgroup.Group
	conns        []*rabbit.Connection

	mu        sync.Mutex // guards the fields below
	published int64
	waiting   map[int64]time.Time // when each unconfirmed message was due
	confirmed []confirmedMessage
}

type confirmedMessage struct {
	number   int64
	queue    int
	due, end time.Time
}

func startFleetLoad(ctx context.Context, brokers []string, queues, busy int) (*fleetLoad, error) {
	l := &fleetLoad{queues: queues, busy: busy, waiting: map[int64]time.Time{}}
	ctx, l.cancel = context.WithCancel(ctx)
	var channels []*rabbit.Channel
	for _, addr := range brokers {
		conn, ch, err := dialAMQP(addr)
		if err == nil {
			l.conns, channels = append(l.conns, conn), append(channels, ch)
			err = ch.Confirm(false)
		}
		if err != nil {
			return nil, errors.Join(err, l.stop())
		}
	}
	l.group.Go(func() (err error) {
		openloop.Each(ctx, time.Now(), float64(busy)/fleetRound.Seconds(), 0, func(i int64, due time.Time) bool {
			err = l.publish(channels[int(i)%len(channels)], i, due)
			return err == nil
		})
		return err
	})
	return l, nil
}

func (l *fleetLoad) publish(ch *rabbit.Channel, number int64, due time.Time) error {
	round, position := int(number)/l.busy, int(number)%l.busy
	queue := (round*max(l.busy/50, 1) + position) % l.queues
	l.mu.Lock()
	l.published++
	l.waiting[number] = due
	l.mu.Unlock()
	message := rabbit.Publishing{DeliveryMode: rabbit.Persistent, Body: strconv.AppendInt(nil, number, 10)}
	confirm, err := ch.PublishWithDeferredConfirm("", fleetPrefix+strconv.Itoa(queue), false, false, message)
	if err != nil {
		return err
	}
	l.group.Go(func() error {
		stored := confirm.Wait()
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.waiting, number)
		if !stored {
			return fmt.Errorf("message %d for queue %d was rejected, or its channel was closed", number, queue)
		}
		l.confirmed = append(l.confirmed, confirmedMessage{number, queue, due, time.Now()})
		return nil
	})
	return nil
}

// awaitRounds waits until the messages of the given number of further rounds are confirmed.
func (l *fleetLoad) awaitRounds(ctx context.Context, rounds int) error {
	l.mu.Lock()
	goal := l.published + int64(rounds*l.busy)
	l.mu.Unlock()
	return l.awaitConfirms(ctx, goal)
}

// awaitSteady waits until the messages of two rounds in a row are each confirmed within a second. The load begins by
// waking all busy queues at once, and that backlog must not be mistaken for the effect of a fault.
func (l *fleetLoad) awaitSteady(ctx context.Context) error {
	for {
		since := time.Now()
		if err := l.awaitRounds(ctx, 2); err != nil {
			return fmt.Errorf("the brokers do not keep up with the load: %w", err)
		}
		if l.longestWait(since) < time.Second {
			return nil
		}
	}
}

// awaitConfirms waits until the first count messages are confirmed.
func (l *fleetLoad) awaitConfirms(ctx context.Context, count int64) error {
	return harness.Until(ctx, 100*time.Millisecond, "wait for confirms", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		missing := max(count-l.published, 0)
		for number := range l.waiting {
			if number < count {
				missing++
			}
		}
		if missing > 0 {
			return fmt.Errorf("%d messages are unconfirmed", missing)
		}
		return nil
	})
}

// longestWait returns the longest time that a message has waited for a confirm that arrived after the given moment.
func (l *fleetLoad) longestWait(since time.Time) (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.confirmed {
		if m.end.After(since) {
			longest = max(longest, m.end.Sub(m.due))
		}
	}
	return longest
}

// stop ends the load. It returns an error unless every message is confirmed within a minute.
func (l *fleetLoad) stop() error {
	l.cancel()
	disconnect := func() {
		for _, conn := range l.conns {
			_ = conn.CloseDeadline(time.Now().Add(time.Second))
		}
	}
	defer disconnect()
	defer time.AfterFunc(time.Minute, disconnect).Stop()
	return l.group.Wait()
}

// countLost consumes from every queue that has received messages, and counts the confirmed messages that are missing.
// The load must have stopped.
func (l *fleetLoad) countLost(ctx context.Context, brokers []string) (int, error) {
	missing := map[int]map[string]bool{} // the bodies of messages, by queue
	for _, m := range l.confirmed {
		if missing[m.queue] == nil {
			missing[m.queue] = map[string]bool{}
		}
		missing[m.queue][strconv.FormatInt(m.number, 10)] = true
	}
	queues := slices.Sorted(maps.Keys(missing))
	const clients = 32
	err := inParallel(clients, clients, func(client, _ int) error {
		return withChannel(ctx, brokers[client%len(brokers)], func(ch *rabbit.Channel) error {
			for i := client; i < len(queues); i += clients {
				if err := drainQueue(ch, fleetPrefix+strconv.Itoa(queues[i]), missing[queues[i]]); err != nil {
					return err
				}
			}
			return nil
		})
	})
	lost := 0
	for _, bodies := range missing {
		lost += len(bodies)
	}
	return lost, err
}

// drainQueue consumes all messages of a queue, and removes their bodies from a set.
func drainQueue(ch *rabbit.Channel, name string, bodies map[string]bool) error {
	q, err := ch.QueueDeclarePassive(name, true, false, false, false, nil)
	if err != nil {
		return err
	}
	deliveries, err := ch.Consume(name, name, true, false, false, false, nil)
	if err != nil {
		return err
	}
	for range q.Messages {
		d, err := receive(deliveries)
		if err != nil {
			return err
		}
		delete(bodies, string(d.Body))
	}
	return ch.Cancel(name, false)
}
