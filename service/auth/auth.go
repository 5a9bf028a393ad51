// Package auth authenticates and authorizes a broker's clients. Packages kafka, amqp, rocketmq and admin share it.
package auth

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// Anonymous is the principal of unauthenticated clients.
const Anonymous = "User:ANONYMOUS"

// Identity is a client's principal and address. Host is in the format that ACLs use.
type Identity struct {
	Principal string // User:NAME
	Host      string
	// Operator grants all permissions, regardless of Principal. It is set for brokers and for clients of the local
	// socket.
	Operator bool
	// Groups has the groups of the client's token, as sorted principals with line breaks between them. It is a string
	// so that identities can be compared. See WithGroups.
	Groups string `json:",omitempty"`
	// NeedsRules denies the client what no rule allows, even if the cluster does not deny by default.
	NeedsRules bool `json:",omitempty"`

	// proof is how the client has authenticated, for Guard.Watch. It is nil if the client has not, or did so at another
	// broker.
	proof *proof
}

// provenIdentity returns the identity of a user who has just authenticated.
func provenIdentity(name, host string, e evidence) Identity {
	return Identity{Principal: userPrefix + name, Host: host, proof: &proof{evidence: e}}
}

func (id Identity) name() string { return strings.TrimPrefix(id.Principal, userPrefix) }

// IdentityFrom returns the identity of an unauthenticated client.
func IdentityFrom(remote net.Addr) Identity {
	return Identity{Principal: Anonymous, Host: HostOf(remote)}
}

// HostOf returns a client's address in the format that ACLs use.
func HostOf(remote net.Addr) string {
	return hostOf(remote.String())
}

func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return NormalHost(address)
}

// NormalHost normalizes an IP address, because Java writes IPv6 addresses in full. It returns other strings unchanged.
func NormalHost(host string) string {
	if a, err := netip.ParseAddr(host); err == nil {
		return a.Unmap().String()
	}
	return host
}

// Options of a Guard.
type Options struct {
	Config func() *config.Broker // the current configuration
	Image  func() *meta.Image    // the newest metadata
	Logger *slog.Logger          // may be nil
	// AwaitLease waits until Image includes every completed metadata change. It may be nil if Image is always current.
	AwaitLease func(context.Context) error
	// Issued returns the broker's current key and certificate from the cluster's CA as PEM text, or "". It may be nil.
	Issued func() (string, error)
}

// Guard authenticates and authorizes clients for all protocols. It is safe for concurrent use.
type Guard struct {
	o         Options
	log       *slog.Logger
	granted   granted
	denied    denialCache
	detours   detourCache
	permitted permissionCache
	audit     audit

	certificates certificates
	handshakes   logLimiter // limits the logging of failed handshakes

	cores     cores
	passwords *passwords
	sessions  sessions
	tokens    tokens
	logins    *prometheus.CounterVec
	failures  audit // failed authentications
}

// Open returns a guard that allows everything.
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
