//go:build benchmarks

package interfaces

import (
	"context"
	"errors"
	"fmt"

	amqp "github.com/Azure/go-amqp"
)

// amqp10 returns a way that uses a session of go-amqp.
func amqp10(do func(ctx context.Context, j *job, session *amqp.Session) error) way {
	return way{name: "AMQP 1.0", run: func(ctx context.Context, j *job) error {
		socket, err := dial(ctx, j.broker().KafkaAddr, j.tls)
		if err != nil {
			return err
		}
		conn, err := amqp.NewConn(ctx, socket, &amqp.ConnOptions{SASLType: amqp.SASLTypePlain(j.user, j.password)})
		if err != nil {
			return err
		}
		session, err := conn.NewSession(ctx, nil)
		if err != nil {
			return err
		}
		return errors.Join(do(ctx, j, session), session.Close(ctx), conn.Close())
	}}
}

func amqp10Send(inFlight int) way {
	return amqp10(func(ctx context.Context, j *job, session *amqp.Session) error {
		sender, err := session.NewSender(ctx, "/queues/"+j.name, nil)
		if err != nil {
			return err
		}
		receipts := make(chan amqp.SendReceipt, inFlight)
		send := func(i int) error {
			receipt, err := sender.SendWithReceipt(ctx, amqp.NewMessage(j.messages[i]), nil)
			receipts <- receipt
			return err
		}
		return pipeline(j.n, inFlight, send, func() error {
			receipt := <-receipts
			state, err := receipt.Wait(ctx)
			if _, accepted := state.(*amqp.StateAccepted); err == nil && !accepted {
				return fmt.Errorf("a message has the outcome %#v", state)
			}
			return err
		})
	})
}

func amqp10Receive(filters ...amqp.LinkFilter) way {
	return amqp10(func(ctx context.Context, j *job, session *amqp.Session) error {
		options := &amqp.ReceiverOptions{Credit: window, Filters: filters}
		receiver, err := session.NewReceiver(ctx, "/queues/"+j.name, options)
		if err != nil {
			return err
		}
		return j.repeat(true, func(int) error {
			m, err := receiver.Receive(ctx, nil)
			if err != nil {
				return err
			}
			j.out.Write(m.GetData())
			return receiver.AcceptMessage(ctx, m)
		})
	})
}

var amqp10ReadStream = amqp10Receive(amqp.NewLinkFilter("rabbitmq:stream-offset-spec", 0, "first"))
