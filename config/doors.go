package config

// This file decides what each port demands of its clients. See docs/design/security.md.

import (
	"slices"
	"strings"
)

// Demand says whether a port asks for encryption or for a login.
type Demand uint8

const (
	Never    Demand = iota
	Offered         // each client chooses
	Required        // other clients are refused
)

// Door is what a port demands of its clients.
type Door struct {
	TLS, Login Demand
	// Imposed is set if Login comes from the state of the cluster, and not from the port's own settings. A client
	// certificate then counts as a login.
	Imposed bool
}

// Closure is the cluster's state of security, as far as it affects a broker's settings. The zero value is an open
// cluster.
type Closure struct {
	Closed bool // the cluster requires a login somewhere
	// Logins applies to the ports that their own settings leave open.
	Logins         Demand
	DenyByDefault  bool
	DryRunEnded    bool
	Administrators []string // principals, in addition to super.users
}

// Equal reports whether two closures have the same effect.
func (c Closure) Equal(o Closure) bool {
	return c.Closed == o.Closed && c.Logins == o.Logins && c.DenyByDefault == o.DenyByDefault &&
		c.DryRunEnded == o.DryRunEnded && slices.Equal(c.Administrators, o.Administrators)
}

// Closure returns the state of the cluster that these settings reflect.
func (b *Broker) Closure() Closure { return b.closure }

// In returns the settings as they apply in a cluster of the given state.
func (b *Broker) In(c Closure) *Broker {
	next := *b
	next.closure = c
	next.deriveAccess()
	return &next
}

// WithUnnamedListener returns the settings of a broker whose Kafka listener was given as a bare address. Its name
// PLAINTEXT is then a default, and does not keep the listener open beside a login.
func (b *Broker) WithUnnamedListener() *Broker {
	next := *b
	next.unnamedListener = true
	next.deriveAccess()
	return &next
}

// deriveAccess computes the fields that depend on the closure.
func (b *Broker) deriveAccess() {
	b.superUsers = slices.Concat(splitUsers(b.v["super.users"]), b.closure.Administrators)
	b.authorizer = b.v["authorizer.class.name"] != "" || b.closure.DenyByDefault

	// A value that is left in a broker's file must not start the dry run again.
	ended := b.closure.DryRunEnded && b.source[dryRunSetting] == SourceStatic
	b.dryRun = b.v.bool(dryRunSetting) && !ended

	// The default RocketMQ listener is not among the client listeners.
	login := b.HasOwnLogin()
	b.doors = map[string]Door{HTTPName: b.httpDoor(login)}
	for _, l := range append(b.ClientListeners(), Listener{Name: b.bareRocketMQName()}) {
		b.doors[l.Name] = b.listenerDoor(l.Name, login)
	}
}

// Door returns what a listener demands of its clients. The name may also be HTTPName.
func (b *Broker) Door(listener string) Door {
	if door, known := b.doors[listener]; known {
		return door
	}
	return doorOf(b.ownProtocol(listener))
}

func doorOf(tls, login bool) (d Door) {
	if tls {
		d.TLS = Required
	}
	if login {
		d.Login = Required
	}
	return d
}

// listenerDoor computes the door of a client listener. The argument login is the result of HasOwnLogin.
func (b *Broker) listenerDoor(listener string, login bool) Door {
	d := doorOf(b.ownProtocol(listener))
	if b.authenticates(listener) {
		return d
	}

	// Only a listener whose protocol the operator has named stays open beside a login.
	d.Login = b.closure.Logins
	if login && !b.isNamed(listener) {
		d.Login = Required
	}
	if d.Login != Never {
		d.TLS, d.Imposed = max(d.TLS, Offered), true
	}
	return d
}

// httpDoor computes the door of the HTTP ports. The argument login is the result of HasOwnLogin.
func (b *Broker) httpDoor(login bool) Door {
	d := doorOf(b.ownHTTPSecurity())
	byDefault := b.source["balsa.http.security"] == SourceDefault
	switch {
	case d.Login == Required:
	case b.closure.Logins == Required || (byDefault && (login || b.closure.Closed)):
		// Probes keep working without TLS.
		return Door{TLS: max(d.TLS, Offered), Login: Required, Imposed: true}
	case b.closure.Logins == Offered:
		// An open port ignores a password, so its clients can already send one.
		d.TLS = max(d.TLS, Offered)
	}
	return d
}

// ownHTTPSecurity returns what balsa.http.security says.
func (b *Broker) ownHTTPSecurity() (tls, login bool) {
	v := b.v["balsa.http.security"]
	return v == "tls" || v == "login", v == "login" || v == "plaintext-login"
}

// ownProtocol returns what the name of a listener, or its entry in the protocol map, says.
func (b *Broker) ownProtocol(listener string) (tls, sasl bool) {
	p := b.declaredProtocol(listener)
	return strings.HasSuffix(p, "SSL"), strings.HasPrefix(p, "SASL")
}

// authenticates reports whether a listener's own settings require a password, a token or a certificate.
func (b *Broker) authenticates(listener string) bool {
	tls, sasl := b.ownProtocol(listener)
	return sasl || (tls && b.TLS(listener).ClientAuth == "required")
}

// isNamed reports whether the operator has chosen the protocol of a listener.
func (b *Broker) isNamed(listener string) bool {
	byDefault := b.unnamedListener || b.source["listeners"] == SourceDefault
	return b.declaredProtocol(listener) != "" && (!byDefault || listener != firstName(b.kafkaListeners()))
}

// NamesListener reports whether the operator has given any client listener a name, as in PLAINTEXT://HOST:PORT.
func (b *Broker) NamesListener() bool {
	kafka := !b.unnamedListener && b.source["listeners"] != SourceDefault
	return kafka || strings.Contains(b.v["balsa.amqp.listen"]+b.v[rocketMQListen], "://")
}

// loginListener returns the name of the first Kafka listener whose own settings require a login, or "".
func (b *Broker) loginListener() string {
	for _, l := range b.kafkaListeners() {
		if b.authenticates(l.Name) {
			return l.Name
		}
	}
	return ""
}

// HasOwnLogin reports whether the broker's own settings make clients authenticate at any port. Such a broker closes
// its cluster.
func (b *Broker) HasOwnLogin() bool {
	// The names that bare addresses inherit depend on the result, so they are not resolved here.
	all := slices.Concat(b.kafkaListeners(), listenersOf(b.v["balsa.amqp.listen"], AMQPName))
	if b.source[rocketMQListen] != SourceDefault {
		all = append(all, listenersOf(b.v[rocketMQListen], RocketMQName)...)
	}
	_, login := b.ownHTTPSecurity()
	return login || slices.ContainsFunc(all, func(l Listener) bool { return b.authenticates(l.Name) })
}

// PortsClosedByOthers names the settings of the ZeroMQ and RocketMQ ports that the operator has configured without a
// protocol, if they require a login only because another listener does while a Kafka listener stays open.
func (b *Broker) PortsClosedByOthers() (settings []string) {
	if !b.HasOwnLogin() || !slices.ContainsFunc(b.kafkaListeners(), b.IsOpen) {
		return nil
	}
	if b.v[ZeroMQListen] != "" {
		settings = append(settings, ZeroMQListen)
	}
	bare := b.v[rocketMQListen] != "" && !strings.Contains(b.v[rocketMQListen], "://")
	if b.source[rocketMQListen] != SourceDefault && bare && b.declaredProtocol(RocketMQName) == "" {
		settings = append(settings, rocketMQListen)
	}
	return settings
}

// RequiresLogin reports whether clients must authenticate at any port, because of the broker's settings or because
// the cluster was closed by a command.
func (b *Broker) RequiresLogin() bool { return b.closure.Logins == Required || b.HasOwnLogin() }

// EncryptsLogins reports whether every Kafka listener with a login requires TLS, and there is such a listener.
func (b *Broker) EncryptsLogins() bool {
	closed := slices.DeleteFunc(b.kafkaListeners(), b.IsOpen)
	isClear := func(l Listener) bool { return b.Door(l.Name).TLS != Required }
	return len(closed) > 0 && !slices.ContainsFunc(closed, isClear)
}
