package neterr

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// Fault classifies a TLS failure.
type Fault int

// The failures that a user can fix.
const (
	OtherFault         Fault = iota
	UnknownAuthority         // the peer's certificate is signed by an untrusted CA
	WrongHost                // the peer's certificate is for other hosts
	OutOfDate                // the peer's certificate has expired or is not valid yet
	NoTLS                    // the peer does not speak TLS
	CertificateWanted        // the peer requires a client certificate
	CertificateRefused       // the peer rejected our certificate
)

// TLSError is a TLS failure with a readable explanation.
type TLSError struct {
	Fault Fault
	text  string
	err   error
}

func (e *TLSError) Error() string { return e.text }
func (e *TLSError) Unwrap() error { return e.err }

// alerts explains the peer's TLS alerts. The keys are Go's error texts, because the alert values are not exported.
var alerts = map[string]struct {
	fault Fault
	text  string
}{
	"certificate required":          {CertificateWanted, "the other side requires a client certificate"},
	"bad certificate":               {CertificateRefused, "the other side rejected the certificate, or requires one"},
	"unsupported certificate":       {CertificateRefused, "the other side does not accept this kind of certificate"},
	"revoked certificate":           {CertificateRefused, "the other side says that the certificate is revoked"},
	"expired certificate":           {CertificateRefused, "the other side says that the certificate has expired"},
	"unknown certificate":           {CertificateRefused, "the other side rejected the certificate"},
	"unknown certificate authority": {CertificateRefused, "the other side does not trust the certificate's CA"},
	"protocol version not supported": {
		OtherFault, "the other side supports none of our TLS versions",
	},
	"handshake failure": {OtherFault, "the two sides have no cipher suite in common, or the other side requires a client certificate"},
}

func ofTLS(err error) (*TLSError, bool) {
	if e, ok := errors.AsType[*TLSError](err); ok {
		return e, true
	}
	if fault, text := faultOf(err); text != "" {
		return &TLSError{fault, text, err}, true
	}
	return nil, false
}

func faultOf(err error) (Fault, string) {
	if e, ok := errors.AsType[x509.UnknownAuthorityError](err); ok && e.Cert != nil {
		return UnknownAuthority, fmt.Sprintf("no trusted CA has signed the certificate of %s; its issuer is %s",
			subject(e.Cert), cmp.Or(e.Cert.Issuer.String(), "unnamed"))
	}
	if e, ok := errors.AsType[x509.HostnameError](err); ok {
		if c := e.Certificate; len(c.DNSNames)+len(c.IPAddresses) == 0 && c.Subject.CommonName != "" {
			return OtherFault, fmt.Sprintf("the certificate %s has no subject alternative name (SAN), and the common name (CN) does not count as a host; "+
				"it must be replaced by one with the SAN %s", c.Subject, e.Host)
		}
		return WrongHost, fmt.Sprintf("the certificate is not for %s, but for %s", e.Host, strings.Join(hosts(e.Certificate), ", "))
	}
	if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && e.Reason == x509.Expired {
		if time.Now().Before(e.Cert.NotBefore) {
			return OutOfDate, fmt.Sprintf("the certificate of %s is valid from %s on, and this machine's clock shows %s", subject(e.Cert), date(e.Cert.NotBefore), date(time.Now()))
		}
		return OutOfDate, fmt.Sprintf("the certificate of %s expired on %s", subject(e.Cert), date(e.Cert.NotAfter))
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return NoTLS, "the other side does not speak TLS"
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" && op.Err != nil {
		alert := strings.TrimPrefix(op.Err.Error(), "tls: ")
		if known, ok := alerts[alert]; ok {
			return known.fault, known.text
		}
		return OtherFault, "the other side aborted TLS: " + alert
	}
	return OtherFault, ""
}

func date(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 UTC") }

func subject(c *x509.Certificate) string {
	if c.Subject.CommonName != "" {
		return c.Subject.CommonName
	}
	return strings.Join(hosts(c), ", ")
}

// hosts lists the first few hosts that a certificate is valid for.
func hosts(c *x509.Certificate) []string {
	const most = 10
	out := append([]string(nil), c.DNSNames...)
	for _, ip := range c.IPAddresses {
		out = append(out, ip.String())
	}
	switch {
	case len(out) == 0:
		return []string{"no host"}
	case len(out) > most:
		return append(out[:most], "...")
	}
	return out
}
