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
	// logLimitInterval is how often the same reason is logged for one address. Clients retry, so most reasons repeat.
	logLimitInterval = time.Minute
	// maxReasonsPerHost limits the distinct reasons logged for one address per interval. Many clients can share an
	// address.
	maxReasonsPerHost = 20
	// maxLogLines limits the lines logged for all addresses per interval.
	maxLogLines = 1000
)

// logLimiter lets each combination of address and reason be logged once per interval. mu guards the other fields.
type logLimiter struct {
	mu    sync.Mutex
	since time.Time
	lines map[[2]string]bool // host and reason
	hosts map[string]int     // the number of lines about each host
}

// may reports whether a line may be logged. The result last is true if this line reaches a limit, so that further lines
// in the interval are suppressed.
func (s *logLimiter) may(host, reason string) (may, last bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); now.Sub(s.since) > logLimitInterval {
		s.since, s.lines, s.hosts = now, map[[2]string]bool{}, map[string]int{}
	}
	line := [2]string{host, reason}
	if s.lines[line] || s.hosts[host] >= maxReasonsPerHost || len(s.lines) >= maxLogLines {
		return false, false
	}
	s.lines[line] = true
	s.hosts[host]++
	return true, s.hosts[host] == maxReasonsPerHost || len(s.lines) == maxLogLines
}

// Refused logs why a connection was closed before its client could send requests. It logs each reason once a minute per
// address.
func (g *Guard) Refused(remote net.Addr, listener string, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, context.Canceled) || errors.Is(err, net.ErrClosed) {
		g.log.Debug("a client disconnected during the handshake", "remote", remote.String(), "listener", listener)
		return
	}
	reason := explainRefusal(g.o.Config(), listener, err)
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

// alerts explains the TLS alerts with which a client rejects the broker's certificate.
var alerts = map[string]string{
	"unknown certificate authority": "the client does not know the authority that signed the broker's certificate; it needs the right CA file",
	"bad certificate":               "the client refuses the broker's certificate: it is not for the host that the client connects to, or the client has the wrong CA file",
	"unknown certificate":           "the client refuses the broker's certificate: it is not for the host that the client connects to, or the client has the wrong CA file",
	"expired certificate":           "the client says that the broker's certificate has expired; is the client's clock right?",
}

// explainRefusal explains why a client could not connect.
func explainRefusal(b *config.Broker, listener string, err error) string {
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

// refusedCertificate describes what is wrong with a client's certificate.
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
