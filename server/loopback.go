package server

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/config"
)

// lookupTimeout limits the name lookups.
const lookupTimeout = 2 * time.Second

// LoopbackNames returns a warning for each inter-broker address whose host name resolves to loopback on this machine.
// This happens on Debian, whose /etc/hosts has the line "127.0.1.1 HOSTNAME". Other brokers would receive the loopback
// address and keep losing contact with this broker. The argument lookup is net.DefaultResolver.LookupNetIP, except in
// tests.
func LoopbackNames(ctx context.Context, b *config.Broker, lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)) (warnings []string) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, a := range []struct{ kind, listen, advertise string }{
		{"cluster", b.ClusterListen(), b.ClusterAdvertise()},
		{"gossip", b.GossipListen(), b.GossipAdvertise()},
	} {
		flag, address := a.kind+"-advertise", a.advertise
		if address == "" {
			flag, address = a.kind+"-listen", a.listen
		}
		host, _, err := net.SplitHostPort(address)
		if err != nil || host == "localhost" || net.ParseIP(host) != nil {
			continue
		}
		found, err := lookup(ctx, "ip", host)
		if err != nil || len(found) == 0 {
			continue
		}
		if !slices.ContainsFunc(found, func(ip netip.Addr) bool { return !ip.Unmap().IsLoopback() }) {
			warnings = append(warnings, fmt.Sprintf("--%s %s: on this machine %s is %s, which other machines cannot reach; "+
				"change its line in /etc/hosts, or give an IP address", flag, address, host, found[0].Unmap()))
		}
	}
	return warnings
}
