package auth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
)

const (
	// HandshakeTime limits a TLS handshake.
	HandshakeTime = 10 * time.Second
	// seldomInterval is how often the same line about one address is logged, because clients retry.
	seldomInterval = time.Minute
	// seldomReasons bounds the different reasons that are logged for one address in an interval. Many clients can share an address.
	seldomReasons = 20
	// seldomLines bounds the reasons that are logged for all addresses in an interval.
	seldomLines = 1000
)

// seldom lets each line about an address through once in an interval.
type seldom struct {
	mu    sync.Mutex
	since time.Time
	lines map[[2]string]bool // host and reason
	hosts map[string]int     // the number of lines about each host
}

// may reports whether a line may be logged. The result last is true if the line uses up a limit, so that later lines are left out.
func (s *seldom) may(host, reason string) (may, last bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); now.Sub(s.since) > seldomInterval {
		s.since, s.lines, s.hosts = now, map[[2]string]bool{}, map[string]int{}
	}
	line := [2]string{host, reason}
	if s.lines[line] || s.hosts[host] >= seldomReasons || len(s.lines) >= seldomLines {
		return false, false
	}
	s.lines[line] = true
	s.hosts[host]++
	return true, s.hosts[host] == seldomReasons || len(s.lines) == seldomLines
}

// Refused logs in words why a connection ends before its client can send requests. It logs each reason once a minute for each address.
func (g *Guard) Refused(remote net.Addr, listener string, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, context.Canceled) || errors.Is(err, net.ErrClosed) {
		g.log.Debug("a client went before it had connected", "remote", remote.String(), "listener", listener)
		return
	}
	reason := inWords(g.o.Config(), listener, err)
	may, last := g.handshakes.may(HostOf(remote), reason)
	if !may {
		return
	}
	fields := []any{"remote", remote.String(), "listener", listener, "reason", reason}
	if last {
		fields = append(fields, "note", "further reasons of this minute are not logged")
	}
	g.log.Warn("closing a connection", fields...)
}

// alerts are what a client says of the broker's certificate, in TLS's own words, and what to do about it.
var alerts = map[string]string{
	"unknown certificate authority": "the client does not know the authority that signed the broker's certificate; it needs the right CA file",
	"bad certificate":               "the client refuses the broker's certificate: it is not for the host that the client connects to, or the client has the wrong CA file",
	"unknown certificate":           "the client refuses the broker's certificate: it is not for the host that the client connects to, or the client has the wrong CA file",
	"expired certificate":           "the client says that the broker's certificate has expired; is the client's clock right?",
}

// inWords explains why a client could not connect.
func inWords(b *config.Broker, listener string, err error) string {
	var (
		verification *tls.CertificateVerificationError
		record       tls.RecordHeaderError
		remote       *net.OpError
	)
	switch {
	case errors.Is(err, protocol.ErrSpeaksTLS):
		return "the client speaks TLS to " + b.ProtocolName(listener)
	case errors.As(err, &record):
		return "the client speaks plain text to " + b.ProtocolName(listener)
	case errors.As(err, &verification):
		return refusedCertificate(verification)
	case errors.As(err, &remote) && remote.Op == "remote error":
		text := strings.TrimPrefix(remote.Err.Error(), "tls: ")
		if words := alerts[text]; words != "" {
			return words
		}
		return "the client ended the TLS handshake: " + text
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("the TLS handshake took longer than %s", HandshakeTime)
	}
	text := strings.TrimPrefix(err.Error(), "tls: ")
	if text == "client didn't provide a certificate" {
		return "the client shows no certificate, but ssl.client.auth is required"
	}
	return text
}

// refusedCertificate says what is wrong with a client's certificate.
func refusedCertificate(err *tls.CertificateVerificationError) string {
	if len(err.UnverifiedCertificates) == 0 {
		return err.Error()
	}
	c := err.UnverifiedCertificates[0]
	name := DistinguishedName(c.RawSubject)
	var unknown x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err.Err, &unknown):
		return fmt.Sprintf("the client's certificate %s is signed by %s, which ssl.truststore.location does not contain", name, DistinguishedName(c.RawIssuer))
	case errors.As(err.Err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Sprintf("the client's certificate %s is valid from %s to %s", name, date(c.NotBefore), date(c.NotAfter))
	}
	return fmt.Sprintf("the client's certificate %s: %s", name, err.Err)
}
