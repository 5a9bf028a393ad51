package auth

// This file decides when an unauthenticated HTTP request may read messages or make changes, regardless of the ACLs. It
// applies to the console, /api and /v1.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/hostaddr"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const anonymousSetting = "balsa.console.anonymous.access"

// Audience is the kind of client that an HTTP route is meant for.
type Audience uint8

const (
	// Tools are the clients of /api and /v1. They often run on another machine and use a service name that the broker
	// does not know.
	Tools Audience = iota
	// Browsers are the clients of the console.
	Browsers
)

type httpPortKey struct{}

// FromHTTPPort marks the context of a request that arrived at the HTTP port. Requests without the mark came through a client listener,
// which has already applied its own authentication.
func FromHTTPPort(ctx context.Context) context.Context {
	return context.WithValue(ctx, httpPortKey{}, true)
}

// AdmitHTTP returns an error if a request may not read messages or make changes, regardless of the ACLs.
func (g *Guard) AdmitHTTP(r *http.Request, id Identity, audience Audience) error {
	if id.Principal != Anonymous || (audience == Tools && r.Context().Value(httpPortKey{}) == nil) {
		return nil
	}
	settings := g.o.Config()
	switch settings.ConsoleAnonymous() {
	case config.ConsoleNowhere:
		return errors.New("without a login the HTTP port shows no records and changes nothing (" + anonymousSetting + "=nowhere)")
	case config.ConsoleLoopback:
		exceedsListeners := (audience == Browsers && !settings.OpenListener()) || !couldSkipLogin(settings, r)
		if exceedsListeners && settings.RequiresLogin() {
			return errors.New("clients of this broker log in, and its HTTP port does not ask for that: " +
				"set balsa.http.security=login to see records and change things")
		}
		if exceedsListeners && audience == Tools {
			return errors.New("this broker serves clients only on its own machine, and so does its HTTP port; " +
				"set balsa.http.security=login, or " + anonymousSetting + "=everywhere to let everybody in")
		}
		if audience == Browsers && !fromThisMachine(r) && g.IsOwnHost(r) {
			return errors.New("without a login the console shows records and changes things only on the broker's own machine; " +
				"set balsa.http.security=login, or " + anonymousSetting + "=everywhere to let everybody who reaches this port")
		}
	}
	if audience == Browsers || mayBeWebPage(r) {
		return g.CheckHost(r)
	}
	return nil
}

// couldSkipLogin reports whether the sender of a request could also use Kafka or AMQP without a login.
func couldSkipLogin(settings *config.Broker, r *http.Request) bool {
	// A proxy in front of a broker without any login is a door that the operator has opened.
	local := fromThisMachine(r) || (hostaddr.IsLoopback(r.RemoteAddr) && !settings.RequiresLogin())
	return slices.ContainsFunc(settings.ClientListeners(), func(l config.Listener) bool {
		return settings.IsOpen(l) && (local || !hostaddr.IsLoopback(l.Address))
	})
}

// NeedsHTTPS reports whether a request must be refused because it is not encrypted. A port that has only inherited its
// login accepts both kinds of requests, but is no weaker than the client listeners.
func (g *Guard) NeedsHTTPS(r *http.Request) bool {
	settings := g.o.Config()
	return r.TLS == nil && settings.Door(config.HTTPName).Imposed && !hostaddr.IsLoopback(r.RemoteAddr) &&
		settings.EncryptsLogins()
}

// CheckHost returns an error unless the Host header of a request names this broker.
func (g *Guard) CheckHost(r *http.Request) error {
	if g.IsOwnHost(r) {
		return nil
	}
	return fmt.Errorf("%s is not a name of this broker; if it is to be one, add it to balsa.console.hosts",
		humanize.Name(hostaddr.Name(r.Host)))
}

var machineName = sync.OnceValue(func() string {
	name, _ := os.Hostname() // on failure the name is empty and matches no request
	return name
})

// IsOwnHost reports whether the Host header of a request names this broker. This check prevents DNS rebinding, in which
// another site points its own host name at the broker's address. A browser would treat the broker as part of that site,
// and only the Host header reveals the attack.
func (g *Guard) IsOwnHost(r *http.Request) bool {
	asked := strings.TrimSuffix(hostaddr.Name(r.Host), ".")
	b := g.o.Config()
	own := slices.Concat(b.ConsoleHosts(), b.AdvertisedListeners(), []string{machineName(), b.HTTPListen(), b.SchemaListen(), b.ClusterAdvertise(), b.GossipAdvertise()})
	if at, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		own = append(own, at.String())
	}
	return hostaddr.IsLoopback(asked) || slices.ContainsFunc(own, func(address string) bool {
		if _, rest, named := strings.Cut(address, "://"); named {
			address = rest
		}
		return asked != "" && strings.EqualFold(hostaddr.Name(address), asked)
	})
}

// privateSuffixes are the host name suffixes that cannot be registered in the public DNS.
var privateSuffixes = []string{".svc", ".local", ".internal", ".localhost", ".home.arpa", ".consul"}

// mayBeWebPage reports whether a request could come from a script on another site's web page. Browsers omit Origin and
// Sec-Fetch-Site from a same-origin GET over plain HTTP, but always send Accept-Language. Some tools also send
// Accept-Language, so that header is considered only for a host name that an attacker could own.
func mayBeWebPage(r *http.Request) bool {
	has := func(name string) bool { return r.Header[name] != nil }
	host := strings.ToLower(strings.TrimSuffix(hostaddr.Name(r.Host), "."))
	if _, err := netip.ParseAddr(host); err == nil {
		// DNS rebinding needs a host name, and cross-origin requests are refused elsewhere.
		return false
	}
	if has("Origin") || has("Sec-Fetch-Site") || has("Referer") {
		return true
	}
	private := !strings.Contains(host, ".") || slices.ContainsFunc(privateSuffixes, func(s string) bool { return strings.HasSuffix(host, s) })
	return !private && (has("Accept-Language") || strings.HasPrefix(r.UserAgent(), "Mozilla/"))
}

// fromThisMachine reports whether a request originated on the broker's machine. Requests through a local proxy do not
// qualify.
func fromThisMachine(r *http.Request) bool {
	proxied := slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via"}, func(h string) bool { return r.Header.Get(h) != "" })
	return !proxied && hostaddr.IsLoopback(r.RemoteAddr) && hostaddr.IsLoopback(r.Host)
}

// OpenAddresses lists the addresses at which other machines can use the broker without authenticating, and without
// being stopped by ACLs.
func (g *Guard) OpenAddresses() (addresses []string) {
	settings := g.o.Config()
	anonymous := Identity{Principal: Anonymous}
	if g.needsAllowRule(anonymous) && !g.Everything(anonymous) && !settings.AllowWithoutACL() {
		return nil
	}
	for _, l := range settings.ClientListeners() {
		if settings.IsOpen(l) && !hostaddr.IsLoopback(l.Address) {
			addresses = append(addresses, l.Address)
		}
	}
	_, login := settings.HTTPSecurity()
	for _, address := range []string{settings.HTTPListen(), settings.SchemaListen()} {
		if address == "" || login || hostaddr.IsLoopback(address) {
			continue
		}
		if g.AdmitHTTP(new(http.Request).WithContext(FromHTTPPort(context.Background())), Identity{Principal: Anonymous}, Tools) == nil {
			addresses = append(addresses, address)
		}
	}
	return addresses
}
