//go:build benchmarks

package main

import (
	"context"
	"errors"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
)

// This file has the operations of the section minimum that use AMQP. Each returns its median latency.

// channel opens a connection to the broker that the clients use. It is closed when the probe ends.
func (p *probe) channel() (*rabbit.Channel, error) {
	conn, ch, err := dialAMQP(p.broker().KafkaAddr)
	if err != nil {
		return nil, err
	}
	disconnect := func() { _ = conn.CloseDeadline(time.Now().Add(time.Second)) }
	context.AfterFunc(p.ctx, disconnect)
	return ch, nil
}

// queueAndChannel declares a queue, and opens a channel with confirms.
func (p *probe) queueAndChannel() (string, *rabbit.Channel, error) {
	queue, err := p.emptyQueue()
	if err != nil {
		return "", nil, err
	}
	ch, err := p.channel()
	if err != nil {
		return "", nil, err
	}
	_, err = ch.QueuePurge(queue, false)
	return queue, ch, errors.Join(err, ch.Confirm(false))
}

// publishConfirmed publishes a message, and waits for its confirm.
func (p *probe) publishConfirmed(ch *rabbit.Channel, queue string) error {
	message := rabbit.Publishing{DeliveryMode: rabbit.Persistent, Body: make([]byte, p.sizeBytes)}
	confirm, err := ch.PublishWithDeferredConfirm("", queue, false, false, message)
	if err == nil && !confirm.Wait() {
		return errors.New("a message was rejected, or the channel was closed")
	}
	return err
}

func (p *probe) confirmOne() (float64, error) {
	queue, ch, err := p.queueAndChannel()
	if err != nil {
		return 0, err
	}
	return p.oneAtATime(nil, func() error { return p.publishConfirmed(ch, queue) })
}

// confirmAtRate publishes at a fixed rate, so that several messages are unconfirmed at a time.
func (p *probe) confirmAtRate() (float64, error) {
	queue, ch, err := p.queueAndChannel()
	if err != nil {
		return 0, err
	}
	p.impose()
	millis, err := publish(p.ctx, ch, queue, p.sizeBytes, int(latencyRate*p.length.Seconds()), latencyRate, time.Hour)
	return median(millis), err
}

func (p *probe) getOnly() (float64, error)        { return p.getBefore(0) }
func (p *probe) getFromBacklog() (float64, error) { return p.getBefore(1) }

// getBefore takes a message from a queue in which a number of others remain.
func (p *probe) getBefore(others int) (float64, error) {
	queue, ch, err := p.queueAndChannel()
	if err != nil {
		return 0, err
	}
	for range others {
		if err := p.publishConfirmed(ch, queue); err != nil {
			return 0, err
		}
	}

	// The acknowledgement of the previous message is committed meanwhile, because it would help the next get.
	var last rabbit.Delivery
	prepare := func() error {
		if last.Acknowledger != nil {
			if err := last.Ack(false); err != nil {
				return err
			}
			time.Sleep(25 * time.Millisecond)
		}
		return errors.Join(p.publishConfirmed(ch, queue), p.rest())
	}
	return p.oneAtATime(prepare, func() (err error) {
		var found bool
		last, found, err = ch.Get(queue, false)
		if err == nil && !found {
			return errors.New("the queue is empty after a confirm")
		}
		return err
	})
}

// requestOne sends a request through a queue, and waits for its direct reply. Both clients use the same broker.
func (p *probe) requestOne() (float64, error) {
	const replyTo = "amq.rabbitmq.reply-to"
	queue, _, err := p.queueAndChannel()
	if err != nil {
		return 0, err
	}
	server, serverErr := p.channel()
	caller, callerErr := p.channel()
	if err := errors.Join(serverErr, callerErr); err != nil {
		return 0, err
	}
	requests, serverErr := server.Consume(queue, "", false, false, false, false, nil)
	replies, callerErr := caller.Consume(replyTo, "", true, false, false, false, nil)
	if err := errors.Join(serverErr, callerErr); err != nil {
		return 0, err
	}

	errClosed := errors.New("a channel was closed")
	body := make([]byte, p.sizeBytes)
	return p.oneAtATime(nil, func() error {
		if err := caller.Publish("", queue, false, false, rabbit.Publishing{ReplyTo: replyTo, Body: body}); err != nil {
			return err
		}
		request, open := <-requests
		if !open {
			return errClosed
		}

		err := server.Publish("", request.ReplyTo, false, false, rabbit.Publishing{Body: body})
		if err := errors.Join(err, request.Ack(false)); err != nil {
			return err
		}
		if _, open := <-replies; !open {
			return errClosed
		}
		return nil
	})
}

// controllerChannel takes the controller as the leader, and opens a channel.
func (p *probe) controllerChannel() (*rabbit.Channel, error) {
	if err := p.locateController(); err != nil {
		return nil, err
	}
	return p.channel()
}

// declareOne declares new queues. They remain, but cost nearly nothing without a message.
func (p *probe) declareOne() (float64, error) {
	ch, err := p.controllerChannel()
	if err != nil {
		return 0, err
	}
	return p.oneAtATime(nil, func() error { return declareQueue(ch, p.newName()) })
}

func (p *probe) bindOne() (float64, error) {
	ch, err := p.controllerChannel()
	if err != nil {
		return 0, err
	}
	queue := p.newName()
	if err := declareQueue(ch, queue); err != nil {
		return 0, err
	}
	return p.oneAtATime(nil, func() error { return ch.QueueBind(queue, p.newName(), "amq.direct", false, nil) })
}
