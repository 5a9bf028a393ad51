package config

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The broker settings that limit the ZeroMQ endpoints. They are static, so that no client can widen them.
const (
	ZeroMQListen = "balsa.zeromq.listen"
	ZeroMQOffset = "balsa.zeromq.port.offset"
	ZeroMQHosts  = "balsa.zeromq.connect.hosts"
)

var zeroMQSettings = []*Setting{
	brokerRow(ZeroMQListen, String, ReadOnly, "",
		"The address and the range of ports that `balsa zeromq bind` may open. Empty allows none.").
		with(func(v string) error { _, err := parsePortRange(v); return err }, "host:port[-port]"),
	brokerRow(ZeroMQOffset, Int, ReadOnly, "0",
		"What this broker adds to the port of each ZeroMQ endpoint, so that several brokers can share a machine. "+
			"The range in balsa.zeromq.listen applies before the addition.").with(between(0, math.MaxUint16)),
	brokerRow(ZeroMQHosts, List, ReadOnly, "",
		"The hosts that `balsa zeromq connect` may name. A host name must be listed itself, even if its address "+
			"is. Empty allows none.").with(checkHostOrRange, "host names, IP addresses and CIDR ranges"),
}

type portRange struct {
	host        string
	first, last int
}

func parsePortRange(v string) (portRange, error) {
	host, ports, _ := net.SplitHostPort(v)
	first, last, several := strings.Cut(ports, "-")
	if !several {
		last = first
	}
	r := portRange{strings.TrimPrefix(host, "*"), portNumber(first), portNumber(last)}
	if v != "" && (r.first == 0 || r.last < r.first) {
		return r, errors.New("must be an address with a port or a range of ports, such as 0.0.0.0:5550-5599")
	}
	return r, nil
}

// portNumber returns 0 if the text is not a port.
func portNumber(text string) int {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return int(n)
}

var hostName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,253}$`)

func isHost(v string) bool { return hostName.MatchString(v) || net.ParseIP(v) != nil }

func checkHostOrRange(v string) error {
	if _, err := netip.ParsePrefix(v); err != nil && !isHost(v) {
		return errors.New("must list host names, IP addresses or CIDR ranges, without ports")
	}
	return nil
}

// ZeroMQAddress returns the address on which this broker listens for an endpoint, or to which it connects. The error
// says why the broker's configuration does not allow that.
func (b *Broker) ZeroMQAddress(e Endpoint) (string, error) {
	r, _ := parsePortRange(b.v[ZeroMQListen]) // the value has been validated
	switch {
	case e.Dials() && !b.mayDial(e.Host):
		return "", fmt.Errorf("the broker setting %s does not allow %s", ZeroMQHosts, e.Host)
	case e.Dials() && e.User == "" && b.Secured():
		return "", errors.New("the broker has security configured, so the endpoint must name a user with --as")
	case e.Dials():
		return net.JoinHostPort(e.Host, strconv.Itoa(e.Port)), nil
	case r.first == 0:
		return "", fmt.Errorf("the broker was started without %s, so it opens no ZeroMQ port", ZeroMQListen)
	case e.Port < r.first || e.Port > r.last:
		return "", fmt.Errorf("the broker setting %s allows only the ports %d to %d", ZeroMQListen, r.first, r.last)
	}
	return net.JoinHostPort(r.host, strconv.Itoa(e.Port+int(b.v.long(ZeroMQOffset)))), nil
}

// mayDial resolves no names, so that whoever controls an unlisted name cannot direct the broker anywhere.
func (b *Broker) mayDial(host string) bool {
	ip, _ := netip.ParseAddr(host)
	return slices.ContainsFunc(SplitList(b.v[ZeroMQHosts]), func(allowed string) bool {
		prefix, _ := netip.ParsePrefix(allowed)
		return strings.EqualFold(allowed, host) || prefix.Contains(ip.Unmap())
	})
}
