//go:build integration

package rules

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	goamqp "github.com/Azure/go-amqp"
)

func dialAMQP10(c *cell, user login) (*goamqp.Session, error) {
	socket, err := c.dialListener(user)
	if err != nil {
		return nil, err
	}
	mechanism := goamqp.SASLTypeExternal("")
	if user.anonymous {
		mechanism = goamqp.SASLTypeAnonymous()
	} else if user.name != "" {
		mechanism = goamqp.SASLTypePlain(user.name, user.password)
	}
	conn, err := goamqp.NewConn(c.Context(), socket, &goamqp.ConnOptions{SASLType: mechanism})
	if err != nil {
		return nil, err
	}
	return conn.NewSession(c.Context(), nil)
}

func queueAddress(name string) string { return "/queues/" + url.PathEscape(name) }

func amqp10Sender(c *cell, user login, to *destination) (sendFunc, error) {
	session, err := dialAMQP10(c, user)
	links := map[string]*goamqp.Sender{}
	return func(m message) (err error) {
		address := queueAddress(to.name)
		if m.exchange != "" {
			address = "/exchanges/" + m.exchange + "/" + m.key
		}
		if links[address] == nil {
			if links[address], err = session.NewSender(c.Context(), address, nil); err != nil {
				return err
			}
		}

		// Send would report the outcome "released" as success.
		out := goamqp.NewMessage([]byte(m.body))
		out.Properties = &goamqp.MessageProperties{UserID: []byte(m.userID)}
		receipt, err := links[address].SendWithReceipt(c.Context(), out, nil)
		if err != nil {
			return err
		}
		outcome, err := receipt.Wait(c.Context())
		if _, accepted := outcome.(*goamqp.StateAccepted); err == nil && !accepted {
			return fmt.Errorf("the outcome is %v", outcome)
		}
		return err
	}, err
}

func amqp10Reader(c *cell, user login, from source) (receiveFunc, error) {
	ctx := c.Context()
	session, err := dialAMQP10(c, user)
	if err != nil {
		return nil, err
	}

	options := &goamqp.ReceiverOptions{}
	const offsetFilter = "rabbitmq:stream-offset-spec"
	if from.resumes {
		options.Filters = append(options.Filters, goamqp.NewLinkFilter(offsetFilter, 0, uint64(from.offset)))
	} else if !from.isQueue {
		options.Filters = append(options.Filters, goamqp.NewLinkFilter(offsetFilter, 0, "first"))
	}
	if from.resumes && from.partition != allPartitions {
		options.Filters = append(options.Filters, goamqp.NewLinkFilter("balsa:stream-partition", 0, from.partition))
	}
	if from.failure == limitsSize {
		options.MaxMessageSize = readerLimitBytes
	}
	link, err := session.NewReceiver(ctx, queueAddress(from.name), options)

	return func() (delivery, error) {
		m, err := link.Receive(ctx, nil)
		if err != nil {
			return delivery{}, err
		}
		key, _ := m.Annotations["x-kafka-key"].(string)
		routingKey, _ := m.Annotations["x-routing-key"].(string)
		return delivery{
			key: cmp.Or(key, routingKey), body: string(m.GetData()),
			accept: func() error { return link.AcceptMessage(ctx, m) },
			fail: func() error {
				if from.failure == releases {
					return link.ReleaseMessage(ctx, m)
				}
				return link.ModifyMessage(ctx, m, &goamqp.ModifyMessageOptions{DeliveryFailed: true})
			},
		}, nil
	}, err
}

// amqp10Manager uses a pair of management links, as RabbitMQ's clients do.
func amqp10Manager(c *cell, user login) (manager, error) {
	ctx := c.Context()
	session, err := dialAMQP10(c, user)
	if err != nil {
		return manager{}, err
	}
	requests, err := session.NewSender(ctx, "/management",
		&goamqp.SenderOptions{Name: "pair", SettlementMode: goamqp.SenderSettleModeSettled.Ptr()})
	if err != nil {
		return manager{}, err
	}
	replies, err := session.NewReceiver(ctx, "/management", &goamqp.ReceiverOptions{Name: "pair", Credit: 100})

	call := func(method, name string, body any) error {
		properties := &goamqp.MessageProperties{MessageID: name, To: new(queueAddress(name)), Subject: &method}
		if err := requests.Send(ctx, &goamqp.Message{Properties: properties, Value: body}, nil); err != nil {
			return err
		}
		reply, err := replies.Receive(ctx, nil)
		if err == nil && !strings.HasPrefix(*reply.Properties.Subject, "2") {
			return fmt.Errorf("status %s: %v", *reply.Properties.Subject, reply.Value)
		}
		return err
	}
	return manager{
		declare: func(name string, partitions int32) error {
			return call(http.MethodPut, name, object{"arguments": object{"x-partitions": partitions}})
		},
		delete: func(name string, _ condition) error { return call(http.MethodDelete, name, goamqp.Null{}) },
	}, err
}
