// Package hostaddr examines the host of a network address, without resolving it.
package hostaddr

import (
	"net"
	"net/netip"
	"strings"
)

// Name returns an address without its port.
func Name(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return strings.Trim(address, "[]")
}

// IsLoopback reports whether an address, with or without a port, is reachable only from this machine.
func IsLoopback(address string) bool {
	host := Name(address)
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || (err == nil && ip.Unmap().IsLoopback())
}
