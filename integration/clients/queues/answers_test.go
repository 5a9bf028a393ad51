package queues

import (
	"errors"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// answer is what the server says to a client that does something: an AMQP reply code, or 0 if it is fine.
type answer struct {
	about, what string
	code        int
	do          func(c *client) error
	differs     string // how RabbitMQ 3.10 differs
}

// TestAnswers does each thing on a connection of its own. Reply codes from 311 to 313 and from 403 to 406 must close the channel only, all
// others the connection.
func TestAnswers(t *testing.T) {
	for _, list := range [][]answer{settling, consuming, declaring, deleting, publishing, streamAnswers} {
		for _, a := range list {
			t.Run(a.about+"/"+a.what, func(t *testing.T) {
				t.Parallel()
				if a.differs != "" {
					differs(t, a.differs)
				}
				c := connect(t)
				err := a.do(c)
				if err == nil {
					err = c.sync()
				}
				a.check(t, c, err)
			})
		}
	}
}

func (a answer) check(t *testing.T, c *client, err error) {
	if a.code == 0 {
		testkit.Must(t, err)
		return
	}
	refused, ok := errors.AsType[*amqp.Error](err)
	if !ok || refused.Code != a.code {
		t.Fatalf("the answer is %v, want %d", err, a.code)
	}
	if closesChannel(a.code) {
		testkit.Must(t, c.sibling().sync())
		return
	}
	if why := next(t, "the end of the connection", c.ended); why.Code != a.code {
		t.Fatalf("the connection ended with %v, want %d", why, a.code)
	}
}

func closesChannel(code int) bool { return code >= 311 && code <= 313 || code >= 403 && code <= 406 }

// held returns a client that holds one message, which has delivery tag 1.
func held(c *client) string {
	q := c.queue(nil)
	c.publish("", q, bodies("m")...)
	c.take(q, "m")
	return q
}

var settling = []answer{
	{about: "ack", what: "a tag that never was", code: 406, do: func(c *client) error { return c.Ack(1, false) }},
	{about: "ack", what: "a tag twice", code: 406, do: func(c *client) error {
		held(c)
		return errors.Join(c.Ack(1, false), c.Ack(1, false))
	}},
	{about: "ack", what: "multiple beyond the last tag", code: 406, do: func(c *client) error {
		held(c)
		return c.Ack(2, true)
	}},
	{about: "ack", what: "a tag of another channel", code: 406, do: func(c *client) error {
		held(c.sibling())
		return c.Ack(1, false)
	}},
	{about: "nack", what: "a tag that never was", code: 406, do: func(c *client) error { return c.Nack(1, false, true) }},
	{about: "reject", what: "a tag that never was", code: 406, do: func(c *client) error { return c.Reject(1, true) }},
	{about: "recover", what: "without requeue", code: 540, do: func(c *client) error { return c.Recover(false) }},
	{about: "flow", what: "the client stops deliveries", code: 540, do: func(c *client) error { return c.Flow(false) }},
	{about: "tx", what: "after confirm", code: 406, do: func(c *client) error { return errors.Join(c.Confirm(false), c.Tx()) }},
	{about: "confirm", what: "after tx", code: 406, do: func(c *client) error { return errors.Join(c.Tx(), c.Confirm(false)) }},
	{about: "tx", what: "commit without tx.select", code: 406, do: func(c *client) error { return c.TxCommit() }},
}

func consumeAs(c *client, queue, tag string, exclusive bool) error {
	_, err := c.Consume(queue, tag, false, exclusive, false, false, nil)
	return err
}

var consuming = []answer{
	{about: "consume", what: "the same tag again", code: 530, do: func(c *client) error {
		q := c.queue(nil)
		return errors.Join(consumeAs(c, q, "tag", false), consumeAs(c, q, "tag", false))
	}},
	{about: "consume", what: "exclusive beside others", code: 403, do: func(c *client) error {
		q := c.queue(nil)
		return errors.Join(consumeAs(connect(c.t), q, "", false), consumeAs(c, q, "", true))
	}},
	{about: "consume", what: "beside an exclusive one", code: 403, do: func(c *client) error {
		q := c.queue(nil)
		return errors.Join(consumeAs(connect(c.t), q, "", true), consumeAs(c, q, "", false))
	}},
	{about: "consume", what: "a missing queue", code: 404, do: func(c *client) error { return consumeAs(c, unique(c.t), "", false) }},
	{about: "consume", what: "the queue of nothing", code: 404, do: func(c *client) error { return consumeAs(c, "", "", false) }},
	{about: "get", what: "a missing queue", code: 404, do: func(c *client) error {
		_, _, err := c.Get(unique(c.t), false)
		return err
	}},
	{about: "cancel", what: "an unknown tag", do: func(c *client) error { return c.Cancel("nobody", false) }},
}

// declare declares a queue that exists, with other properties.
func declare(c *client, name string, durable, autoDelete bool, args amqp.Table) error {
	_, err := c.QueueDeclare(name, durable, autoDelete, false, false, args)
	return err
}

var declaring = []answer{
	{about: "queue.declare", what: "the same again", do: func(c *client) error {
		return declare(c, c.queue(amqp.Table{"x-max-length": int32(7)}), true, false, amqp.Table{"x-max-length": int64(7)})
	}},
	{about: "queue.declare", what: "other arguments without x-", do: func(c *client) error {
		return declare(c, c.queue(nil), true, false, amqp.Table{"note": "mine"})
	}},
	{about: "queue.declare", what: "another x- argument", code: 406, do: func(c *client) error {
		return declare(c, c.queue(nil), true, false, amqp.Table{"x-max-length": int32(7)})
	}},
	{about: "queue.declare", what: "an x- argument less", code: 406, do: func(c *client) error {
		return declare(c, c.queue(amqp.Table{"x-max-length": int32(7)}), true, false, nil)
	}},
	{about: "queue.declare", what: "another durable", code: 406, do: func(c *client) error { return declare(c, c.queue(nil), false, false, nil) }},
	{about: "queue.declare", what: "another auto-delete", code: 406, do: func(c *client) error { return declare(c, c.queue(nil), true, true, nil) }},
	{about: "queue.declare", what: "passive ignores the rest", do: func(c *client) error {
		_, err := c.QueueDeclarePassive(c.queue(nil), false, true, false, false, amqp.Table{"x-max-length": int32(7)})
		return err
	}},
	{about: "queue.declare", what: "passive, missing", code: 404, do: func(c *client) error {
		_, err := c.QueueDeclarePassive(unique(c.t), true, false, false, false, nil)
		return err
	}},
	{about: "queue.declare", what: "another connection's exclusive queue", code: 405, do: func(c *client) error {
		return declare(c, exclusive(c), false, false, nil)
	}},
	{about: "queue.declare", what: "another connection's exclusive queue, passive", code: 405, do: func(c *client) error {
		_, err := c.QueueDeclarePassive(exclusive(c), false, false, false, false, nil)
		return err
	}},
	{about: "get", what: "another connection's exclusive queue", code: 405, do: func(c *client) error {
		_, _, err := c.Get(exclusive(c), false)
		return err
	}},
	{about: "queue.declare", what: "a name that begins with amq.", code: 403, do: func(c *client) error { return declare(c, "amq."+unique(c.t), true, false, nil) }},
	{about: "exchange.declare", what: "a name that begins with amq.", code: 403, do: func(c *client) error {
		return c.ExchangeDeclare("amq."+unique(c.t), "direct", true, false, false, false, nil)
	}},
	{about: "exchange.declare", what: "a standard exchange as it is", do: func(c *client) error {
		return c.ExchangeDeclare("amq.topic", "topic", true, false, false, false, nil)
	}},
	{about: "exchange.declare", what: "another type", code: 406, do: func(c *client) error {
		return c.ExchangeDeclare(c.exchange("fanout", nil), "direct", true, false, false, false, nil)
	}},
	{about: "exchange.declare", what: "passive, missing", code: 404, do: func(c *client) error {
		return c.ExchangeDeclarePassive(unique(c.t), "direct", true, false, false, false, nil)
	}},
	{about: "exchange.declare", what: "the default exchange", code: 403, do: func(c *client) error {
		return c.ExchangeDeclare("", "direct", true, false, false, false, nil)
	}},
}

// exclusive returns the exclusive queue of another connection.
func exclusive(c *client) string {
	q, err := connect(c.t).QueueDeclare(unique(c.t), false, false, true, false, nil)
	testkit.Must(c.t, err)
	return q.Name
}

func remove(c *client, queue string, ifUnused, ifEmpty bool) error {
	_, err := c.QueueDelete(queue, ifUnused, ifEmpty, false)
	return err
}

var deleting = []answer{
	{about: "queue.delete", what: "missing", do: func(c *client) error { return remove(c, unique(c.t), false, false) }},
	{about: "queue.delete", what: "if-unused, with a consumer", code: 406, do: func(c *client) error {
		q := c.queue(nil)
		return errors.Join(consumeAs(c.sibling(), q, "", false), remove(c, q, true, false))
	}},
	{about: "queue.delete", what: "if-empty, with a message", code: 406, do: func(c *client) error {
		q := c.queue(nil)
		c.publish("", q, bodies("m")...)
		return remove(c, q, false, true)
	}},
	{about: "queue.delete", what: "if-unused and if-empty", do: func(c *client) error { return remove(c, c.queue(nil), true, true) }},
	{about: "queue.purge", what: "missing", code: 404, do: func(c *client) error {
		_, err := c.QueuePurge(unique(c.t), false)
		return err
	}},
	{about: "exchange.delete", what: "missing", do: func(c *client) error { return c.ExchangeDelete(unique(c.t), false, false) }},
	{about: "exchange.delete", what: "if-unused, with a binding", code: 406, do: func(c *client) error {
		x := c.exchange("direct", nil)
		c.bind(c.queue(nil), "k", x, nil)
		return c.ExchangeDelete(x, true, false)
	}},
	{about: "exchange.delete", what: "the default exchange", code: 403, do: func(c *client) error { return c.ExchangeDelete("", false, false) }},
	{about: "exchange.delete", what: "a standard exchange", code: 403, do: func(c *client) error { return c.ExchangeDelete("amq.direct", false, false) }},
	{about: "unbind", what: "a missing binding", do: func(c *client) error { return c.QueueUnbind(c.queue(nil), "k", "amq.direct", nil) }},
	{about: "unbind", what: "a missing queue", do: func(c *client) error { return c.QueueUnbind(unique(c.t), "k", "amq.direct", nil) }},
	{about: "unbind", what: "a missing exchange", do: func(c *client) error { return c.QueueUnbind(c.queue(nil), "k", unique(c.t), nil) }},
	{about: "unbind", what: "the default exchange", code: 403, do: func(c *client) error {
		q := c.queue(nil)
		return c.QueueUnbind(q, q, "", nil)
	}},
	{about: "bind", what: "the default exchange", code: 403, do: func(c *client) error { return c.QueueBind(c.queue(nil), "k", "", false, nil) }},
	{about: "bind", what: "a missing exchange", code: 404, do: func(c *client) error { return c.QueueBind(c.queue(nil), "k", unique(c.t), false, nil) }},
	{about: "bind", what: "a missing queue", code: 404, do: func(c *client) error { return c.QueueBind(unique(c.t), "k", "amq.direct", false, nil) }},
}

func publish(c *client, exchange string, immediate bool, m amqp.Publishing) error {
	return c.Publish(exchange, "k", false, immediate, m)
}

var publishing = []answer{
	{about: "publish", what: "a missing exchange", code: 404, do: func(c *client) error { return publish(c, unique(c.t), false, amqp.Publishing{}) }},
	{about: "publish", what: "an internal exchange", code: 403, do: func(c *client) error {
		x := unique(c.t)
		testkit.Must(c.t, c.ExchangeDeclare(x, "fanout", true, false, true, false, nil))
		c.atEnd(func(ch *amqp.Channel) error { return ch.ExchangeDelete(x, false, false) })
		return publish(c, x, false, amqp.Publishing{})
	}},
	{about: "publish", what: "immediate", code: 540, do: func(c *client) error { return publish(c, "", true, amqp.Publishing{}) }},
	{about: "publish", what: "an expiration of digits", do: func(c *client) error { return publish(c, "", false, amqp.Publishing{Expiration: "1000"}) }},
	{about: "publish", what: "an expiration with a unit", code: 406, do: func(c *client) error { return publish(c, "", false, amqp.Publishing{Expiration: "1s"}) }},
	{about: "publish", what: "a negative expiration", code: 406, do: func(c *client) error { return publish(c, "", false, amqp.Publishing{Expiration: "-1"}) }},
	{about: "publish", what: "the login as user-id", do: func(c *client) error { return publish(c, "", false, amqp.Publishing{UserId: "guest"}) }},
	{about: "publish", what: "another user-id", code: 406, do: func(c *client) error { return publish(c, "", false, amqp.Publishing{UserId: "root"}) }},
}
