package config

import (
	"errors"
	"net/netip"
	"slices"
)

// TrustedProxiesSetting lists the load balancers that use the PROXY protocol. It is static, because a user who could
// change it could pose as any address.
const TrustedProxiesSetting = "balsa.proxy.protocol.addresses"

var proxySettings = []*Setting{
	brokerRow(TrustedProxiesSetting, List, ReadOnly, "",
		"The IP addresses or networks of load balancers that use the PROXY protocol. Their connections to a client "+
			"port must begin with its header, which names the client. A header from any other address is refused.").
		with(networks()).perListener(),
}

// Networks is a set of IP addresses.
type Networks []netip.Prefix

// Contains reports whether the address is in one of the networks.
func (n Networks) Contains(address netip.Addr) bool {
	address = address.Unmap().WithZone("")
	return slices.ContainsFunc(n, func(p netip.Prefix) bool { return p.Contains(address) })
}

// TrustedProxies returns the addresses whose connections to a listener begin with a header of the PROXY protocol.
func (b *Broker) TrustedProxies(listener string) (trusted Networks) {
	list, _ := b.of(listener, TrustedProxiesSetting)
	for _, text := range SplitList(list) {
		if network, err := parseNetwork(text); err == nil {
			trusted = append(trusted, network)
		}
	}
	return trusted
}

func networks() (func(string) error, string) {
	return func(v string) error { _, err := parseNetwork(v); return err }, "IP[/BITS],..."
}

// parseNetwork parses an IP address, or a network in CIDR notation.
func parseNetwork(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		address = address.Unmap()
		return address.Prefix(address.BitLen())
	}

	network, err := netip.ParsePrefix(text)
	switch {
	case err != nil || network.Addr().Is4In6():
		return netip.Prefix{}, errors.New("must be IP addresses, or networks such as 10.0.1.0/24")
	case network.Bits() == 0:
		return netip.Prefix{}, errors.New("every client could pose as any address; list only the load balancers")
	}
	return network.Masked(), nil
}
