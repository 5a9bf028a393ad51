package auth

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// clientCertificate is the evidence of a client that has shown a certificate.
type clientCertificate struct {
	ofIssuer, ofAnyIssuer string // results of meta.CertificateID
}

func newClientCertificate(c *x509.Certificate) *clientCertificate {
	return &clientCertificate{meta.CertificateID(c.SerialNumber, c.RawIssuer), meta.CertificateID(c.SerialNumber, nil)}
}

func (c *clientCertificate) check(img *meta.Image, _ time.Time) (time.Time, error) {
	if img.IsRevoked(c.ofIssuer) || img.IsRevoked(c.ofAnyIssuer) {
		return time.Time{}, fmt.Errorf("the certificate with the serial number %s is revoked", c.ofAnyIssuer)
	}
	return time.Time{}, nil
}

// WithCertificate returns an identity whose sessions end when the client certificate of a connection is revoked. If
// there is none, it returns id.
func (id Identity) WithCertificate(state tls.ConnectionState) Identity {
	if len(state.PeerCertificates) > 0 {
		id.proof = &proof{evidence: newClientCertificate(state.PeerCertificates[0])}
	}
	return id
}

// refuseRevoked fails the handshake of a client whose certificate is revoked.
func (g *Guard) refuseRevoked(state tls.ConnectionState) error {
	if len(state.PeerCertificates) == 0 {
		return nil
	}
	_, err := newClientCertificate(state.PeerCertificates[0]).check(g.o.Image(), time.Now())
	return err
}
