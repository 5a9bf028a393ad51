package config

import (
	"cmp"
	"errors"
	"slices"
	"strings"
)

var securityProtocols = []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}

func protocolMap() (func(string) error, string) {
	return func(v string) error {
		for _, e := range SplitList(v) {
			name, protocol, ok := strings.Cut(e, ":")
			if !ok || name == "" || !slices.Contains(securityProtocols, strings.ToUpper(protocol)) {
				return errors.New("must be NAME:PROTOCOL,... with the protocols " + strings.Join(securityProtocols, ", "))
			}
		}
		return nil
	}, "NAME:PROTOCOL,..."
}

// Listener is a name and the address on which the broker listens.
type Listener struct{ Name, Address string }

// AMQPName is the name of an AMQP listener that is configured as a bare address, unless it takes the name of a Kafka
// listener.
const AMQPName = "AMQP"

// Listener names of the inter-broker port and the HTTP port, as in listener.name.cluster.ssl.keystore.location.
const (
	ClusterName = "cluster"
	HTTPName    = "http"
)

// listenersOf parses a list of listeners. An address without a name gets the name bare.
func listenersOf(list, bare string) []Listener {
	var out []Listener
	for _, l := range SplitList(list) {
		name, address, named := strings.Cut(l, "://")
		if !named {
			name, address = bare, l
		}
		out = append(out, Listener{name, address})
	}
	return out
}

func (b *Broker) kafkaListeners() []Listener { return listenersOf(b.v["listeners"], "") }

// AMQPListeners returns the AMQP-only listeners. explicit is false if balsa.amqp.listen is not set.
func (b *Broker) AMQPListeners() (list []Listener, explicit bool) {
	return listenersOf(b.v["balsa.amqp.listen"], b.bareAMQPName()), b.source["balsa.amqp.listen"] != SourceDefault
}

// bareAMQPName returns the name of an AMQP listener that has none. Unless it has settings of its own, it has the name,
// and therefore the security, of the first Kafka listener with a login.
func (b *Broker) bareAMQPName() string {
	isOwn := func(s *Setting) bool { return strings.HasPrefix(s.Name, listenerPrefix+"amqp.") }
	if b.declaredProtocol(AMQPName) != "" || slices.ContainsFunc(b.listenerSettings(), isOwn) {
		return AMQPName
	}
	return cmp.Or(b.loginListener(), AMQPName)
}

// Protocol reports whether a listener requires TLS and SASL. Door has the details.
func (b *Broker) Protocol(listener string) (tls, sasl bool) {
	d := b.Door(listener)
	return d.TLS == Required, d.Login == Required
}

// ProtocolName is the security protocol of a listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
func (b *Broker) ProtocolName(listener string) string {
	name := "PLAINTEXT"
	tls, sasl := b.Protocol(listener)
	if tls {
		name = "SSL"
	}
	if sasl {
		name = "SASL_" + name
	}
	return name
}

const protocolMapName = "listener.security.protocol.map"

// declaredProtocol returns a listener's protocol according to listener.security.protocol.map or the listener's own
// name. It is empty if neither specifies a protocol.
func (b *Broker) declaredProtocol(listener string) string {
	for _, e := range SplitList(b.v[protocolMapName]) {
		if name, protocol, _ := strings.Cut(e, ":"); strings.EqualFold(name, listener) {
			return strings.ToUpper(protocol)
		}
	}
	if name := strings.ToUpper(listener); slices.Contains(securityProtocols, name) {
		return name
	}
	return ""
}

// lacksProtocol reports whether a listener falls back to PLAINTEXT although the configuration has a protocol map or a
// key store, which is most likely a mistake. The default AMQP listener on loopback is exempt unless it has its own key
// store, and so is a RocketMQ listener that gets a login anyway.
func (b *Broker) lacksProtocol(listener string) bool {
	if b.declaredProtocol(listener) != "" {
		return false
	}
	_, explicit := b.AMQPListeners()
	implicit := (listener == AMQPName && !explicit) || (listener == RocketMQName && b.HasOwnLogin())
	for _, setting := range []string{"ssl.keystore.location", "balsa.ssl.certificate.location", "ssl.keystore.key"} {
		if value, own := b.of(listener, setting); value != "" && (own || !implicit) {
			return true
		}
	}
	return !implicit && b.source[protocolMapName] != SourceDefault
}

// ClientListeners are the listeners for Kafka, AMQP and RocketMQ clients.
func (b *Broker) ClientListeners() []Listener {
	amqp, _ := b.AMQPListeners()
	return slices.Concat(b.kafkaListeners(), amqp, b.ownRocketMQListeners())
}

// IsOpen reports whether a listener serves clients that do not authenticate.
func (b *Broker) IsOpen(l Listener) bool {
	return b.Door(l.Name).Login != Required && !b.authenticates(l.Name)
}
