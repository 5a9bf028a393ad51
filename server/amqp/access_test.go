package amqp

import (
	"net"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

// needs are the rights of a method, each with what is refused without it.
type needs map[string]string

// methodRights has every method that a client may send on a channel.
var methodRights = map[string][]struct {
	method any
	needs  needs
}{
	"queue.declare": {
		{&wire.QueueDeclare{Queue: "secret"}, needs{"create queue secret": "queue 'secret'"}},
		{&wire.QueueDeclare{Queue: "secret", Passive: true}, needs{"describe queue secret": "queue 'secret'"}},
		{&wire.QueueDeclare{Exclusive: true}, needs{"create queue amq.gen-*": "queue 'amq.gen-'"}},
		{
			&wire.QueueDeclare{Queue: "secret", Arguments: wire.Table{"x-dead-letter-exchange": "letters"}},
			needs{
				"create queue secret":    "queue 'secret'",
				"read queue secret":      "queue 'secret'",
				"write exchange letters": "exchange 'letters'",
			},
		},
		{ // a byte array counts as a text
			&wire.QueueDeclare{Queue: "secret", Arguments: wire.Table{"x-dead-letter-exchange": []byte("letters")}},
			needs{
				"create queue secret":    "queue 'secret'",
				"read queue secret":      "queue 'secret'",
				"write exchange letters": "exchange 'letters'",
			},
		},
		{
			&wire.QueueDeclare{Queue: "secret", Arguments: wire.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}},
			needs{
				"create queue secret": "queue 'secret'",
				"read queue secret":   "queue 'secret'",
				"write queue dead":    "queue 'dead'",
			},
		},
		{
			&wire.QueueDeclare{Queue: "secret", Arguments: wire.Table{"x-dead-letter-exchange": ""}},
			needs{
				"create queue secret":        "queue 'secret'",
				"read queue secret":          "queue 'secret'",
				"write exchange amq.default": "exchange 'amq.default'",
			},
		},
	},
	"queue.delete": {{&wire.QueueDelete{Queue: "secret"}, needs{"delete queue secret": "queue 'secret'"}}},
	"queue.purge":  {{&wire.QueuePurge{Queue: "secret"}, needs{"read queue secret": "queue 'secret'"}}},
	"queue.bind": {
		{&wire.QueueBind{Queue: "secret", Exchange: "from"}, needs{
			"write queue secret": "queue 'secret'",
			"read exchange from": "exchange 'from'",
		}},
	},
	"queue.unbind": {
		{&wire.QueueUnbind{Queue: "secret", Exchange: "from"}, needs{
			"write queue secret": "queue 'secret'",
			"read exchange from": "exchange 'from'",
		}},
	},
	"exchange.declare": {
		{&wire.ExchangeDeclare{Exchange: "secret", Type: "fanout"}, needs{
			"create exchange secret": "exchange 'secret'",
		}},
		{&wire.ExchangeDeclare{Exchange: "secret", Passive: true}, needs{
			"describe exchange secret": "exchange 'secret'",
		}},
		{
			&wire.ExchangeDeclare{Exchange: "secret", Type: "fanout", Arguments: wire.Table{"alternate-exchange": "other"}},
			needs{
				"create exchange secret": "exchange 'secret'",
				"read exchange secret":   "exchange 'secret'",
				"write exchange other":   "exchange 'other'",
			},
		},
	},
	"exchange.delete": {{&wire.ExchangeDelete{Exchange: "secret"}, needs{
		"delete exchange secret": "exchange 'secret'",
	}}},
	"exchange.bind": {
		{&wire.ExchangeBind{Destination: "secret", Source: "from"}, needs{
			"write exchange secret": "exchange 'secret'",
			"read exchange from":    "exchange 'from'",
		}},
	},
	"exchange.unbind": {
		{&wire.ExchangeUnbind{Destination: "secret", Source: "from"}, needs{
			"write exchange secret": "exchange 'secret'",
			"read exchange from":    "exchange 'from'",
		}},
	},
	"basic.consume": {{&wire.BasicConsume{Queue: "secret"}, needs{"read queue secret": "queue 'secret'"}}},
	"basic.get":     {{&wire.BasicGet{Queue: "secret"}, needs{"read queue secret": "queue 'secret'"}}},
	"basic.publish": {
		{&wire.BasicPublish{RoutingKey: "secret"}, needs{"write queue secret": "queue 'secret'"}},
		{&wire.BasicPublish{RoutingKey: "secret", Exchange: "x"}, needs{"write exchange x": "exchange 'x'"}},
	},
	// These name nothing that exists.
	"basic.qos": nil, "basic.cancel": nil, "basic.ack": nil, "basic.nack": nil, "basic.reject": nil, "basic.recover": nil, "basic.recover-async": nil,
	"confirm.select": nil, "tx.select": nil, "tx.commit": nil, "tx.rollback": nil, "channel.open": nil, "channel.close": nil, "channel.flow": nil,
}

// refusalText sends a method, and returns the text with which it is refused, or nothing.
func refusalText(t *testing.T, address string, method any) string {
	t.Helper()
	nc, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = nc.Close() }()
	r := connect(t, nc, 0)
	r.method(1, method)
	if _, publishes := method.(*wire.BasicPublish); publishes {
		r.send(wire.AppendContent(nil, 1, []byte{0, 0}, []byte("x"), wire.FrameMin))
	}
	r.method(1, &wire.BasicQos{})
	for {
		f, err := r.next()
		if err != nil {
			t.Fatal(err)
		}
		if f.Kind != wire.FrameMethod {
			continue
		}
		m, err := wire.ReadMethod(f.Payload)
		if err != nil {
			t.Fatal(err)
		}
		switch m := m.(type) {
		case *wire.BasicQosOk:
			return ""
		case *wire.ChannelClose:
			if m.ReplyCode == wire.AccessRefused {
				return m.ReplyText
			}
			return ""
		}
	}
}

// A user without rights is refused every method that names something, in RabbitMQ's words. A user with exactly the rights of a method is not, and one
// who lacks any of them is.
func TestStranger(t *testing.T) {
	for class := range 100 {
		for number := range 130 {
			name := wire.MethodID(class<<16 | number).String()
			fromBroker := strings.HasSuffix(name, "-ok") || slices.Contains([]string{"basic.return", "basic.deliver", "basic.get-empty"}, name)
			if _, known := methodRights[name]; !known && !fromBroker && !strings.HasPrefix(name, "method ") && !strings.HasPrefix(name, "connection.") {
				t.Errorf("the rights for %s are not known", name)
			}
		}
	}
	var rights authtest.Rights
	_, _, address := startWith(t, rights.Guard(t))
	declare(t, open(t, dial(t, address)), "secret")
	for name, list := range methodRights {
		for _, c := range list {
			// Without any permission, the user could not even connect.
			const unrelated = "describe topic unrelated"
			all := []string{unrelated}
			for right := range c.needs {
				all = append(all, right)
			}
			rights.Only(t, all...)
			if got := refusalText(t, address, c.method); got != "" {
				t.Errorf("%s %+v with all its rights: %s", name, c.method, got)
			}
			rights.Only(t, unrelated)
			if got := refusalText(t, address, c.method); !strings.HasPrefix(got, "ACCESS_REFUSED - access to ") {
				t.Errorf("%s %+v without rights: %q", name, c.method, got)
			}
			for right, what := range c.needs {
				rights.Only(t, slices.DeleteFunc(slices.Clone(all), func(r string) bool { return r == right })...)
				if got, want := refusalText(t, address, c.method), "ACCESS_REFUSED - access to "+what+" in vhost '/' refused for user 'ANONYMOUS'"; got != want {
					t.Errorf("%s %+v without %s: %q, want %q", name, c.method, right, got, want)
				}
			}
			rights.Everything()
			declare(t, open(t, dial(t, address)), "secret")
		}
	}
}

// A consumer whose right is taken away is cancelled and gets nothing more. A publisher is refused at the next message.
func TestRightsAreTakenAway(t *testing.T) {
	var rights authtest.Rights
	_, m, address := startWith(t, rights.Guard(t))
	conn := dial(t, address)
	ch, out := open(t, conn), open(t, conn)
	declare(t, ch, "q")
	rights.Only(t, "read topic q", "write topic q")
	cancelled := ch.NotifyCancel(make(chan string, 1))
	deliveries, err := ch.Consume("q", "tag", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	publish(t, out, "q", "first")
	first := receive(t, deliveries)
	rights.Only(t, "write topic q")
	if tag := receive(t, cancelled); tag != "tag" {
		t.Errorf("%s was cancelled", tag)
	}
	publish(t, out, "q", "second")
	until(t, func() bool { return len(m.queues["q"].ready) == 1 }, m)
	if d, more := <-deliveries; more {
		t.Errorf("a message came: %s", d.Body)
	}
	if err := first.Ack(false); err != nil {
		t.Error(err)
	}
	closed := out.NotifyClose(make(chan *client.Error, 1))
	rights.Only(t)
	publish(t, out, "q", "third")
	if err := receive(t, closed); err == nil || err.Code != int(wire.AccessRefused) {
		t.Errorf("the publisher's channel was closed with %v", err)
	}
}

// The headers CC and BCC bring a message to more queues, so the default exchange needs the right on each.
func TestMoreRoutingKeysNeedRights(t *testing.T) {
	var rights authtest.Rights
	_, _, address := startWith(t, rights.Guard(t))
	conn := dial(t, address)
	for _, c := range []struct {
		rights  []string
		headers client.Table
		allowed bool
	}{
		{[]string{"write topic mine"}, client.Table{"CC": []any{"secret"}}, false},
		{[]string{"write topic mine"}, client.Table{"BCC": []any{"mine", "secret"}}, false},
		{[]string{"write topic mine", "write topic secret"}, client.Table{"CC": []any{"secret"}}, true},
		{[]string{"write exchange amq.default"}, client.Table{"BCC": []any{"secret"}}, true},
	} {
		rights.Only(t, c.rights...)
		ch := open(t, conn)
		closed := ch.NotifyClose(make(chan *client.Error, 1))
		if err := ch.PublishWithContext(t.Context(), "", "mine", false, false, client.Publishing{Headers: c.headers}); err != nil {
			t.Fatal(err)
		}
		if c.allowed {
			if err := ch.Qos(1, 0, false); err != nil {
				t.Errorf("%v with %v: %v", c.headers, c.rights, err)
			}
		} else if err := receive(t, closed); err == nil || !strings.Contains(err.Reason, "access to queue 'secret'") {
			t.Errorf("%v with %v: %v", c.headers, c.rights, err)
		}
	}
}

// Settings take rights away, too: the ACLs are the same before and after.
func TestSettingsTakeRightsAway(t *testing.T) {
	var rights authtest.Rights
	_, _, address := startWith(t, rights.Guard(t))
	ch := open(t, dial(t, address))
	declare(t, ch, "q")
	cancelled := ch.NotifyCancel(make(chan string, 1))
	if _, err := ch.Consume("q", "tag", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	rights.Only(t) // there is an authorizer, and still no ACL
	if tag := receive(t, cancelled); tag != "tag" {
		t.Errorf("%s was cancelled", tag)
	}
}
