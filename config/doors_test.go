package config

import "testing"

func TestNoPortStaysOpenBesideALoginUnlessItIsNamed(t *testing.T) {
	const sasl, both = "SASL_PLAINTEXT://127.0.0.1:9092", "PLAINTEXT://127.0.0.1:9092,SASL_PLAINTEXT://127.0.0.1:9093"
	type settings = map[string]string
	for name, c := range map[string]struct {
		settings settings
		unnamed  bool
		closure  Closure
		open     string // the initials of the ports without a login: Kafka, AMQP, RocketMQ and HTTP
	}{
		"defaults":        {open: "KARH"},
		"one login":       {settings: settings{"listeners": sasl}},
		"named plaintext": {settings: settings{"listeners": both}, open: "K"},
		"bare addresses": {settings: settings{
			"listeners": both, "balsa.amqp.listen": "0.0.0.0:5672", "balsa.rocketmq.listen": "10.0.0.1:9876",
		}, open: "K"},
		"named AMQP": {settings: settings{"listeners": sasl, "balsa.amqp.listen": "PLAINTEXT://:5672"}, open: "A"},
		"named HTTP": {settings: settings{"listeners": sasl, "balsa.http.security": "plaintext"}, open: "H"},
		"only HTTP":  {settings: settings{"balsa.http.security": "plaintext-login"}},
		"only AMQP": {settings: settings{
			"listeners": "PLAINTEXT://127.0.0.1:9092", "balsa.amqp.listen": "SASL_PLAINTEXT://:5672",
		}, open: "K"},
		"bare Kafka": {settings: settings{
			"listeners": "PLAINTEXT://127.0.0.1:9092", "balsa.amqp.listen": "SASL_PLAINTEXT://:5672",
		}, unnamed: true},
		"another broker has a login": {closure: Closure{Closed: true}, open: "KAR"},
		"logins are offered":         {closure: Closure{Logins: Offered}, open: "KARH"},
		"closed by the command": {
			settings: settings{"listeners": both, "balsa.http.security": "plaintext"},
			closure:  Closure{Closed: true, Logins: Required},
		},
	} {
		b, err := NewBroker(c.settings)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if c.unnamed {
			b = b.WithUnnamedListener()
		}

		// Dynamic settings must not lose the state.
		b, _ = b.In(c.closure).With(nil, nil)
		amqp, _ := b.AMQPListeners()
		rocketMQ, _ := b.RocketMQListeners()
		open := ""
		for i, l := range []Listener{b.kafkaListeners()[0], amqp[0], rocketMQ[0].Listener, {Name: HTTPName}} {
			if b.IsOpen(l) {
				open += "KARH"[i : i+1]
			}
		}
		if open != c.open {
			t.Errorf("%s: the ports %q are open, want %q", name, open, c.open)
		}
	}
}
