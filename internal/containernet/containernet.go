// Package containernet inspects the network of a container. docs/design/image.md explains its rules.
package containernet

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// link is an active network interface other than loopback. Its kind is empty if it is a network card.
type link struct{ name, kind string }

// CheckOwn returns nil if this process has a network of its own, and otherwise the reason to doubt that.
func CheckOwn() error {
	links, err := activeLinks()
	if err != nil {
		return fmt.Errorf("the network interfaces cannot be listed: %w", err)
	}
	if len(links) == 0 {
		return errors.New("the container has no network")
	}
	for _, l := range links {
		if !slices.Contains([]string{"veth", "netkit", "tun"}, l.kind) { // A tap device has the kind tun.
			return fmt.Errorf("the container seems to be on the host's network (it has the interface %s)", l.name)
		}
	}
	return nil
}

// route is a route to other machines. It has no gateway if they are on the same link.
type route struct {
	to      netip.Prefix
	gateway netip.Addr
}

// IsNeighbour reports whether a connection comes from another container on the same network, and not through a
// published port. It reads the routes each time, because a running container can be connected to more networks.
func IsNeighbour(local, remote netip.Addr) (bool, error) {
	if remote == local {
		return false, nil
	}
	routes, err := mainRoutes()
	onLink := slices.ContainsFunc(routes, func(r route) bool { return !r.gateway.IsValid() && r.to.Contains(remote) })
	return onLink && !slices.ContainsFunc(routes, func(r route) bool { return r.gateway == remote }), err
}
