package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/config"
)

// AMQP clients can connect to the Kafka listener. A stopping broker tells them to reconnect elsewhere.
func TestAMQPByTheKafkaListener(t *testing.T) {
	t.Parallel()
	address, s := launch(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	conn, err := rabbit.Dial("amqp://guest:guest@" + address + "/")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	closed := conn.NotifyClose(make(chan *rabbit.Error, 1))
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDeclare("q", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	confirm, err := ch.PublishWithDeferredConfirmWithContext(ctx, "", "q", true, false, rabbit.Publishing{Body: []byte("m")})
	if err != nil {
		t.Fatal(err)
	}
	if ack, err := confirm.WaitContext(ctx); !ack || err != nil {
		t.Fatal(ack, err)
	}
	if d, ok, err := ch.Get("q", true); !ok || err != nil || string(d.Body) != "m" {
		t.Fatal(d, ok, err)
	}
	go func() { _ = s.Stop() }()
	select {
	case err := <-closed:
		if err == nil || err.Code != rabbit.ConnectionForced {
			t.Errorf("closed with %v", err)
		}
	case <-ctx.Done():
		t.Error("the client was not told")
	}
}

// A client sends a request and receives the reply without its own queue.
func TestDirectReplyTo(t *testing.T) {
	t.Parallel()
	address, s := launch(t, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	open := func() *rabbit.Channel {
		conn, err := rabbit.Dial("amqp://guest:guest@" + address + "/")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		ch, err := conn.Channel()
		if err != nil {
			t.Fatal(err)
		}
		return ch
	}
	worker, client := open(), open()
	if _, err := worker.QueueDeclare("double", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	asked, err := worker.ConsumeWithContext(ctx, "double", "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for d := range asked {
			_ = worker.PublishWithContext(ctx, "", d.ReplyTo, false, false, rabbit.Publishing{CorrelationId: d.CorrelationId, Body: append(d.Body, d.Body...)})
		}
	}()
	answers, err := client.ConsumeWithContext(ctx, "amq.rabbitmq.reply-to", "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a", "b"} {
		if err := client.PublishWithContext(ctx, "", "double", true, false, rabbit.Publishing{ReplyTo: "amq.rabbitmq.reply-to", CorrelationId: id, Body: []byte(id)}); err != nil {
			t.Fatal(err)
		}
		select {
		case d := <-answers:
			if string(d.Body) != id+id || d.CorrelationId != id {
				t.Errorf("%s answers %s", d.Body, d.CorrelationId)
			}
		case <-ctx.Done():
			t.Fatal("no answer")
		}
	}
	closed := worker.NotifyClose(make(chan *rabbit.Error, 1))
	if err := worker.PublishWithContext(ctx, "", "double", false, false, rabbit.Publishing{ReplyTo: "amq.rabbitmq.reply-to"}); err != nil {
		t.Fatal(err)
	}
	if err := <-closed; err == nil || err.Code != rabbit.PreconditionFailed {
		t.Errorf("a request of a channel that takes no answers: %v", err)
	}
}

// An explicitly configured port must be free, but the default port may be in use.
func TestAMQPPortTaken(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	b, err := config.NewBroker(map[string]string{"balsa.amqp.listen": l.Addr().String(), "log.dirs": t.TempDir(), "listeners": "PLAINTEXT://127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	_, err = Start(t.Context(), Options{Config: b})
	if setting, ok := errors.AsType[*SettingError](err); !ok || setting.Flag != "amqp-listen" || !strings.Contains(err.Error(), "taken") {
		t.Errorf("got %v", err)
	}
	list, asked := config.Default().AMQPListeners()
	if taken, err := net.Listen("tcp", list[0].Address); err == nil { // otherwise it is already in use
		defer taken.Close()
	}
	s := &Server{o: Options{Config: config.Default(), Logger: slog.New(slog.DiscardHandler)}}
	if l, err := s.listenAMQP(); asked || l != nil || err != nil {
		t.Errorf("asked for: %v; got %v, %v", asked, l, err)
	}
}
