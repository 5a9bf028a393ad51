package server

import (
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// Listener is one Kafka listener: where the broker listens, and the address that it gives to clients.
type Listener struct {
	Name, Listen, Advertise string
}

// Addresses holds the listen and advertised addresses of one broker.
type Addresses struct {
	Kafka []Listener
	// Cluster and Gossip are the addresses that are advertised to other brokers. They are empty if they equal the
	// listen addresses.
	Cluster, Gossip string
}

// AddressesOf pairs a configuration's listen addresses with the advertised ones. It returns a *SettingError for an
// address that cannot be connected to.
func AddressesOf(b *config.Broker) (a Addresses, err error) {
	if a.Kafka, err = kafkaListeners(b); err != nil {
		return a, err
	}
	if a.Cluster, err = peerAddress("cluster", b.ClusterListen(), b.ClusterAdvertise()); err != nil {
		return a, err
	}
	a.Gossip, err = peerAddress("gossip", b.GossipListen(), b.GossipAdvertise())
	return a, err
}

func kafkaListeners(b *config.Broker) ([]Listener, error) {
	advertised := map[string]string{}
	for _, a := range b.AdvertisedListeners() {
		name, address, _ := strings.Cut(a, "://")
		if _, twice := advertised[name]; twice {
			return nil, &SettingError{Flag: "kafka-advertise", Problem: name + " is there twice"}
		}
		if err := reachable("kafka-advertise", address); err != nil {
			return nil, err
		}
		advertised[name] = address
	}
	if n := len(b.Listeners()); n > meta.MaxListeners {
		problem := fmt.Sprintf("there are %d listeners, and a broker can have %d", n, meta.MaxListeners)
		return nil, &SettingError{Flag: "kafka-listen", Problem: problem}
	}
	var out []Listener
	for _, l := range b.Listeners() {
		name, address, _ := strings.Cut(l, "://")
		for _, other := range out {
			if other.Name == name {
				return nil, &SettingError{Flag: "kafka-listen", Problem: fmt.Sprintf("the name %s is there twice", name)}
			}
		}
		advertise, ok := advertised[name]
		delete(advertised, name)
		if !ok {
			if isWildcard(address) {
				return nil, &SettingError{Flag: "kafka-listen", Value: address, Problem: fmt.Sprintf(
					"this listens on every address, so clients must be told which to use: add --kafka-advertise %s://HOST:%s", name, portOf(address))}
			}
			advertise = address
		}
		out = append(out, Listener{name, address, advertise})
	}
	for name := range advertised {
		return nil, &SettingError{Flag: "kafka-advertise", Problem: fmt.Sprintf("there is no listener called %s; --kafka-listen names them", name)}
	}
	if len(out) == 0 {
		return nil, &SettingError{Flag: "kafka-listen", Problem: "at least one listener is needed"}
	}
	return out, nil
}

// peerAddress validates an inter-broker listen address and its advertised address, and returns the advertised address.
func peerAddress(kind, listen, advertise string) (string, error) {
	if advertise != "" {
		return advertise, reachable(kind+"-advertise", advertise)
	}
	if isWildcard(listen) {
		return "", &SettingError{Flag: kind + "-listen", Value: listen, Problem: fmt.Sprintf(
			"this listens on every address, so the other brokers must be told which to use: add --%s-advertise HOST:%s", kind, portOf(listen))}
	}
	return "", nil
}

func reachable(flag, address string) error {
	if isWildcard(address) {
		return &SettingError{Flag: flag, Value: address, Problem: "nobody can connect to a wildcard; give a host name or an address of this machine"}
	}
	if portOf(address) == "0" {
		return &SettingError{Flag: flag, Value: address, Problem: "port 0 is not an address"}
	}
	return nil
}

func isWildcard(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ip := net.ParseIP(strings.Trim(host, "[]"))
	return host == "" || host == "*" || (ip != nil && ip.IsUnspecified())
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// advertisedListener returns the address for clients. Port 0 is replaced by the port that was opened.
func advertisedListener(l Listener, opened net.Addr) (meta.Listener, error) {
	host, portText, err := net.SplitHostPort(l.Advertise)
	if err != nil {
		return meta.Listener{}, &SettingError{Flag: "kafka-advertise", Value: l.Advertise, Problem: err.Error()}
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return meta.Listener{}, &SettingError{Flag: "kafka-advertise", Value: l.Advertise, Problem: fmt.Sprintf("%q is not a port", portText)}
	}
	if port == 0 {
		_, chosen := hostPort(opened.String())
		port = uint64(chosen)
	}
	return meta.Listener{Name: l.Name, Host: host, Port: int32(port)}, nil
}
