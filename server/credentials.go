package server

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/trust"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/service/auth"
)

// FirstAdministrator is the name of the user that a cluster with a shared secret creates.
const FirstAdministrator = "admin"

// openKeeper finds the credentials with which this broker proves that it belongs to its cluster.
func (s *Server) openKeeper(ctx context.Context) (err error) {
	b := s.o.Config
	s.keeper, err = cluster.OpenKeeper(ctx, cluster.Options{
		Config: b, DataDir: b.DataDir(), FS: s.env.FS, GossipTransport: s.env.GossipTransport,
		Logger: loglevel.For(s.o.Logger, loglevel.Cluster),
	})
	if source, ok := errors.AsType[*trust.SourceError](err); ok {
		return secretError(source.File, source.Err)
	}
	if errors.Is(err, trust.ErrCredentialNeeded) {
		return &SettingError{Flag: "secure", Problem: err.Error()}
	}
	if err != nil {
		return explainStart(err, b)
	}
	s.keeper.SetClientHosts(certificateHosts(b, s.addresses))
	return nil
}

func secretError(file string, err error) error {
	return &SettingError{Flag: "set", Value: config.ClusterSecretSetting + "=" + file, Problem: err.Error()}
}

// certificateHosts returns the names and addresses by which clients may reach a broker.
func certificateHosts(b *config.Broker, a Addresses) []string {
	addresses := []string{a.Cluster, b.ClusterListen(), b.HTTPListen(), b.SchemaListen()}
	for _, l := range a.Kafka {
		addresses = append(addresses, l.Advertise)
	}
	for _, l := range b.ClientListeners() {
		addresses = append(addresses, l.Address)
	}
	hosts := append(b.CertificateHosts(), "localhost", "127.0.0.1", "::1")
	for _, address := range addresses {
		if host, _, err := net.SplitHostPort(address); err == nil && !isWildcard(address) {
			hosts = append(hosts, host)
		}
	}
	if name, err := os.Hostname(); err == nil {
		hosts = append(hosts, name)
	}

	// A certificate can hold only ASCII names.
	hosts = slices.DeleteFunc(hosts, func(host string) bool {
		return host == "" || strings.ContainsFunc(host, func(r rune) bool { return r > unicode.MaxASCII })
	})
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// derivesAdministrator reports whether this broker creates FirstAdministrator in a cluster that has never had a user.
func (s *Server) derivesAdministrator() bool {
	b := s.o.Config
	return b.ClusterSecret() != "" && b.FirstUsers() == "" && b.HasOwnLogin() && !s.keeper.JoinedWithToken()
}

// derivedAdministrator returns the changes that create FirstAdministrator. All brokers derive the same password.
func (s *Server) derivedAdministrator() (changes []meta.UserChange) {
	for _, mechanism := range []int8{meta.ScramSHA256, meta.ScramSHA512} {
		credential := auth.NewCredential(mechanism, s.keeper.FirstPassword())
		changes = append(changes,
			meta.UserChange{Name: FirstAdministrator, Mechanism: mechanism, Credential: &credential})
	}
	return changes
}

// FirstPassword returns the password that the cluster's secret has given FirstAdministrator, or "" if that user does
// not have it, or no longer. It is not public API.
func (s *Server) FirstPassword() string {
	if s.hasFirstPassword(s.image().User(FirstAdministrator)) {
		return s.keeper.FirstPassword()
	}
	return ""
}

// hasFirstPassword checks each mechanism, because the password may have been changed for only one of them.
func (s *Server) hasFirstPassword(user meta.User) bool {
	password := s.keeper.FirstPassword()
	for mechanism, credential := range user {
		if password != "" && auth.PasswordIs(meta.User{mechanism: credential}, password) {
			return true
		}
	}
	return false
}

// Authority returns the certificate of the cluster's own CA as PEM text. It is not public API.
func (s *Server) Authority() ([]byte, error) { return s.keeper.Authority() }

// brokerCredentials provides the HTTP routes on the credentials of brokers.
type brokerCredentials struct{ s *Server }

func (c brokerCredentials) Authority() ([]byte, error) { return c.s.Authority() }

func (c brokerCredentials) NewToken(lifetime time.Duration) (api.JoinToken, error) {
	return c.s.keeper.NewToken(lifetime)
}

func (c brokerCredentials) Status(ctx context.Context) (api.BrokerCredentials, error) {
	n := c.s.node.Load()
	if n == nil {
		return api.BrokerCredentials{}, errStarting
	}
	return n.Credentials.Status(ctx), nil
}

func (c brokerCredentials) Rotate(ctx context.Context) (api.BrokerCredentials, error) {
	n := c.s.node.Load()
	if n == nil {
		return api.BrokerCredentials{}, errStarting
	}
	old, until := n.Image().OldPassword(FirstAdministrator)
	if c.s.FirstPassword() != "" || (time.Now().Before(until) && c.s.hasFirstPassword(old)) {
		return api.BrokerCredentials{}, errors.New("the first password of the user admin is still valid, and a " +
			"former broker could get a join token with it; run `balsa user password admin --generate` first")
	}
	return n.Credentials.Rotate(ctx)
}
