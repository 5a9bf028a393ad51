package config

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// ZeroMQEndpoints is the topic setting that lists the topic's Endpoints.
const ZeroMQEndpoints = "balsa.zeromq.endpoints"

// Endpoint is a port that brokers open for ZeroMQ sockets, or a socket to which one broker connects.
type Endpoint struct {
	Host    string // empty for a port of the brokers
	Port    int
	Confirm bool   // requests are answered when they are stored
	User    string // whose permissions a peer without a login has
	// Cleartext lets peers on other machines log in with PLAIN, which does not encrypt the password.
	Cleartext bool
	// NoPull refuses PULL sockets, which lose the messages in their buffers when they close.
	NoPull bool
}

// ParseEndpoint is the inverse of Endpoint.String. It also accepts ZeroMQ's notation tcp://*:PORT.
func ParseEndpoint(text string) (e Endpoint, err error) {
	port, query, _ := strings.Cut(strings.TrimPrefix(text, "tcp://*:"), "?")
	address, dials := strings.CutPrefix(port, "tcp://")
	if dials {
		e.Host, port, _ = net.SplitHostPort(strings.ToLower(address))
	}
	e.Port = portNumber(port)
	if e.Port == 0 || (dials && !isHost(e.Host)) {
		return e, errors.New("an endpoint is a port from 1 to 65535, or tcp://HOST:PORT")
	}
	options, err := url.ParseQuery(query)
	for name, values := range options {
		switch {
		case name == "confirm" && len(values) == 1 && values[0] == "true":
			e.Confirm = true
		case name == "cleartext" && len(values) == 1 && values[0] == "true":
			e.Cleartext = true
		case name == "pull" && len(values) == 1 && values[0] == "false":
			e.NoPull = true
		case name == "user" && len(values) == 1 && values[0] != "":
			e.User = values[0]
		default:
			return e, fmt.Errorf("the option %.40q is invalid; the options are cleartext=true, confirm=true, "+
				"pull=false and user=NAME", name)
		}
	}
	return e, err
}

// Dials reports whether a broker connects to the peer.
func (e Endpoint) Dials() bool { return e.Host != "" }

// Name returns the port or tcp://HOST:PORT, which is unique in a cluster.
func (e Endpoint) Name() string {
	if e.Dials() {
		return "tcp://" + net.JoinHostPort(e.Host, strconv.Itoa(e.Port))
	}
	return strconv.Itoa(e.Port)
}

// String returns the name with the options, as in 5560?confirm=true&user=shop.
func (e Endpoint) String() string {
	options := url.Values{}
	if e.Cleartext {
		options.Set("cleartext", "true")
	}
	if e.Confirm {
		options.Set("confirm", "true")
	}
	if e.NoPull {
		options.Set("pull", "false")
	}
	if e.User != "" {
		options.Set("user", e.User)
	}
	return strings.TrimSuffix(e.Name()+"?"+options.Encode(), "?")
}

// EndpointsOf returns the valid endpoints in a topic's overrides.
func EndpointsOf(overrides map[string]string) (list []Endpoint) {
	for _, text := range SplitList(overrides[ZeroMQEndpoints]) {
		if e, err := ParseEndpoint(text); err == nil {
			list = append(list, e)
		}
	}
	return list
}

// WithoutEndpoints removes from a list the endpoints that a second list names, whatever their options are.
func WithoutEndpoints(list, others string) string {
	named := map[string]bool{}
	for _, e := range EndpointsOf(map[string]string{ZeroMQEndpoints: others}) {
		named[e.Name()] = true
	}

	kept := slices.DeleteFunc(SplitList(list), func(text string) bool {
		e, _ := ParseEndpoint(text)
		return named[e.Name()]
	})
	return strings.Join(kept, ",")
}
