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

// AMQPName is the name of an AMQP listener that is configured as a bare address. It is PLAINTEXT unless
// listener.security.protocol.map lists it.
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

// AMQPListeners returns the AMQP-only listeners. explicit is false if balsa.amqp.listen is not set.
func (b *Broker) AMQPListeners() (list []Listener, explicit bool) {
	return listenersOf(b.v["balsa.amqp.listen"], AMQPName), b.source["balsa.amqp.listen"] != SourceDefault
}

// Protocol reports whether a listener uses TLS and SASL, according to listener.security.protocol.map or else the
// listener's name.
func (b *Broker) Protocol(listener string) (tls, sasl bool) {
	p := b.ProtocolName(listener)
	return strings.HasSuffix(p, "SSL"), strings.HasPrefix(p, "SASL")
}

// ProtocolName is the security protocol of a listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
func (b *Broker) ProtocolName(listener string) string {
	return cmp.Or(b.declaredProtocol(listener), securityProtocols[0])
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
// store.
func (b *Broker) lacksProtocol(listener string) bool {
	if b.declaredProtocol(listener) != "" {
		return false
	}
	_, explicit := b.AMQPListeners()
	implicit := listener == AMQPName && !explicit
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
	return slices.Concat(listenersOf(b.v["listeners"], ""), amqp, b.ownRocketMQListeners())
}

// RequiresLogin reports whether these settings make clients authenticate at any port. Such a broker closes its cluster.
func (b *Broker) RequiresLogin() bool {
	_, login := b.HTTPSecurity()
	return login || slices.ContainsFunc(b.ClientListeners(), func(l Listener) bool { return !b.IsOpen(l) })
}

// IsOpen reports whether a listener serves clients that do not authenticate.
func (b *Broker) IsOpen(l Listener) bool {
	tls, sasl := b.Protocol(l.Name)
	return !sasl && (!tls || b.TLS(l.Name).ClientAuth != "required")
}
