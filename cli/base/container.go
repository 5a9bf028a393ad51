package base

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
)

// localListener is a Kafka listener of a broker in this container.
type localListener struct{ protocol, address, advertised string }

// findContainerBrokers replaces the default address with those of the brokers in this container, if there are any.
// Their local sockets only supply the addresses. The command connects and authenticates like any other client.
func (a *Connector) findContainerBrokers(ctx context.Context) {
	if !container.Inside() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	var seeds []string
	a.routes = map[string]string{}
	for _, dir := range container.RunningBrokers() {
		settings, _ := localSettings(ctx, dir) // A broker that is starting, or is another user's, has no listeners.
		listeners := localListeners(settings)
		if len(listeners) == 0 {
			continue
		}
		l := slices.MinFunc(listeners, func(x, y localListener) int { return a.rank(x) - a.rank(y) })
		a.routes[l.advertised] = l.address // The advertised address may work only on the host.
		seed := l.address
		if a.tls != nil { // The certificate has the advertised name.
			seed = l.advertised
		}
		seeds = append(seeds, seed)
	}
	if len(seeds) > 0 {
		a.seeds = seeds
	}
}

// rank prefers a listener with the command's security protocol, and then the default address.
func (a *Connector) rank(l localListener) (rank int) {
	if l.protocol != cmp.Or(a.conf.Protocol, "PLAINTEXT") {
		rank = 2
	}
	if l.address != DefaultBrokers {
		rank++
	}
	return rank
}

// route returns the address to dial for a broker's address.
func (a *Connector) route(address string) string { return cmp.Or(a.routes[address], address) }

func localSettings(ctx context.Context, dataDir string) (settings []api.SettingStatus, _ error) {
	socket, err := FindSocket(dataDir)
	if err != nil {
		return nil, err
	}
	cl, err := DialLocal(ctx, socket, dialTimeout)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	body, _, err := Tunnel(cl).Raw(ctx, http.MethodGet, "/v1/config", 4<<20)
	if err == nil {
		err = json.Unmarshal(body, &settings)
	}
	return settings, err
}

func localListeners(settings []api.SettingStatus) (all []localListener) {
	lists := map[string][]string{}
	for _, s := range settings {
		if s.Value != nil {
			lists[s.Name] = config.SplitList(*s.Value)
		}
	}
	find := func(setting, listener, separator string) string {
		for _, entry := range lists[setting] {
			if name, value, _ := strings.Cut(entry, separator); strings.EqualFold(name, listener) {
				return value
			}
		}
		return ""
	}
	for _, entry := range lists["listeners"] {
		name, address, _ := strings.Cut(entry, "://")
		if host, port, _ := net.SplitHostPort(address); host == "" || net.ParseIP(host).IsUnspecified() {
			address = net.JoinHostPort("127.0.0.1", port)
		}
		protocol := strings.ToUpper(cmp.Or(find("listener.security.protocol.map", name, ":"), name))
		if !slices.Contains([]string{"SSL", "SASL_SSL", "SASL_PLAINTEXT"}, protocol) {
			protocol = "PLAINTEXT"
		}
		all = append(all, localListener{protocol, address, cmp.Or(find("advertised.listeners", name, "://"), address)})
	}
	return all
}
