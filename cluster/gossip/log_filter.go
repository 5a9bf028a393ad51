package gossip

import (
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// logFilter intercepts memberlist's log, which is the only place where it reports encryption mismatches. It explains
// those lines, and passes all others on.
type logFilter struct {
	g    *Membership
	next io.Writer
}

// encryptionErrors maps parts of memberlist's messages to explanations. The first match is used.
var encryptionErrors = []struct{ line, means string }{
	{"remote error: no installed keys", "it does not have the key with which this broker encrypts gossip: the first in balsa.gossip.keys.location"},
	{"remote error: remote state is encrypted", "it does not accept encrypted gossip: restart it with " +
		"balsa.cluster.security=accept before others send"},
	{"remote error: encryption is configured", "it requires encrypted gossip: this broker needs balsa.cluster.security=send before others require"},
	{"no installed keys", "its gossip is encrypted with a key that this broker does not have: the shared secret or " +
		"balsa.gossip.keys.location differs, or the secret was rotated and a new broker needs `balsa cluster token`"},
	{"remote state is encrypted", "it encrypts gossip: this broker needs the cluster's secret or a token from " +
		"`balsa cluster token` (--secure FILE), or with own keys balsa.cluster.security=accept before others send"},
	{"encryption is configured", "it does not encrypt gossip, and this broker requires that (balsa.cluster.security)"},
	{"decrypt packet failed", "it does not encrypt gossip, and this broker requires that (balsa.cluster.security)"},
	{"failed to decode indirect ping request", "its gossip is encrypted with a key that this broker does not have"},
}

func (s logFilter) Write(p []byte) (int, error) {
	if s.g.leaving.Load() { // Closing the sockets fails the exchanges that are in progress.
		s.g.log.Debug("Leaving gossip", "line", strings.TrimSpace(string(p)))
		return len(p), nil
	}
	line := strings.ToLower(string(p))
	for _, m := range encryptionErrors {
		if !strings.Contains(line, m.line) {
			continue
		}
		if from, ok := sender(line); ok {
			s.g.recordMismatch(from, m.means)
			return len(p), nil
		}
	}
	return s.next.Write(p)
}

// sender extracts the peer's address from a line of memberlist's log. It drops the ephemeral port of an inbound stream.
func sender(line string) (string, bool) {
	if _, after, ok := strings.Cut(line, "failed to join "); ok {
		address, _, _ := strings.Cut(after, ": ")
		return address, true
	}
	_, after, ok := strings.Cut(line, " from=")
	if !ok {
		return "", false
	}
	address := strings.TrimSpace(after)
	if strings.Contains(line, "failed to receive") {
		host, _, err := net.SplitHostPort(address)
		return host, err == nil
	}
	return address, true
}

const processAt = "the process at "

// recordMismatch records that gossip with an address fails, and logs it once a minute. The peer is not called a
// broker, because a client with the wrong port causes the same errors.
func (g *Membership) recordMismatch(from, means string) {
	err := fmt.Errorf("no gossip with the process at %s: %s", from, means)
	g.mu.Lock()
	g.refused = refusal{err: err, at: time.Now()}
	g.mu.Unlock()
	if g.mismatches.Add(processAt+from, means) {
		g.log.Error("Broker refused", "err", err)
	}
}

// Incompatible returns the brokers with which gossip recently failed because of encryption, with the reasons.
func (g *Membership) Incompatible() map[string]string { return g.mismatches.Recent() }

// MismatchOf returns why gossip with a broker's last address recently failed because of encryption, or "".
func (g *Membership) MismatchOf(node int32) string {
	hint, known := g.Hint(node)
	if !known {
		return ""
	}
	return g.mismatches.Recent()[processAt+hint.Gossip]
}
