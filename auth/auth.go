// Package auth says who the clients of a broker are and what they may do. The front doors (broker, amqp, admin) share it.
package auth

import (
	"context"
	"log/slog"
	"net"
	"net/netip"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// Anonymous is the principal of clients that did not log in.
const Anonymous = "User:ANONYMOUS"

// Identity is a client as a broker knows it after the login. Host is its address as ACLs have it.
type Identity struct {
	Principal string // User:NAME
	Host      string
	// Operator says that the client may do everything, whatever it is called: it came by the broker's local socket, or is a broker.
	Operator bool
}

// IdentityFrom is a client that has not logged in.
func IdentityFrom(remote net.Addr) Identity {
	return Identity{Principal: Anonymous, Host: HostOf(remote)}
}

// HostOf is the address of a client as ACLs have it.
func HostOf(remote net.Addr) string {
	return hostOf(remote.String())
}

func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return NormalHost(address)
}

// NormalHost gives one spelling to an IP address: Java writes IPv6 addresses in full. Another text stays as it is.
func NormalHost(host string) string {
	if a, err := netip.ParseAddr(host); err == nil {
		return a.Unmap().String()
	}
	return host
}

// Options of a Guard.
type Options struct {
	Config func() *config.Broker // in force now
	Image  func() *meta.Image    // the newest metadata
	Logger *slog.Logger          // nil: nothing is logged
	// AwaitLease waits until Image includes every completed change. Nil: it always does.
	AwaitLease func(context.Context) error
}

// Guard is what the front doors of a broker ask. All methods are safe for concurrent use.
type Guard struct {
	o       Options
	log     *slog.Logger
	granted granted
	denied  denialCache
	audit   audit

	certificates certificates
	handshakes   seldom // those that failed

	cores     cores
	passwords *passwords
	sessions  sessions
	tokens    tokens
	logins    *prometheus.CounterVec
	failures  audit // of logins
}

// Open makes a guard that lets everybody do everything.
func Open() *Guard {
	c, img := config.Default(), meta.NewImage()
	return New(Options{Config: func() *config.Broker { return c }, Image: func() *meta.Image { return img }})
}

// New makes the guard of a broker.
func New(o Options) *Guard {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return &Guard{o: o, log: o.Logger, cores: newCores(), passwords: newPasswords(), logins: newLoginCounter()}
}
