package server

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/config"
)

const publishedPorts = "balsa.published.ports"

// watchPublishedPorts warns about each value of balsa.published.ports that may send clients to the wrong address.
func (s *Server) watchPublishedPorts(node *cluster.Node) {
	tick := time.NewTicker(2 * time.Second) // node.Changed may fire before the configuration changes.
	defer tick.Stop()
	for previous := ""; ; {
		problem := publishedPortsProblem(s.o.Config, node.Config())
		if problem != "" && problem != previous {
			s.o.Logger.Warn("clients of a published port may receive the wrong address", "err", problem)
		}
		previous = problem
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			return
		}
	}
}

// publishedPortsProblem returns the reason why balsa.published.ports does not apply, or "".
func publishedPortsProblem(static, current *config.Broker) string {
	given, _ := static.Get(publishedPorts)
	value, _ := current.Get(publishedPorts)
	switch {
	case given != "" && given != value:
		return fmt.Sprintf("the stored value %q overrides %s=%s; change it with balsa config set",
			value, publishedPorts, given)
	case value == "":
		return ""
	case current.AdvertiseMode() != config.AdvertiseContainer:
		return publishedPorts + " has no effect, because balsa.advertise.mode is " + current.AdvertiseMode() +
			"; put the host's port into advertised.listeners"
	}
	ports := translatedPorts(current)
	for _, entry := range config.SplitList(value) {
		if slices.Contains(ports, entry[strings.LastIndexByte(entry, ':')+1:]) {
			return ""
		}
	}
	return fmt.Sprintf("%s=%s has no effect on this broker, because no entry ends with one of the ports %v",
		publishedPorts, value, ports)
}

// translatedPorts returns the advertised ports to which listener.View applies.
func translatedPorts(b *config.Broker) (ports []string) {
	for _, l := range b.AdvertisedListeners() {
		_, address, _ := strings.Cut(l, "://")
		if host, port, _ := net.SplitHostPort(address); host == "127.0.0.1" {
			ports = append(ports, port)
		}
	}
	gateways, _ := b.RocketMQListeners()
	for _, l := range gateways {
		if l.AdvertisedHost == "127.0.0.1" {
			ports = append(ports, cmp.Or(l.AdvertisedPort, portOf(l.Gateway)))
		}
	}
	return ports
}
