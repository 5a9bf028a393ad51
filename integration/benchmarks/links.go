//go:build benchmarks

package main

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/emulate"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/peers"
)

const (
	// linkedQueue is the quorum queue at both ends of each measured link.
	linkedQueue = "linked"
	// farAway is the round trip between two sites.
	farAway = 50 * time.Millisecond
)

// atDistance runs a section in a network namespace, in which it can delay packets.
func atDistance(name string, measure func(*Run, *emulate.Distance) error) func(*Run) error {
	return func(r *Run) error {
		if !harness.Isolated() {
			if _, err := peers.InstallRabbitMQ(r.ctx); err != nil {
				return err
			}
			return r.repeatInNamespace(name)
		}
		distance, err := emulate.NewDistance()
		if err != nil {
			return err
		}
		defer func() { _ = distance.Close() }()
		return measure(r, distance)
	}
}

// linkEnd is a single broker of Balsa or RabbitMQ.
type linkEnd struct{ amqp, http string }

func (e linkEnd) uri() string { return "amqp://guest:guest@" + e.amqp }

func (e linkEnd) api() api.Client { return api.Client{Root: "http://guest:guest@" + e.http} }

// linkSites has a source and a destination of each product.
type linkSites struct {
	*Run
	rabbitFrom, rabbitTo, balsaFrom, balsaTo linkEnd

	messages int
}

// compareLinks measures how fast a backlog of 1 KiB messages leaves a queue.
func compareLinks(r *Run, distance *emulate.Distance) error {
	s := &linkSites{Run: r, messages: r.sized(100_000)}
	for i, end := range []*linkEnd{&s.rabbitFrom, &s.rabbitTo} {
		o := peers.RabbitMQOptions{Nodes: 1, Management: true, Plugins: []string{"rabbitmq_shovel"}}
		o.Dir = filepath.Join(r.dir, fmt.Sprint("rabbitmq-", i))
		if err := os.MkdirAll(o.Dir, 0o700); err != nil {
			return err
		}
		rabbit, err := peers.NewRabbitMQ(r.ctx, o)
		if err != nil {
			return err
		}
		defer rabbit.Close()
		*end = linkEnd{rabbit.Nodes[0].Addr, rabbit.Nodes[0].HTTPAddr}
	}
	for i, end := range []*linkEnd{&s.balsaFrom, &s.balsaTo} {
		c, err := r.cluster(1, fmt.Sprint("balsa-", i))
		if err != nil {
			return err
		}
		defer c.Close()
		*end = linkEnd{c.Nodes[0].KafkaAddr, c.Nodes[0].HTTPAddr}
	}

	theirs, ours := s.shovel(s.rabbitFrom, s.rabbitTo), s.shovel(s.balsaFrom, s.balsaTo)
	near, err := s.medians(s.plainConsumer, s.move, theirs, ours)
	if err != nil {
		return err
	}
	r.info("A plain consumer of RabbitMQ", "messages/s", near[0], nil)
	r.info("RabbitMQ's shovel", "messages/s", near[2], nil)
	r.atLeast("A move from RabbitMQ, against the consumer", "messages/s", near[1], near[0], nil)
	r.atLeast("A move from RabbitMQ, against the shovel", "messages/s", near[1], 2*near[2], nil)
	r.atLeast("Balsa's shovel", "messages/s", near[3], 2*near[2], nil)

	if err := distance.Add(s.rabbitFrom.amqp, s.balsaFrom.amqp); err != nil {
		return err
	}
	distance.Set(farAway, 0)
	far, err := s.medians(theirs, ours)
	if err != nil {
		return err
	}
	r.info("RabbitMQ's shovel at 50 ms", "messages/s", far[0], nil)
	r.atLeast("Balsa's shovel at 50 ms", "messages/s", far[1], 2*far[0], nil)
	return nil
}

// medians runs the loads in turn, and returns the median rate of each.
func (s *linkSites) medians(loads ...func() (float64, error)) (rates []float64, _ error) {
	samples := make([][]float64, len(loads))
	for range s.rounds(3, 1) {
		for i, load := range loads {
			rate, err := load()
			if err != nil {
				return nil, err
			}
			samples[i] = append(samples[i], rate)
		}
	}
	for _, s := range samples {
		rates = append(rates, median(s))
	}
	return rates, nil
}

// publish adds messages to the linked queue.
func (s *linkSites) publish(to linkEnd, messages int) error {
	_, err := s.bench([]string{to.amqp}, "publish", "-q", linkedQueue, "--queue-type", "quorum",
		"-n", messages, "-s", 1024)
	return err
}

func (s *linkSites) plainConsumer() (float64, error) {
	if err := s.publish(s.rabbitFrom, s.messages); err != nil {
		return 0, err
	}
	result, err := s.bench([]string{s.rabbitFrom.amqp}, "deliver", "-q", linkedQueue, "--queue-type", "quorum",
		"--prefetch", 2000, "-n", s.messages)
	return result.Rate, err
}

func (s *linkSites) move() (float64, error) {
	move := api.NewMove{From: s.rabbitFrom.uri(), Management: "http://" + s.rabbitFrom.http, Consent: true}
	return s.transfer(s.rabbitFrom, s.balsaTo, "/api/moves/old", move)
}

// shovel returns a load with a shovel that runs at the destination. Both products get Balsa's default prefetch.
func (s *linkSites) shovel(from, to linkEnd) func() (float64, error) {
	definition := map[string]any{"value": map[string]any{
		"src-uri": from.uri(), "src-queue": linkedQueue, "dest-uri": "amqp://", "dest-queue": linkedQueue,
		"ack-mode": "on-confirm", "src-prefetch-count": 4000,
	}}
	return func() (float64, error) {
		return s.transfer(from, to, "/api/parameters/shovel/%2F/measured", definition)
	}
}

// transfer fills the source, and returns the rate of the link that a resource of the destination's API defines.
func (s *linkSites) transfer(from, to linkEnd, path string, definition any) (float64, error) {
	if err := cmp.Or(s.publish(from, s.messages), s.publish(to, 1)); err != nil {
		return 0, err
	}
	conn, err := amqp.Dial(to.uri())
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }()
	channel, err := conn.Channel()
	if err != nil {
		return 0, err
	}

	// The time begins with the first arrival, and so leaves out the handshakes.
	ctx := s.timeout(5 * time.Minute)
	if _, err := to.api().Do(ctx, http.MethodPut, path, definition, nil); err != nil {
		return 0, err
	}
	var began time.Time
	first := 0
	err = harness.Until(ctx, 20*time.Millisecond, "the backlog has arrived", func() error {
		q, err := channel.QueueDeclarePassive(linkedQueue, true, false, false, false, nil)
		if first <= 1 {
			began, first = time.Now(), q.Messages
		}
		if q.Messages <= s.messages {
			return cmp.Or(err, fmt.Errorf("%d messages have arrived", q.Messages))
		}
		return nil
	})
	rate := float64(s.messages+1-first) / time.Since(began).Seconds()

	// Remove the link, and both queues with any messages whose acknowledgements were still on their way.
	_, undefined := to.api().Do(ctx, http.MethodDelete, path, nil, nil)
	for _, end := range []linkEnd{from, to} {
		_, deleted := end.api().Do(ctx, http.MethodDelete, api.Path("queues", "/", linkedQueue), nil, nil)
		err = cmp.Or(err, undefined, deleted)
	}
	return rate, err
}
