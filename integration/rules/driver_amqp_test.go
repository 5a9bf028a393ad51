//go:build integration

package rules

import (
	"cmp"
	"errors"

	rabbit "github.com/rabbitmq/amqp091-go"
)

func dialAMQP(c *cell, user login) (*rabbit.Channel, error) {
	socket, err := c.dialListener(user)
	if err != nil {
		return nil, err
	}
	var mechanism rabbit.Authentication = &rabbit.ExternalAuth{}
	if user.name != "" {
		mechanism = &rabbit.PlainAuth{Username: user.name, Password: user.password}
	}
	config := rabbit.Config{SASL: []rabbit.Authentication{mechanism}, Vhost: "/", Locale: "en_US"}
	conn, err := rabbit.Open(socket, config)
	if err != nil {
		return nil, err
	}
	return conn.Channel()
}

func amqpSender(c *cell, user login, to *destination) (sendFunc, error) {
	ch, err := dialAMQP(c, user)
	if err != nil {
		return nil, err
	}
	returned := ch.NotifyReturn(make(chan rabbit.Return, 1))
	closed := ch.NotifyClose(make(chan *rabbit.Error, 1))
	return func(m message) error {
		publishing := rabbit.Publishing{Body: []byte(m.body), UserId: m.userID}
		confirm, err := ch.PublishWithDeferredConfirm(m.exchange, m.routingKey(to), true, false, publishing)
		if err != nil {
			return err
		}

		confirmed := confirm.Wait()
		switch {
		case len(returned) > 0:
			return errors.New((<-returned).ReplyText)
		case confirmed:
			return nil
		case len(closed) > 0:
			return <-closed
		}
		return errors.New("not confirmed")
	}, ch.Confirm(false)
}

func amqpReader(c *cell, user login, from source) (receiveFunc, error) {
	ch, err := dialAMQP(c, user)
	if err != nil {
		return nil, err
	}
	if err := ch.Qos(1, 0, false); err != nil {
		return nil, err
	}

	var arguments rabbit.Table
	if from.resumes {
		arguments = rabbit.Table{"x-stream-offset": from.offset}
		if from.partition != allPartitions {
			arguments["x-partition"] = from.partition
		}
	} else if !from.isQueue {
		arguments = rabbit.Table{"x-stream-offset": "first"}
	}
	deliveries, err := ch.Consume(from.name, "", false, false, false, false, arguments)

	return func() (delivery, error) {
		d, ok := <-deliveries
		if !ok {
			return delivery{}, errors.New("the consumer has ended")
		}
		key, _ := d.Headers["x-kafka-key"].(string)
		return delivery{
			key: cmp.Or(key, d.RoutingKey), body: string(d.Body),
			accept: func() error { return d.Ack(false) },
			fail: func() error {
				if from.failure == releases {
					return d.Nack(false, true)
				}
				return d.Reject(true)
			},
		}, nil
	}, err
}

func amqpManager(c *cell, user login) (manager, error) {
	ch, err := dialAMQP(c, user)
	return manager{
		declare: func(name string, partitions int32) error {
			_, err := ch.QueueDeclare(name, true, false, false, false, rabbit.Table{"x-partitions": partitions})
			return err
		},
		delete: func(name string, only condition) error {
			_, err := ch.QueueDelete(name, only == ifUnused, only == ifEmpty, false)
			return err
		},
	}, err
}
