//go:build linux

package simulation

import (
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
)

// amqpSession is an AMQP connection of a tenant.
type amqpSession struct {
	*amqpclient.Client
	u         *tenant
	delivered chan uint64 // delivery tags
}

func (u *tenant) dialAMQP(vhost string) amqpSession {
	conn, err := u.host.Dial(u.t.Context(), u.broker.kafkaAddress())
	u.must(err)
	s := amqpSession{u: u, delivered: make(chan uint64, 8)}
	s.Client, err = amqpclient.New(u.t.Context(), conn, amqpclient.Options{
		VHost: vhost, Delivered: func(d *amqpclient.Delivery) { s.delivered <- d.Tag },
	})
	u.must(err)
	s.do(&wire.BasicQos{PrefetchCount: 1})
	return s
}

// logIn authenticates on a new connection, and drops it.
func (u *tenant) logIn(user, password string) {
	conn, err := u.host.Dial(u.t.Context(), u.broker.saslAddress())
	u.must(err)
	_, err = amqpclient.New(u.t.Context(), conn, amqpclient.Options{User: user, Password: password})
	u.must(errors.Join(err, conn.Close()))
}

func (s amqpSession) do(method any) {
	s.u.t.Helper()
	_, err := amqpclient.Call[any](s.u.t.Context(), s.Client, method)
	s.u.must(err)
}

// pass publishes a message, and receives it from a queue with a new consumer. It returns the delivery tag.
func (s amqpSession) pass(exchange, key, queue, consumer string) (tag uint64) {
	s.u.t.Helper()
	s.do(&wire.BasicConsume{Queue: queue, ConsumerTag: consumer})
	_, err := s.Publish(exchange, key, false, (&wire.Properties{}).Append(nil), []byte("body"))
	s.u.must(err)
	select {
	case tag = <-s.delivered:
	case <-time.After(time.Minute):
		s.u.must(errors.Join(errors.New("no message is delivered"), s.Err()))
	}
	s.do(&wire.BasicCancel{ConsumerTag: consumer})
	return tag
}

func (u *tenant) durableQueue(name string) {
	u.amqp.do(&wire.QueueDeclare{Queue: name, Durable: true, Arguments: wire.Table{"x-message-ttl": int32(86400000)}})
	u.amqp.do(&wire.QueueBind{Queue: name, Exchange: "amq.topic", RoutingKey: name + ".#"})
	u.amqp.Nack(u.amqp.pass("amq.topic", name, name, name), false)
	u.maybeIdle()
	u.amqp.do(&wire.QueueDelete{Queue: name})
}

// busyQueue deletes a queue while it has a consumer, and while messages are being stored and delivered.
func (u *tenant) busyQueue(name string) {
	s := u.dialAMQP("/")
	s.do(&wire.QueueDeclare{Queue: name, Durable: true})
	s.do(&wire.BasicConsume{Queue: name})
	var publishing sync.WaitGroup
	publishing.Go(func() {
		for range 10 {
			_, _ = s.Publish("", name, false, (&wire.Properties{}).Append(nil), []byte("body"))
			time.Sleep(2 * time.Millisecond)
		}
	})
	u.amqp.do(&wire.QueueDelete{Queue: name})
	publishing.Wait()
	_ = s.Close(u.t.Context()) // The client disconnects when its consumer is cancelled.
}

func (u *tenant) stream(name string) {
	u.amqp.do(&wire.QueueDeclare{Queue: name, Durable: true, Arguments: wire.Table{"x-queue-type": "stream"}})
	u.amqp.Ack(u.amqp.pass("", name, name, name), false)
	u.amqp.do(&wire.QueueDelete{Queue: name})
}

// temporaryQueue lets the end of a connection delete a queue with an unacknowledged message and a consumer.
func (u *tenant) temporaryQueue(name string) {
	s := u.dialAMQP("/")
	s.do(&wire.QueueDeclare{Queue: name, Exclusive: true})
	s.pass("", name, name, name)
	s.do(&wire.BasicConsume{Queue: name})
	u.must(s.Close(u.t.Context()))
}

func (u *tenant) exchange(name string) {
	u.amqp.do(&wire.ExchangeDeclare{Exchange: name, Type: "topic", Durable: true})
	u.amqp.do(&wire.QueueBind{Queue: u.ownQueue, Exchange: name, RoutingKey: "#"})
	u.amqp.do(&wire.ExchangeBind{Source: "amq.direct", Destination: name, RoutingKey: name})
	u.amqp.Ack(u.amqp.pass(name, name, u.ownQueue, name), false)
	u.amqp.do(&wire.ExchangeDelete{Exchange: name})
}

func (u *tenant) channel(name string) {
	u.amqp.do(&wire.BasicConsume{Queue: u.ownQueue, ConsumerTag: name})
	u.amqp.do(&wire.BasicConsume{Queue: "amq.rabbitmq.reply-to", NoAck: true})
	u.amqp.do(&wire.ChannelClose{ReplyCode: wire.ReplySuccess})
	u.amqp.do(&wire.ChannelOpen{})
	u.amqp.do(&wire.BasicQos{PrefetchCount: 1})
}

// link uses AMQP 1.0 to delete a queue that has links and an annotated message.
func (u *tenant) link(name string) {
	u.amqp.do(&wire.QueueDeclare{Queue: name, Durable: true})
	conn, err := u.host.Dial(u.t.Context(), u.broker.kafkaAddress())
	u.must(err)
	c, err := amqp10test.Open(conn, amqp10test.Options{Name: name})
	u.must(err)
	defer c.Close()
	link, err := c.Receiver(name)
	u.must(errors.Join(err, c.Publish(name, amqp10test.Data(nil))))
	d, err := link.Receive()
	u.must(err)
	link.Settle(d.ID, amqp10test.Modified(true, "x-opt-name", name))
	_, err = c.Receiver(u.ownQueue)
	u.must(errors.Join(err, c.Manage(http.MethodDelete, "/queues/"+name, nil)))
}

// virtualHost deletes a virtual host that still has a connection, a queue and a binding.
func (u *tenant) virtualHost(name string) {
	u.call(http.MethodPut, "/api/vhosts/"+name, object{})
	s := u.dialAMQP(name)
	s.do(&wire.QueueDeclare{Queue: name, Durable: true})
	s.do(&wire.QueueBind{Queue: name, Exchange: "amq.fanout"})
	s.pass("amq.fanout", "", name, name)
	u.call(http.MethodDelete, "/api/vhosts/"+name, nil)
	_ = s.Close(u.t.Context()) // The broker may have closed it already.
}
