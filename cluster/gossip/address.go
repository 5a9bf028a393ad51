package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

func SplitHostPort(a string) (host string, port int, err error) {
	host, p, err := net.SplitHostPort(a)
	if err != nil {
		return "", 0, err
	}
	port, err = strconv.Atoi(p)
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("%q: the port is not a number from 0 to 65535", a)
	}
	return host, port, nil
}

// resolveIP resolves a host name, retrying for up to ten seconds because a container network may still be starting. It
// prefers an address that is not loopback, because a machine's own name often resolves to 127.0.1.1 too.
func resolveIP(ctx context.Context, host string) (string, error) {
	if ip := net.ParseIP(host); ip != nil {
		return host, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for {
		ips, err := net.DefaultResolver.LookupIP(ctx, "ip", host)
		if err == nil && len(ips) > 0 {
			rank := func(ip net.IP) int {
				n := 0
				if ip.IsLoopback() {
					n += 2
				}
				if ip.To4() == nil {
					n++
				}
				return n
			}
			return slices.MinFunc(ips, func(a, b net.IP) int { return cmp.Compare(rank(a), rank(b)) }).String(), nil
		}
		if retry.Sleep(ctx, 250*time.Millisecond) != nil {
			return "", fmt.Errorf("%s: %w", host, err)
		}
	}
}

// resolveAll replaces each name among the targets with all its addresses. It returns the others despite an error.
func resolveAll(
	ctx context.Context, targets []string, lookup func(ctx context.Context, host string) ([]string, error),
) (addresses []string, err error) {
	for _, target := range targets {
		host, port, splitErr := net.SplitHostPort(target)
		if splitErr != nil || net.ParseIP(host) != nil { // memberlist reports a malformed address
			addresses = append(addresses, target)
			continue
		}
		ips, lookupErr := lookup(ctx, host)
		err = errors.Join(err, lookupErr)
		for _, ip := range ips {
			addresses = append(addresses, net.JoinHostPort(ip, port))
		}
	}
	return addresses, err
}

// onlyItself reports whether all targets resolve to this broker and no other.
func (g *Membership) onlyItself(ctx context.Context, targets []string) bool {
	local := g.serf.LocalMember()
	own := []net.IP{local.Addr}
	if host, _, err := SplitHostPort(g.opt.Listen); err == nil {
		ip := net.ParseIP(host)
		if ip != nil && !ip.IsUnspecified() {
			own = append(own, ip)
		} else if all, err := net.InterfaceAddrs(); err == nil { // the broker listens on every address
			for _, a := range all {
				if n, ok := a.(*net.IPNet); ok {
					own = append(own, n.IP)
				}
			}
		}
	}
	return leadsOnlyTo(ctx, targets, own, int(local.Port), net.DefaultResolver.LookupIP)
}

// leadsOnlyTo reports whether every target has the given port and resolves only to addresses in the slice own. It
// returns false if a name cannot be resolved.
func leadsOnlyTo(ctx context.Context, targets []string, own []net.IP, port int, lookup func(ctx context.Context, network, host string) ([]net.IP, error)) bool {
	for _, target := range targets {
		host, p, err := SplitHostPort(target)
		if err != nil || p != port {
			return false
		}
		ips, err := lookup(ctx, "ip", host)
		if err != nil || len(ips) == 0 {
			return false
		}
		for _, ip := range ips {
			if !slices.ContainsFunc(own, ip.Equal) {
				return false
			}
		}
	}
	return true
}
