package trust

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/certs"
)

// Each broker holds the keys of both CAs and issues its own certificates, so a renewal needs no other broker. The
// certificates exist only in memory. The CA of the cluster port signs nothing else, so no client has a certificate that
// brokers accept.

// clockSkew is how far certificates are backdated, so that they are valid on a machine whose clock is behind.
const clockSkew = time.Hour

// issued is a certificate with its key. It is immutable.
type issued struct {
	pem  string
	pair tls.Certificate
	by   *x509.Certificate
	at   time.Time
}

// issuer keeps one certificate valid. mu guards the other fields.
type issuer struct {
	mu      sync.Mutex
	hosts   []string
	current *issued
}

func (i *issuer) setHosts(hosts []string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.hosts = hosts
	i.current = nil
}

// certificate returns the current certificate. It issues a new one after a third of the lifetime, if the CA has
// changed, or if the clock was set back.
func (k *Keeper) certificate(i *issuer, a *certs.Authority) (*issued, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	now := time.Now().Round(0) // peers compare with their wall clocks
	lifetime := k.o.Config.CertificateLifetime()
	if c := i.current; c != nil && c.by.Equal(a.Certificate) && !now.Before(c.at) && now.Sub(c.at) < lifetime/3 {
		return c, nil
	}

	// A certificate holds whole seconds, so the end is rounded up.
	name := pkix.Name{CommonName: fmt.Sprintf("broker %d", k.o.Config.NodeID())}
	pem, err := a.Issue(name, i.hosts, now.Add(-clockSkew), now.Add(lifetime+time.Second))
	if err != nil {
		return nil, fmt.Errorf("issuing the broker's certificate: %w", err)
	}
	pair, err := tls.X509KeyPair(pem, pem)
	if err != nil {
		return nil, err
	}
	i.current = &issued{pem: string(pem), pair: pair, by: a.Certificate, at: now}
	return i.current, nil
}

// SetClientHosts sets the names and addresses in the certificate for clients.
func (k *Keeper) SetClientHosts(hosts []string) { k.forClients.setHosts(hosts) }

// SetClusterHost sets the host at which other brokers reach this one.
func (k *Keeper) SetClusterHost(host string) { k.forBrokers.setHosts([]string{host}) }

// KeyPairForClients returns the key and the certificate that the broker shows to clients, as PEM text. The text changes
// with each renewal, and is empty if the cluster has no CA.
func (k *Keeper) KeyPairForClients() (string, error) {
	a := k.view.Load().clients
	if a == nil {
		return "", nil
	}
	c, err := k.certificate(&k.forClients, a)
	if err != nil {
		return "", err
	}
	return c.pem, nil
}

// Authority returns the certificate of the CA that clients must trust, as PEM text.
func (k *Keeper) Authority() ([]byte, error) {
	a := k.view.Load().clients
	if a == nil {
		return nil, errors.New("this cluster has no CA of its own: it is open, or uses your certificates")
	}
	certificate, _ := a.PEM()
	return certificate, nil
}

// ServerTLS returns the configuration for a connection from another broker, or nil if the broker takes only plaintext.
func (k *Keeper) ServerTLS() *tls.Config { return k.clusterTLS(api.SecurityAccept) }

// ClientTLS returns the configuration for a connection to another broker, or nil if the broker sends plaintext.
func (k *Keeper) ClientTLS() *tls.Config { return k.clusterTLS(api.SecuritySend) }

func (k *Keeper) clusterTLS(from string) *tls.Config {
	v := k.view.Load()
	if !reaches(k.stageOf(v), from) {
		return nil
	}
	own := func() (*tls.Certificate, error) {
		c, err := k.certificate(&k.forBrokers, v.authorities[0])
		if err != nil {
			return nil, err
		}
		return &c.pair, nil
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, DynamicRecordSizingDisabled: true,
		RootCAs: v.pool, ClientCAs: v.pool, ClientAuth: tls.RequireAndVerifyClientCert,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own() },
	}
}

// Presented returns the fingerprint of the credential that the broker presents, or "" while it sends plaintext.
func (k *Keeper) Presented() string {
	if v := k.view.Load(); reaches(k.stageOf(v), api.SecuritySend) {
		return v.presented
	}
	return ""
}

// Accepts reports whether a connection with another broker may still be used. The certificate is the peer's, or nil
// for plaintext. The handshake has verified that the CA which it names has signed it.
func (k *Keeper) Accepts(peer *x509.Certificate) bool {
	v := k.view.Load()
	if peer == nil {
		return k.stageOf(v) != api.SecurityRequire
	}
	return slices.ContainsFunc(v.authorities, func(a *certs.Authority) bool {
		return bytes.Equal(peer.RawIssuer, a.Certificate.RawSubject)
	})
}
