package amqp

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/server/amqpconn"
)

// Confirms come in any order of the queues' answers, each message once, and a refused one as a nack.
func TestConfirmsOutOfOrder(t *testing.T) {
	_, m, address := start(t)
	ch := open(t, dial(t, address))
	declare(t, ch, "q")
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	m.hold = true
	var confirms []*client.DeferredConfirmation
	for i := range 4 {
		if i == 2 {
			m.mu.Lock()
			m.refuse = wire.Errorf(wire.PreconditionFailed, "full")
			m.mu.Unlock()
		}
		c, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false, client.Publishing{})
		if err != nil {
			t.Fatal(err)
		}
		confirms = append(confirms, c)
		until(t, func() bool { return len(m.held) > i }, m)
	}
	m.release(3, 2, 1, 0)
	for i, c := range confirms {
		ack, err := c.WaitContext(t.Context())
		if err != nil || ack != (i < 2) {
			t.Errorf("message %d: ack %v, %v", i, ack, err)
		}
	}
}

// until waits for something that a server's goroutine does. m guards it.
func until(t testing.TB, what func() bool, m *memoryQueues) {
	t.Helper()
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		m.mu.Lock()
		ok := what()
		m.mu.Unlock()
		if ok {
			return
		}
		if time.Now().After(end) {
			t.Fatal("it did not happen")
		}
	}
}

// A mandatory message that no queue takes comes back before its confirm.
func TestReturn(t *testing.T) {
	_, _, address := start(t)
	ch := open(t, dial(t, address))
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	returns := ch.NotifyReturn(make(chan client.Return, 1))
	body := bytes.Repeat([]byte("x"), 300_000)
	c, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", "nowhere", true, false, client.Publishing{MessageId: "m", Body: body})
	if err != nil {
		t.Fatal(err)
	}
	if ack, err := c.WaitContext(t.Context()); !ack || err != nil {
		t.Fatal(ack, err)
	}
	select {
	case r := <-returns:
		if r.ReplyCode != 312 || r.ReplyText != "NO_ROUTE" || r.RoutingKey != "nowhere" || r.MessageId != "m" || !bytes.Equal(r.Body, body) {
			t.Errorf("%d %s %s %s, %d bytes", r.ReplyCode, r.ReplyText, r.RoutingKey, r.MessageId, len(r.Body))
		}
	default:
		t.Error("the message did not come back before its confirm")
	}
}

// What a client says of its deliveries decides what becomes of them.
func TestSettle(t *testing.T) {
	_, _, address := start(t)
	c := dial(t, address)
	ch := open(t, c)
	declare(t, ch, "q")
	publish(t, ch, "q", "0", "1", "2", "3", "4", "5")
	get := func(body string, redelivered bool, failed any) client.Delivery {
		t.Helper()
		d, ok, err := ch.Get("q", false)
		if err != nil || !ok || string(d.Body) != body || d.Redelivered != redelivered || d.Headers["x-delivery-count"] != failed {
			t.Fatalf("got %q, redelivered %v, %v, %v, %v; want %q", d.Body, d.Redelivered, d.Headers, ok, err, body)
		}
		return d
	}
	_ = get("0", false, nil).Ack(false)
	_ = get("1", false, nil).Nack(false, true)
	_ = get("1", true, nil).Reject(true)
	_ = get("1", true, int64(1)).Nack(false, false)
	get("2", false, nil)
	get("3", false, nil)
	_ = get("4", false, nil).Ack(true)
	get("5", false, nil)
	if err := ch.Close(); err != nil {
		t.Fatal(err)
	}
	ch = open(t, c)
	get("5", true, int64(1))
	if err := ch.Recover(true); err != nil { //nolint:staticcheck // old programs use it
		t.Fatal(err)
	}
	get("5", true, int64(1))
	if d, ok, err := ch.Get("q", true); ok || err != nil {
		t.Errorf("the empty queue gave %+v, %v", d, err)
	}
}

// A client that has recover-ok may count on it that others can get the messages.
func TestRecoverWaitsForTheQueues(t *testing.T) {
	_, m, address := start(t)
	ch := open(t, dial(t, address))
	declare(t, ch, "q")
	if err := ch.Publish("", "q", false, false, client.Publishing{}); err != nil {
		t.Fatal(err)
	}
	if _, ok, err := ch.Get("q", false); !ok || err != nil {
		t.Fatal(ok, err)
	}
	before := m.flushes.Load()
	if err := ch.Recover(true); err != nil { //nolint:staticcheck // old programs use it
		t.Fatal(err)
	}
	if m.flushes.Load() == before {
		t.Error("recover-ok came before the queue had the message back")
	}
}

// An error closes the channel or the connection. A closed channel's number can be used again.
func TestErrors(t *testing.T) {
	for name, c := range map[string]struct {
		code  int
		close bool // the connection too
		do    func(*client.Channel) error
	}{
		"unknown queue":    {404, false, func(ch *client.Channel) error { _, _, err := ch.Get("none", false); return err }},
		"unknown exchange": {404, false, func(ch *client.Channel) error { return ch.Publish("none", "", false, false, client.Publishing{}) }},
		"no queue yet":     {404, false, func(ch *client.Channel) error { return ch.QueueBind("", "", "amq.direct", false, nil) }},
		"unknown tag":      {406, false, func(ch *client.Channel) error { return ch.Ack(1, false) }},
		"beyond the last":  {406, false, func(ch *client.Channel) error { return ch.Ack(1, true) }},
		"tag 0":            {406, false, func(ch *client.Channel) error { return ch.Ack(0, false) }},
		"expiration": {406, false, func(ch *client.Channel) error {
			return ch.Publish("", "q", false, false, client.Publishing{Expiration: "10s"})
		}},
		"user": {406, false, func(ch *client.Channel) error {
			return ch.Publish("", "q", false, false, client.Publishing{UserId: "other"})
		}},
		"too large": {406, false, func(ch *client.Channel) error {
			return ch.Publish("", "q", false, false, client.Publishing{Body: make([]byte, maxMessage+1)})
		}},
		"tx after confirm": {406, false, func(ch *client.Channel) error { _ = ch.Confirm(false); return ch.Tx() }},
		"confirm after tx": {406, false, func(ch *client.Channel) error { _ = ch.Tx(); return ch.Confirm(false) }},
		"commit":           {406, false, func(ch *client.Channel) error { return ch.TxCommit() }},
		"the same tag": {530, true, func(ch *client.Channel) error {
			_, _ = ch.Consume("q", "tag", false, false, false, false, nil)
			_, err := ch.Consume("q", "tag", false, false, false, false, nil)
			return err
		}},
		"immediate": {540, true, func(ch *client.Channel) error { return ch.Publish("", "q", false, true, client.Publishing{}) }},
		"flow":      {540, true, func(ch *client.Channel) error { return ch.Flow(false) }},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, address := start(t)
			conn := dial(t, address)
			other, ch := open(t, conn), open(t, conn)
			declare(t, other, "q")
			closed := ch.NotifyClose(make(chan *client.Error, 1))
			_ = c.do(ch)
			if err := receive(t, closed); err == nil || err.Code != c.code {
				t.Fatalf("closed with %v, want %d", err, c.code)
			}
			if conn.IsClosed() != c.close {
				t.Fatalf("the connection is closed: %v", conn.IsClosed())
			}
			if !c.close {
				declare(t, other, "q")
				declare(t, open(t, conn), "q") // the number of ch again
			}
		})
	}
}

// A broker that stops confirms what it has, and then tells its clients to connect again.
func TestGracefulStop(t *testing.T) {
	s, m, address := start(t)
	conn := dial(t, address)
	ch := open(t, conn)
	declare(t, ch, "q")
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	confirms, closed := ch.NotifyPublish(make(chan client.Confirmation, 1)), conn.NotifyClose(make(chan *client.Error, 1))
	m.hold = true
	publish(t, ch, "q", "0")
	until(t, func() bool { return len(m.held) == 1 }, m)
	done := make(chan error)
	go func() { done <- s.Close(context.Background()) }()
	for len(s.Connections()) > 0 {
		time.Sleep(time.Millisecond)
	}
	m.release()
	if c := receive(t, confirms); !c.Ack {
		t.Error("the message was not confirmed")
	}
	if err := receive(t, closed); err == nil || err.Code != client.ConnectionForced {
		t.Errorf("closed with %v", err)
	}
	if err := receive(t, done); err != nil {
		t.Error(err)
	}
}

// A connection can be listed and closed. Its queues are told of its end.
func TestConnections(t *testing.T) {
	s, m, address := start(t)
	conn := dial(t, address)
	ch := open(t, conn)
	declare(t, ch, "q")
	if _, err := ch.Consume("q", "tag", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	var c amqpconn.ConnectionInfo
	until(t, func() bool { // while the broker looks for messages, the consumer seems to hold one
		list := s.Connections()
		if len(list) != 1 {
			t.Fatalf("%+v", list)
		}
		c = list[0]
		return len(c.Channels) == 1 && len(c.Channels[0].Consuming) == 1 && c.Channels[0].Consuming[0] == amqpconn.ConsumerInfo{Tag: "tag", Queue: "q"}
	}, m)
	if want := conn.LocalAddr().String() + " -> " + address; c.Name != want || c.User != "guest" || c.VHost != "/" || len(c.Channels) != 1 || c.Channels[0].Consumers != 1 {
		t.Errorf("%+v", c)
	}
	closed := conn.NotifyClose(make(chan *client.Error, 1))
	if s.CloseConnection("unknown", "") || !s.CloseConnection(c.Name, "because") {
		t.Error("the wrong connection was found")
	}
	if err := receive(t, closed); err == nil || err.Code != client.ConnectionForced || !bytes.Contains([]byte(err.Reason), []byte("because")) {
		t.Errorf("closed with %v", err)
	}
	until(t, func() bool { return len(m.closed) == 1 }, m)
}

// Publishers are told when their messages wait for a full disk. Those whose messages are stored are not.
func TestBlocked(t *testing.T) {
	_, m, address := start(t)
	publisher := func(body string) chan client.Blocking {
		conn := dial(t, address)
		ch := open(t, conn)
		declare(t, ch, "q")
		blocked := conn.NotifyBlocked(make(chan client.Blocking, 10))
		publish(t, ch, "q", body)
		declare(t, ch, "q") // so that the message is there
		return blocked
	}
	bystander := publisher("stored")

	m.mu.Lock()
	m.hold = true
	m.mu.Unlock()
	defer m.release()
	blocked := publisher("0")
	m.block("the disk is full")
	if b := receive(t, blocked); !b.Active || b.Reason != "the disk is full" {
		t.Errorf("%+v", b)
	}
	m.block("")
	if b := receive(t, blocked); b.Active {
		t.Errorf("%+v", b)
	}
	m.block("again")
	if b := receive(t, blocked); !b.Active {
		t.Errorf("%+v", b)
	}
	if b := receive(t, publisher("1")); !b.Active {
		t.Errorf("%+v", b)
	}

	if len(bystander) > 0 {
		t.Errorf("a publisher whose message was stored has received %+v, want nothing", <-bystander)
	}
}

// Messages of all sizes come back whole.
func TestSizes(t *testing.T) {
	_, _, address := start(t)
	ch := open(t, dial(t, address))
	declare(t, ch, "q")
	for _, size := range []int{0, 1, frameMax - 8, frameMax - 7, maxMessage} {
		body := bytes.Repeat([]byte{byte(size), 7}, size/2+1)[:size]
		publish(t, ch, "q", string(body))
		d, ok, err := ch.Get("q", true)
		if err != nil || !ok || !bytes.Equal(d.Body, body) {
			t.Errorf("%d bytes became %d, %v, %v", size, len(d.Body), ok, err)
		}
	}
}

// Many channels publish and consume at once; no message is lost, and those of one publisher keep their order.
func TestManyChannels(t *testing.T) {
	const channels, messages = 20, 500
	_, _, address := start(t)
	conn := dial(t, address)
	done := make(chan error, channels)
	for i := range channels {
		go func() {
			done <- func() error {
				name := fmt.Sprint("q", i)
				in, err := conn.Channel()
				if err != nil {
					return err
				}
				out, err := conn.Channel()
				if err != nil {
					return err
				}
				if _, err := in.QueueDeclare(name, true, false, false, false, nil); err != nil {
					return err
				}
				if err := out.Qos(1+i, 0, false); err != nil {
					return err
				}
				deliveries, err := out.Consume(name, "", i%4 == 3, false, false, false, nil)
				if err != nil {
					return err
				}
				go func() {
					for n := range messages {
						_ = in.Publish("", name, false, false, client.Publishing{Body: fmt.Append(nil, n)})
					}
				}()
				var got []string
				for len(got) < messages {
					d, ok := <-deliveries
					if !ok {
						return client.ErrClosed
					}
					got = append(got, string(d.Body))
					if i%4 != 3 {
						if err := d.Ack(false); err != nil {
							return err
						}
					}
				}
				if !slices.EqualFunc(got, make([]int, messages), func(s string, _ int) bool { return s != "" }) || got[messages-1] != fmt.Sprint(messages-1) {
					return fmt.Errorf("%s: out of order", name)
				}
				return out.Close()
			}()
		}()
	}
	for range channels {
		if err := receive(t, done); err != nil {
			t.Error(err)
		}
	}
}
