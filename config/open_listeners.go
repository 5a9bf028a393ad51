package config

import "slices"

// ClientListeners are the listeners for Kafka and AMQP clients.
func (b *Broker) ClientListeners() []Listener {
	amqp, _ := b.AMQPListeners()
	return slices.Concat(listenersOf(b.v["listeners"]), amqp)
}

// IsOpen reports whether a listener serves clients that do not authenticate.
func (b *Broker) IsOpen(l Listener) bool {
	tls, sasl := b.Protocol(l.Name)
	return !sasl && (!tls || b.TLS(l.Name).ClientAuth != "required")
}
