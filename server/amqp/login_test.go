package amqp

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync/atomic"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/persistent"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/auth"
)

// withUser makes a guard that knows the user alice, whose password is right. delete removes her.
func withUser(t testing.TB, settings map[string]string) (g *auth.Guard, remove func()) {
	t.Helper()
	all := map[string]string{"listener.security.protocol.map": "AMQP:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "PLAIN", "connection.failed.authentication.delay.ms": "1"}
	maps.Copy(all, settings)
	c, err := config.NewBroker(all)
	if err != nil {
		t.Fatal(err)
	}
	var img atomic.Pointer[meta.Image]
	with := meta.NewImage()
	with.Users = &meta.Users{Secret: "secret", ByName: persistent.MapOf(map[string]meta.User{
		"alice": {meta.ScramSHA256: auth.NewCredential(meta.ScramSHA256, "right")},
	})}
	img.Store(with)
	g = auth.New(auth.Options{Config: func() *config.Broker { return c }, Image: img.Load})
	var changed atomic.Pointer[chan struct{}]
	first := make(chan struct{})
	changed.Store(&first)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); g.Follow(ctx, func() <-chan struct{} { return *changed.Load() }) }()
	t.Cleanup(func() { cancel(); <-done })
	return g, func() {
		img.Store(meta.NewImage())
		changed.Store(new(chan struct{})) // there is no second change
		close(first)
	}
}

func dialRaw(t testing.TB, address string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestLogin(t *testing.T) {
	g, _ := withUser(t, nil)
	_, _, address := startWith(t, g)
	for _, mechanism := range []client.Authentication{
		&client.PlainAuth{Username: "alice", Password: "right"}, &client.AMQPlainAuth{Username: "alice", Password: "right"},
	} {
		c, err := client.DialConfig("amqp://"+address, client.Config{SASL: []client.Authentication{mechanism}})
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
	for _, user := range []string{"alice:wrong", "nobody:right", "guest:guest"} {
		_, err := client.Dial("amqp://" + user + "@" + address)
		var e *client.Error
		if !errors.As(err, &e) || e.Code != int(wire.AccessRefused) {
			t.Errorf("%s: %v", user, err)
		}
	}
}

// The client learns of a failed login in RabbitMQ's words, if it says that it wants to.
func TestRefusedLogin(t *testing.T) {
	g, _ := withUser(t, nil)
	_, _, address := startWith(t, g)
	for _, told := range []bool{true, false} {
		r := &raw{t: t, conn: dialRaw(t, address)}
		r.send([]byte(wire.Preamble))
		if m := expectRaw[wire.ConnectionStart](r); string(m.Mechanisms) != "AMQPLAIN PLAIN" {
			t.Errorf("mechanisms %q", m.Mechanisms)
		}
		r.method(0, &wire.ConnectionStartOk{
			Mechanism: "PLAIN", Response: []byte("\x00alice\x00wrong"), ClientProperties: wire.Table{"capabilities": wire.Table{"authentication_failure_close": told}},
		})
		if !told {
			if f, err := r.next(); err == nil {
				t.Errorf("got %+v", f)
			}
			continue
		}
		m := expectRaw[wire.ConnectionClose](r)
		want := "ACCESS_REFUSED - Login was refused using authentication mechanism PLAIN. For details see the broker logfile."
		if m.ReplyCode != wire.AccessRefused || m.ReplyText != want || m.ClassID != 0 || m.MethodID != 0 {
			t.Errorf("%+v", m)
		}
	}
}

// Passwords are not sent in clear unless the listener has PLAIN.
func TestNoPasswordInClear(t *testing.T) {
	g, _ := withUser(t, map[string]string{"sasl.enabled.mechanisms": "SCRAM-SHA-256"})
	_, _, address := startWith(t, g)
	r := &raw{t: t, conn: dialRaw(t, address)}
	r.send([]byte(wire.Preamble))
	if m := expectRaw[wire.ConnectionStart](r); len(m.Mechanisms) != 0 {
		t.Errorf("mechanisms %q", m.Mechanisms)
	}
	r.method(0, &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: []byte("\x00alice\x00right")})
	if m := expectRaw[wire.ConnectionClose](r); m.ReplyCode != wire.CommandInvalid {
		t.Errorf("%+v", m)
	}
}

func TestDeletedUser(t *testing.T) {
	g, remove := withUser(t, nil)
	_, _, address := startWith(t, g)
	c, err := client.Dial("amqp://alice:right@" + address)
	if err != nil {
		t.Fatal(err)
	}
	closed := c.NotifyClose(make(chan *client.Error, 1))
	remove()
	if e := <-closed; e == nil || e.Code != int(wire.ConnectionForced) {
		t.Errorf("the connection ends with %v", e)
	}
}
