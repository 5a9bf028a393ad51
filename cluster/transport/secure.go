package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/neterr"
	"github.com/balsa-broker/balsa/internal/tlsconn"
)

// tlsHandshake is the first byte of a connection with TLS. A hello begins with a length below 2^24, whose first byte is 0.
const tlsHandshake = 0x16

// addressPause is how often an accepting broker retries looking up the address of a peer that has just started.
const addressPause = 20 * time.Millisecond

// lingerTime is how long a rejected peer has to read the reason.
const lingerTime = 300 * time.Millisecond

// insecure is an ErrRefused caused by encryption settings or a certificate.
type insecure struct{ why string }

func insecuref(format string, args ...any) error { return &insecure{fmt.Sprintf(format, args...)} }

func (e *insecure) Error() string { return ErrRefused.Error() + ": " + e.why }
func (e *insecure) Unwrap() error { return ErrRefused }

// currentTLS returns the result of Options.ServerTLS or Options.ClientTLS, or nil for plaintext.
func currentTLS(config func() *tls.Config) *tls.Config {
	if config == nil {
		return nil
	}
	return config()
}

// secureTo starts TLS on an outbound connection if it is enabled, and verifies the certificate against the dialed host.
func (m *Mux) secureTo(nc net.Conn, addr string) (net.Conn, error) {
	config := currentTLS(m.o.ClientTLS).Clone()
	if config == nil {
		return nc, nil
	}
	config.DynamicRecordSizingDisabled = true
	var err error
	if config.ServerName, _, err = net.SplitHostPort(addr); err != nil {
		return nil, err
	}
	e := newEncrypted(nc, bytes.NewReader(nil), config, tlsconn.Client)
	return e, m.handshakeTLS(e, config.ServerName)
}

// handshakeTLS performs the TLS handshake. host is the name that the peer's certificate must match, or empty on an
// inbound connection.
func (m *Mux) handshakeTLS(e *encrypted, host string) error {
	ctx, cancel := context.WithTimeout(m.ctx, m.o.HandshakeTimeout)
	defer cancel()
	if err := e.HandshakeContext(ctx); err != nil {
		return refusedTLS(err, host)
	}
	if shown := e.ConnectionState().PeerCertificates; len(shown) > 0 {
		e.peer = shown[0]
	}
	return nil
}

// secureFrom reads the first byte of an inbound connection to detect TLS, and performs the TLS handshake if needed. The
// hello must be read from the result rest, which on a plaintext connection includes that first byte.
func (m *Mux) secureFrom(nc net.Conn) (_ net.Conn, rest io.Reader, err error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(nc, first); err != nil {
		return nc, nil, fmt.Errorf("handshake: %w", err)
	}
	again := bytes.NewReader(first)
	if first[0] != tlsHandshake {
		return nc, io.MultiReader(again, nc), nil
	}
	config := currentTLS(m.o.ServerTLS)
	if config == nil {
		return nc, nil, insecuref("it encrypts, and this broker takes plain text only: if it is a broker, " +
			"restart this one with balsa.cluster.security=accept first")
	}
	e := newEncrypted(nc, again, config, tlsconn.Server)
	return e, e, m.handshakeTLS(e, "")
}

// authenticate checks that an inbound peer's certificate matches the host that its node ID advertises. This check
// rejects clients' certificates from the same CA, because they name no host. authenticate waits briefly for gossip to
// deliver the address of a broker that has just started or moved.
func (m *Mux) authenticate(nc net.Conn, node int32) error {
	if !m.accepts(nc) {
		return insecuref("broker %d admits only brokers with the cluster's credentials: start broker %d with the "+
			"shared secret, or with a token from `balsa cluster token`", m.o.Node, node)
	}
	e, ok := nc.(*encrypted)
	if !ok {
		if m.o.RequireTLS {
			return insecuref("broker %d takes encrypted connections only: restart broker %d with balsa.cluster.security=send", m.o.Node, node)
		}
		return nil
	}
	if e.peer == nil {
		return insecuref("broker %d shows no certificate", node)
	}
	end := time.NewTimer(m.o.HandshakeTimeout / 2) // the peer is waiting for the response
	defer end.Stop()
	for {
		addr, known := m.o.Resolve(node)
		host, _, err := net.SplitHostPort(addr)
		if known && err == nil && e.peer.VerifyHostname(host) == nil {
			return nil
		}
		select {
		case <-time.After(addressPause):
		case <-m.ctx.Done():
			return ErrClosed
		case <-end.C:
			if !known {
				return insecuref("broker %d does not know the address of broker %d, with which its certificate is compared: is it in the same gossip?", m.o.Node, node)
			}
			return insecuref("the certificate of broker %d is for %s, and its address is %s: it needs one for the host of balsa.cluster.advertise",
				node, hostsOf(e.peer), addr)
		}
	}
}

// lingerClose closes a rejected connection after draining it. Closing with unread data would send a reset, which could
// discard the reason before the peer reads it.
func lingerClose(nc net.Conn) {
	if t, ok := nc.(*net.TCPConn); ok && t.CloseWrite() == nil {
		_ = nc.SetReadDeadline(time.Now().Add(lingerTime))
		_, _ = io.CopyN(io.Discard, nc, readBufferBytes)
	}
	_ = nc.Close()
}

// hostsOf lists the host names and addresses in a certificate.
func hostsOf(c *x509.Certificate) string {
	hosts := c.DNSNames
	for _, ip := range c.IPAddresses {
		hosts = append(slices.Clip(hosts), ip.String())
	}
	if len(hosts) == 0 {
		return "no host (" + c.Subject.String() + ")"
	}
	return strings.Join(hosts, ", ")
}

// refusedTLS describes a failed TLS handshake as an ErrRefused, since the peer is alive. The text is the same for each
// attempt, so that it is logged only once. The argument host is the dialed host, or empty on an inbound connection.
func refusedTLS(err error, host string) error {
	return &insecure{describeTLSError(err, host)}
}

func describeTLSError(err error, host string) string {
	var (
		checked   *tls.CertificateVerificationError
		noRecord  tls.RecordHeaderError
		otherSide *net.OpError
	)
	switch {
	case errors.As(err, &checked) && len(checked.UnverifiedCertificates) > 0:
		return describeCertificateError(checked, host)
	case errors.As(err, &noRecord):
		return "it does not speak TLS"
	case errors.As(err, &otherSide) && otherSide.Op == "remote error":
		return "it refuses the certificate of this broker, and its log says why (" + strings.TrimPrefix(otherSide.Err.Error(), "tls: ") + ")"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return "the TLS handshake took too long"
	case host != "" && processGone(err):
		return "it ended the TLS handshake: it takes plain text only (restart it with balsa.cluster.security=accept first), or it has just stopped"
	}
	return "TLS handshake: " + strings.TrimPrefix(neterr.Cause(err).Error(), "tls: ")
}

func describeCertificateError(err *tls.CertificateVerificationError, host string) string {
	c := err.UnverifiedCertificates[0]
	whose := "its certificate, which is for " + hostsOf(c) + ","
	var (
		unknown x509.UnknownAuthorityError
		invalid x509.CertificateInvalidError
		name    x509.HostnameError
	)
	switch {
	case errors.As(err.Err, &unknown):
		return fmt.Sprintf("%s is signed by %s, an authority that ssl.truststore.location here does not contain", whose, c.Issuer)
	case errors.As(err.Err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Sprintf("%s is valid from %s to %s only", whose, c.NotBefore.UTC().Format(time.DateTime), c.NotAfter.UTC().Format(time.DateTime))
	case errors.As(err.Err, &name):
		return fmt.Sprintf("%s is not for %s, the host at which this broker reaches it", whose, host)
	}
	return whose + " is not valid: " + err.Err.Error()
}
