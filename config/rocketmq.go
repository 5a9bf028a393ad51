package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// RocketMQName is the name of a RocketMQ listener that is configured as a bare address, if
// listener.security.protocol.map lists that name.
const RocketMQName = "ROCKETMQ"

const (
	rocketMQListen    = "balsa.rocketmq.listen"
	rocketMQGateway   = "balsa.rocketmq.gateway.port"
	rocketMQAdvertise = "balsa.rocketmq.advertise"
	// RocketMQGRPC has the ports for the clients of RocketMQ 5.
	RocketMQGRPC = "balsa.rocketmq.grpc.port"
)

// RocketMQListener is a listener for RocketMQ clients. Its Address is that of the name server.
type RocketMQListener struct {
	Listener
	Gateway string // the listen address of the port that routes name
	// AdvertisedHost and AdvertisedPort are the gateway's address in routes. The port is empty if it is the one on
	// which the gateway listens.
	AdvertisedHost, AdvertisedPort string
}

// RocketMQListeners returns the listeners for RocketMQ clients. explicit is false if none of their settings is set. The
// default listener has the name, and therefore the security, of a Kafka listener, so that it opens no new way into a
// secured broker.
func (b *Broker) RocketMQListeners() (list []RocketMQListener, explicit bool) {
	for _, setting := range []string{rocketMQListen, rocketMQGateway, rocketMQAdvertise} {
		explicit = explicit || b.source[setting] != SourceDefault
	}
	ports, advertised := SplitList(b.v[rocketMQGateway]), SplitList(b.v[rocketMQAdvertise])
	for i, l := range listenersOf(b.v[rocketMQListen], b.bareRocketMQName()) {
		host, _, _ := net.SplitHostPort(l.Address)
		r := RocketMQListener{Listener: l, AdvertisedHost: host}
		if i < len(ports) { // checkRocketMQ refuses too few
			r.Gateway = net.JoinHostPort(host, ports[i])
		}
		switch {
		case i < len(advertised):
			r.AdvertisedHost, r.AdvertisedPort = splitOptionalPort(advertised[i])
		case isWildcardHost(host):
			r.AdvertisedHost = b.kafkaHost(l.Name)
		}
		list = append(list, r)
	}
	return list, explicit
}

// RocketMQGRPCListeners returns the gRPC ports, with the names and hosts of the RocketMQ listeners. explicit is false
// if the setting is absent. Only the first listener then has a port, and only if it has the name server's default port
// or an arbitrary one. Brokers that share a machine therefore do not compete for it.
func (b *Broker) RocketMQGRPCListeners() (list []Listener, explicit bool) {
	listeners, _ := b.RocketMQListeners()
	ports, explicit := SplitList(b.v[RocketMQGRPC]), b.source[RocketMQGRPC] != SourceDefault
	for i, l := range listeners[:min(len(listeners), len(ports))] {
		host, own, _ := net.SplitHostPort(l.Address)
		port := ports[i]
		switch {
		case explicit:
		case own == "0":
			port = own
		case own != "9876" || strings.HasSuffix(b.v["balsa.schema.listen"], ":"+port):
			continue
		}
		list = append(list, Listener{Name: l.Name, Address: net.JoinHostPort(host, port)})
	}
	return list, explicit
}

// ownRocketMQListeners returns the listeners in balsa.rocketmq.listen if it is set. The default listener is left out,
// because it only repeats a Kafka listener on the loopback interface.
func (b *Broker) ownRocketMQListeners() []Listener {
	if b.source[rocketMQListen] == SourceDefault {
		return nil
	}
	return listenersOf(b.v[rocketMQListen], b.bareRocketMQName())
}

// bareRocketMQName returns the name of a RocketMQ listener that has none in balsa.rocketmq.listen. Unless the protocol
// map has an entry for RocketMQ, it is the name of the first Kafka listener with a login. It shares the name of an open
// listener only in a broker that requires no login at all.
func (b *Broker) bareRocketMQName() string {
	switch {
	case b.source[rocketMQListen] != SourceDefault && b.declaredProtocol(RocketMQName) != "":
		return RocketMQName
	case b.HasOwnLogin():
		return cmp.Or(b.loginListener(), RocketMQName)
	}
	return cmp.Or(firstName(b.kafkaListeners()), RocketMQName)
}

// kafkaHost returns the host that clients are given for the Kafka listener of a name, or else for the first one.
func (b *Broker) kafkaHost(name string) string {
	own := listenersOf(b.v["listeners"], "")
	for _, name := range []string{name, firstName(own)} {
		for _, l := range append(listenersOf(b.v["advertised.listeners"], ""), own...) {
			if l.Name == name {
				host, _, _ := net.SplitHostPort(l.Address)
				return host
			}
		}
	}
	return ""
}

func firstName(list []Listener) string {
	if len(list) == 0 {
		return ""
	}
	return list[0].Name
}

func splitOptionalPort(address string) (host, port string) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return strings.Trim(address, "[]"), ""
	}
	return host, port
}

func isWildcardHost(host string) bool {
	return host == "" || host == "*" || net.ParseIP(host).IsUnspecified()
}

// checkRocketMQ checks that the settings of the RocketMQ listeners fit together.
func (b *Broker) checkRocketMQ() *Error {
	bad := func(name, format string, args ...any) *Error {
		return &Error{Name: name, Scope: ScopeBroker, Msg: name + ": " + fmt.Sprintf(format, args...)}
	}
	list, _ := b.RocketMQListeners()
	switch advertised := len(SplitList(b.v[rocketMQAdvertise])); {
	case len(list) == 0:
		return nil
	case len(SplitList(b.v[rocketMQGateway])) != len(list):
		return bad(rocketMQGateway, "there must be one port for each listener in %s, which has %d", rocketMQListen,
			len(list))
	case len(SplitList(b.v[RocketMQGRPC])) > len(list):
		return bad(RocketMQGRPC, "there can be one port for each listener in %s, which has %d", rocketMQListen,
			len(list))
	case advertised != 0 && advertised != len(list):
		return bad(rocketMQAdvertise, "there must be one host for each listener in %s, which has %d", rocketMQListen,
			len(list))
	}
	names := map[string]bool{}
	for _, l := range list {
		if names[l.Name] {
			return bad(rocketMQListen, "the name %s is there twice", l.Name)
		}
		names[l.Name] = true
		if l.Gateway == l.Address && !strings.HasSuffix(l.Address, ":0") {
			return bad(rocketMQGateway,
				"it must differ from the name server's port, or Java clients keep asking a frozen broker")
		}
	}
	return nil
}

func optionallyNamedListeners() (func(string) error, string) {
	named, _ := listener()
	return func(v string) error {
		for _, l := range SplitList(v) {
			if !strings.Contains(l, "://") {
				l = RocketMQName + "://" + l
			}
			if err := named(l); err != nil {
				return err
			}
		}
		return nil
	}, "[NAME://]host:port,..."
}

func portList() (func(string) error, string) {
	return func(v string) error {
		for _, port := range SplitList(v) {
			if _, err := strconv.ParseUint(port, 10, 16); err != nil {
				return fmt.Errorf("%q is not a port", port)
			}
		}
		return nil
	}, "port,..."
}

func advertisedHosts() (func(string) error, string) {
	return func(v string) error {
		for _, address := range SplitList(v) {
			host, port := splitOptionalPort(address)
			if n, err := strconv.ParseUint(port, 10, 16); port != "" && (err != nil || n == 0) {
				return errors.New("must be host or host:port")
			}
			if isWildcardHost(host) || strings.Contains(host, "/") {
				return errors.New("must be a host name or an address that clients can connect to")
			}
		}
		return nil
	}, "host[:port],..."
}
