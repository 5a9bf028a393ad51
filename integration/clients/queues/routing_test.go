package queues

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestTopicExchange: words are what stands between dots, "*" is one word and "#" any number of them. "" has no words.
func TestTopicExchange(t *testing.T) {
	t.Parallel()
	keys := []string{"", "a", "a.b", "a.b.c", "a.", ".", "A", "#"}
	for pattern, want := range map[string]string{
		"":        `""`,
		"#":       `"" a a.b a.b.c a. . A #`,
		"*":       `a A #`,
		"a":       `a`,
		"a.*":     `a.b a.`,
		"a.#":     `a a.b a.b.c a.`,
		"#.c":     `a.b.c`,
		"#.a.#":   `a a.b a.b.c a.`,
		"*.*":     `a.b a. .`,
		"*.#":     `a a.b a.b.c a. . A #`,
		"a.*.c":   `a.b.c`,
		"a.#.b.#": `a.b a.b.c`,
		"#.#":     `"" a a.b a.b.c a. . A #`,
	} {
		t.Run(strings.ReplaceAll(pattern, "#", "hash"), func(t *testing.T) {
			t.Parallel()
			c := connect(t)
			x, q := c.exchange("topic", nil), c.queue(nil)
			c.bind(q, pattern, x, nil)
			for _, key := range keys {
				body := key
				if key == "" {
					body = `""`
				}
				c.publish(x, key, bodies(body)...)
			}
			if got := c.drain(q); got != want {
				t.Errorf("%q takes %s, want %s", pattern, got, want)
			}
		})
	}
}

// TestHeadersExchange holds the arguments of a binding against the headers of a message.
func TestHeadersExchange(t *testing.T) {
	t.Parallel()
	type table = amqp.Table
	for i, m := range []struct {
		binding, headers table
		want             bool
	}{
		{binding: table{"a": "1", "b": "2"}, headers: table{"a": "1", "b": "2", "c": "3"}, want: true}, // all is the default
		{binding: table{"a": "1", "b": "2"}, headers: table{"a": "1"}},
		{binding: table{"x-match": "all", "a": "1", "b": "2"}, headers: table{"a": "1", "b": "2"}, want: true},
		{binding: table{"x-match": "any", "a": "1", "b": "2"}, headers: table{"b": "2"}, want: true},
		{binding: table{"x-match": "any", "a": "1", "b": "2"}, headers: table{"b": "1"}},
		{binding: table{"x-match": "all"}, headers: table{}, want: true},
		{binding: table{"x-match": "any"}, headers: table{"a": "1"}},
		// Without -with-x, arguments that begin with x- are skipped.
		{binding: table{"x-match": "all", "a": "1", "x-b": "2"}, headers: table{"a": "1"}, want: true},
		{binding: table{"x-match": "any", "a": "1", "x-b": "2"}, headers: table{"x-b": "2"}},
		{binding: table{"x-match": "all-with-x", "a": "1", "x-b": "2"}, headers: table{"a": "1"}},
		{binding: table{"x-match": "all-with-x", "a": "1", "x-b": "2"}, headers: table{"a": "1", "x-b": "2"}, want: true},
		{binding: table{"x-match": "any-with-x", "a": "1", "x-b": "2"}, headers: table{"x-b": "2"}, want: true},
		// A void value asks for presence only.
		{binding: table{"a": nil}, headers: table{"a": "whatever"}, want: true},
		{binding: table{"a": nil}, headers: table{"b": "whatever"}},
		// Numbers of any width are equal, texts and numbers are not.
		{binding: table{"a": int32(5)}, headers: table{"a": int64(5)}, want: true},
		{binding: table{"a": int64(5)}, headers: table{"a": int8(5)}, want: true},
		{binding: table{"a": int32(5)}, headers: table{"a": "5"}},
		{binding: table{"a": true}, headers: table{"a": true}, want: true},
		{binding: table{"a": true}, headers: table{"a": false}},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			c := connect(t)
			x, q := c.exchange("headers", nil), c.queue(nil)
			c.bind(q, "", x, m.binding)
			c.publish(x, "", amqp.Publishing{Headers: m.headers, Body: []byte("m")})
			if got := c.drain(q) == "m"; got != m.want {
				t.Errorf("binding %v takes headers %v: %v", m.binding, m.headers, got)
			}
		})
	}
}

// TestStandardExchanges: direct and fanout, bindings between exchanges, and the standard names.
func TestStandardExchanges(t *testing.T) {
	t.Parallel()
	c := connect(t)
	direct, fanout := c.exchange("direct", nil), c.exchange("fanout", nil)
	one, all := c.queue(nil), c.queue(nil)
	c.bind(one, "k", direct, nil)
	c.bind(all, "whatever", fanout, nil)
	testkit.Must(t, c.ExchangeBind(fanout, "f", direct, false, nil))
	for _, key := range []string{"k", "K", "f", "k.f", ""} {
		c.publish(direct, key, bodies("direct-"+key)...)
		c.publish(fanout, key, bodies("fanout-"+key)...)
	}
	if got := c.drain(one); got != "direct-k" {
		t.Errorf("the bound queue has %s", got)
	}
	if got := c.drain(all); got != "fanout-k fanout-K direct-f fanout-f fanout-k.f fanout-" {
		t.Errorf("the queue behind two exchanges has %s", got)
	}
	testkit.Must(t, c.ExchangeUnbind(fanout, "f", direct, false, nil))
	c.publish(direct, "f", bodies("late")...)
	if got := c.drain(all); got != "" {
		t.Errorf("after unbind it has %s", got)
	}
	for name, kind := range map[string]string{"amq.direct": "direct", "amq.fanout": "fanout", "amq.topic": "topic", "amq.headers": "headers", "amq.match": "headers"} {
		testkit.Must(t, c.ExchangeDeclarePassive(name, kind, true, false, false, false, nil))
	}
}

// TestOneCopy: a queue gets one copy, however many bindings and keys match.
func TestOneCopy(t *testing.T) {
	t.Parallel()
	c := connect(t)
	x, q, other := c.exchange("topic", nil), c.queue(nil), c.queue(nil)
	for _, key := range []string{"a.b", "a.*", "#"} {
		c.bind(q, key, x, nil)
	}
	c.bind(other, "other", x, nil)
	c.publish(x, "a.b", amqp.Publishing{Body: []byte("m"), Headers: amqp.Table{"CC": []any{"a.c", "other"}, "BCC": []any{"a.d"}}})
	d := c.take(q, "m")
	c.empty(q)
	if d.Headers["CC"] == nil || d.Headers["BCC"] != nil {
		t.Errorf("CC must reach the consumer, BCC must not: %v", d.Headers)
	}
	if d.RoutingKey != "a.b" || d.Exchange != x {
		t.Errorf("came by %q and %q", d.Exchange, d.RoutingKey)
	}
	c.take(other, "m")
}

// TestReturn: a mandatory message without a route comes back, and is then confirmed. Without mandatory it is only confirmed. An
// alternate exchange takes what has no route, so that nothing comes back.
func TestReturn(t *testing.T) {
	t.Parallel()
	c := connect(t)
	spare, q := c.exchange("fanout", nil), c.queue(nil)
	c.bind(q, "", spare, nil)
	plain, guarded := c.exchange("direct", nil), c.exchange("direct", amqp.Table{"alternate-exchange": spare})
	testkit.Must(t, c.Confirm(false))
	events := make(chan string, 10)
	returned, confirmed := c.NotifyReturn(make(chan amqp.Return)), c.NotifyPublish(make(chan amqp.Confirmation))
	go func() { // both channels have no buffer, so this sees the server's order
		for {
			select {
			case r, ok := <-returned:
				if !ok {
					return
				}
				events <- fmt.Sprintf("return %d %s %s", r.ReplyCode, r.RoutingKey, r.Body)
			case n, ok := <-confirmed:
				if !ok {
					return
				}
				events <- fmt.Sprintf("ack %d %v", n.DeliveryTag, n.Ack)
			}
		}
	}()
	for _, m := range []struct {
		exchange  string
		mandatory bool
		want      []string
	}{
		{plain, false, []string{"ack 1 true"}},
		{plain, true, []string{"return 312 k m", "ack 2 true"}},
		{guarded, true, []string{"ack 3 true"}},
	} {
		testkit.Must(t, c.Publish(m.exchange, "k", m.mandatory, false, amqp.Publishing{Body: []byte("m")}))
		for _, want := range m.want {
			if got := next(t, want, events); got != want {
				t.Errorf("%s, want %s", got, want)
			}
		}
	}
	c.sibling().take(q, "m")
}

// TestConfirms: they count from 1 at confirm.select, and every message is answered once.
func TestConfirms(t *testing.T) {
	t.Parallel()
	c := connect(t)
	q := c.queue(nil)
	for range 3 {
		testkit.Must(t, c.Publish("", q, false, false, amqp.Publishing{}))
	}
	testkit.Must(t, c.Confirm(false))
	const many = 500
	answers := c.NotifyPublish(make(chan amqp.Confirmation, 2*many))
	for range many {
		testkit.Must(t, c.Publish("", q, false, false, amqp.Publishing{}))
	}
	for tag := range uint64(many) { // the client sorts them and opens "multiple"
		if a := next(t, "a confirm", answers); a.DeliveryTag != tag+1 || !a.Ack {
			t.Fatalf("%+v, want %d", a, tag+1)
		}
	}
	testkit.Must(t, c.sync())
	if len(answers) > 0 {
		t.Errorf("one more answer: %+v", <-answers)
	}
	if got, err := c.QueueInspect(q); err != nil || got.Messages != many+3 {
		t.Errorf("%+v, %v", got, err)
	}
}

// TestTransaction: messages and acks count with the commit, and are void after a rollback.
func TestTransaction(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	q := c.queue(nil)
	other.publish("", q, bodies("old")...)
	testkit.Must(t, c.Tx())
	for _, commit := range []bool{false, true} {
		d := c.take(q, "old")
		testkit.Must(t, c.Publish("", q, false, false, bodies("new")[0]))
		testkit.Must(t, d.Ack(false))
		other.empty(q)
		if !commit {
			testkit.Must(t, c.TxRollback())
			testkit.Must(t, d.Nack(false, true)) // it is held again
			testkit.Must(t, c.TxCommit())
			continue
		}
		testkit.Must(t, c.TxCommit())
	}
	testkit.Must(t, c.conn.Close())
	if got := other.drain(q); got != "new" {
		t.Errorf("the queue has %q", got)
	}
}
