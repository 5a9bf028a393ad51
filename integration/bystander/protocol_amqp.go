package bystander

import (
	"errors"
	"fmt"

	rabbit "github.com/rabbitmq/amqp091-go"
)

// amqpConnection uses amqp091-go, with a channel for each sender and receiver.
type amqpConnection struct {
	*rabbit.Connection
	c *clients
}

func dialAMQP(c *clients, address string) (*amqpConnection, error) {
	socket, err := c.dial(address)
	if err != nil {
		return nil, err
	}
	login := []rabbit.Authentication{&rabbit.PlainAuth{Username: "guest", Password: "guest"}}
	conn, err := rabbit.Open(socket, rabbit.Config{SASL: login, Vhost: "/", Locale: "en_US"})
	return &amqpConnection{conn, c}, err
}

func (a *amqpConnection) sender(to *destination) (sendFunc, error) {
	ch, err := a.Channel()
	if err != nil {
		return nil, err
	}
	exchange := ""
	if to.kind == fanout {
		exchange = to.name
	}

	return func(body []byte) (func() error, error) {
		message := rabbit.Publishing{DeliveryMode: rabbit.Persistent, Body: body}
		confirm, err := ch.PublishWithDeferredConfirm(exchange, to.name, false, false, message)
		return func() error {
			stored, err := confirm.WaitContext(a.c.ctx)
			switch {
			case stored || err != nil:
				return err
			case ch.IsClosed():
				return errors.New("the channel was closed before a confirm")
			}
			return errRefused
		}, err
	}, ch.Confirm(false)
}

func (a *amqpConnection) receiver(from *destination, prefetch int) (receiveFunc, error) {
	ch, err := a.Channel()
	if err != nil {
		return nil, err
	}
	closed := ch.NotifyClose(make(chan *rabbit.Error, 1))
	if err := ch.Qos(prefetch, 0, false); err != nil {
		return nil, err
	}
	deliveries, err := ch.Consume(from.name, "", false, false, false, false, nil)

	return func() ([]byte, func() error, error) {
		d, open := <-deliveries
		switch {
		case open:
			return d.Body, func() error { return d.Ack(false) }, nil
		case len(closed) > 0:
			return nil, nil, fmt.Errorf("the channel was closed: %w", <-closed)
		}
		return nil, nil, errors.New("the consumer was cancelled")
	}, err
}
