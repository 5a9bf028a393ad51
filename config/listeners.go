package config

import (
	"cmp"
	"errors"
	"slices"
	"strings"
)

// securityProtocols are Kafka's.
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

// AMQPName is the name of an AMQP listener that was given as an address alone. It is PLAINTEXT unless listener.security.protocol.map has it.
const AMQPName = "AMQP"

// Names under which the ports for other brokers and for HTTP have their settings: listener.name.cluster.ssl.keystore.location.
const (
	ClusterName = "cluster"
	HTTPName    = "http"
)

func listenersOf(list string) []Listener {
	var out []Listener
	for _, l := range SplitList(list) {
		name, address, named := strings.Cut(l, "://")
		if !named {
			name, address = AMQPName, l
		}
		out = append(out, Listener{name, address})
	}
	return out
}

// AMQPListeners are those for AMQP clients only. asked is false if they are the default.
func (b *Broker) AMQPListeners() (list []Listener, asked bool) {
	return listenersOf(b.v["balsa.amqp.listen"]), b.source["balsa.amqp.listen"] != SourceDefault
}

// Protocol says how a listener treats its clients: encrypted, and with login by SASL. The name alone decides, or listener.security.protocol.map.
func (b *Broker) Protocol(listener string) (tls, sasl bool) {
	p := b.ProtocolName(listener)
	return strings.HasSuffix(p, "SSL"), strings.HasPrefix(p, "SASL")
}

// ProtocolName is the security protocol of a listener: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.
func (b *Broker) ProtocolName(listener string) string {
	return cmp.Or(b.declaredProtocol(listener), securityProtocols[0])
}

const protocolMapName = "listener.security.protocol.map"

// declaredProtocol is the protocol that the map or the listener's own name gives it. It is empty if neither does.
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

// lacksProtocol reports whether a listener is PLAINTEXT only by default, although the configuration has a protocol map or a key store. That is
// most likely a mistake. The default AMQP port, which is on loopback and which nobody asked for, is an exception unless it has its own key store.
func (b *Broker) lacksProtocol(listener string) bool {
	if b.declaredProtocol(listener) != "" {
		return false
	}
	_, asked := b.AMQPListeners()
	implicit := listener == AMQPName && !asked
	for _, setting := range []string{"ssl.keystore.location", "balsa.ssl.certificate.location"} {
		if file, own := b.of(listener, setting); file != "" && (own || !implicit) {
			return true
		}
	}
	return !implicit && b.source[protocolMapName] != SourceDefault
}
