//go:build benchmarks

package main

import (
	"errors"
	"net"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// emptyQueue declares a quorum queue that is deleted after the probe, and locates its leader.
func (p *probe) emptyQueue() (string, error) {
	if err := p.dropTopic(); err != nil {
		return "", err
	}
	name := p.newName()
	p.cleanUps = append(p.cleanUps, func() {
		if err := balsa(p.timeout(probeTimeout), p.brokers, nil, "queue", "delete", name, "--yes"); err != nil {
			progress("      %v", err)
		}
	})

	// The command declares the queue. Its confirm shows that the leader is ready.
	if _, err := p.runBench("publish", "-q", name, "-n", 1); err != nil {
		return "", err
	}
	return name, p.locate(name)
}

// publish fills a queue as fast as possible, with confirms.
func (p *probe) publish() (float64, error) {
	queue, err := p.emptyQueue()
	if err != nil {
		return 0, err
	}
	p.impose()
	result, err := p.runBench("publish", "-q", queue, "-s", p.sizeBytes, "-d", p.length,
		"--clients", p.clients, "--window", p.window())
	return result.Rate, err
}

// deliver empties a queue as fast as possible, with acknowledgements.
func (p *probe) deliver() (float64, error) {
	queue, err := p.emptyQueue()
	if err != nil {
		return 0, err
	}
	if _, err := p.runBench("publish", "-q", queue, "-s", p.sizeBytes, "-n", p.backlog()); err != nil {
		return 0, err
	}

	p.impose()
	result, err := p.runBench("deliver", "-q", queue, "-n", p.backlog(), "-d", p.length,
		"--clients", p.clients, "--prefetch", p.window())
	return result.Rate, err
}

// stream lets each client read a topic's whole backlog as an AMQP stream.
func (p *probe) stream() (float64, error) {
	if err := p.filledTopic(); err != nil {
		return 0, err
	}
	messages := newTally(p.clients * p.backlog())
	readers := make([]*amqpclient.Client, p.clients)
	for i := range readers {
		var err error
		if readers[i], err = p.dialStreamReader(messages); err != nil {
			return 0, err
		}
	}

	p.impose()
	start := time.Now()
	consume := &wire.BasicConsume{Queue: p.topic.name, Arguments: wire.Table{"x-stream-offset": "first"}}
	err := inParallel(p.clients, p.clients, func(i, _ int) error {
		_, err := amqpclient.Call[*wire.BasicConsumeOk](p.ctx, readers[i], consume)
		return err
	})
	if err != nil {
		return 0, err
	}

	// A reader that the broker has disconnected would only lower the rate.
	rate, err := messages.rate(p.ctx, start, p.length)
	for _, reader := range readers {
		select {
		case <-reader.Ended():
			return 0, errors.Join(errors.New("a reader was disconnected"), reader.Err())
		default:
		}
	}
	return rate, err
}

// dialStreamReader connects a client that counts its deliveries, and acknowledges those of each read together.
func (p *probe) dialStreamReader(messages *tally) (*amqpclient.Client, error) {
	socket, err := new(net.Dialer).DialContext(p.ctx, "tcp", p.broker().KafkaAddr)
	if err != nil {
		return nil, err
	}
	p.cleanUps = append(p.cleanUps, func() { _ = socket.Close() })

	// The callbacks run on one goroutine, and use the client only after basic.consume.
	var reader *amqpclient.Client
	var lastTag, acknowledgedTag uint64
	reader, err = amqpclient.New(p.ctx, socket, amqpclient.Options{
		Delivered: func(d *amqpclient.Delivery) { lastTag = d.Tag },
		Read: func() {
			if lastTag > acknowledgedTag {
				reader.Ack(lastTag, true)
				messages.add(int(lastTag - acknowledgedTag))
				acknowledgedTag = lastTag
			}
		},
	})
	if err != nil {
		return nil, err
	}
	_, err = amqpclient.Call[*wire.BasicQosOk](p.ctx, reader, &wire.BasicQos{PrefetchCount: uint16(p.window())})
	return reader, err
}
