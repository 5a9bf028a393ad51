package gossip

import (
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// memberlist tells only its log that it cannot read what another broker sends. logFilter reads the log's lines, says in words what is wrong, and
// passes all others on.
type logFilter struct {
	g    *Membership
	next io.Writer
}

// encryptionErrors are parts of memberlist's messages, and what they mean. The first one that fits counts.
var encryptionErrors = []struct{ line, means string }{
	{"remote error: no installed keys", "it does not have the key with which this broker encrypts gossip: the first in balsa.gossip.keys.location"},
	{"remote error: remote state is encrypted", "it does not take encrypted gossip: restart it with balsa.cluster.security=accept before others send"},
	{"remote error: encryption is configured", "it requires encrypted gossip: this broker needs balsa.cluster.security=send before others require"},
	{"no installed keys", "its gossip is encrypted with a key that this broker does not have in balsa.gossip.keys.location"},
	{"remote state is encrypted", "it encrypts gossip: this broker needs balsa.cluster.security=accept before others send"},
	{"encryption is configured", "it does not encrypt gossip, and this broker requires that (balsa.cluster.security)"},
	{"decrypt packet failed", "it does not encrypt gossip, and this broker requires that (balsa.cluster.security)"},
	{"failed to decode indirect ping request", "its gossip is encrypted with a key that this broker does not have"},
}

func (s logFilter) Write(p []byte) (int, error) {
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

// sender finds whom a line of memberlist's log is about. The port of a stream that the other side opened says nothing.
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

// recordMismatch notes that gossip with an address fails, and logs that once a minute.
func (g *Membership) recordMismatch(from, means string) {
	err := fmt.Errorf("no gossip with the broker at %s: %s", from, means)
	g.mu.Lock()
	g.refused = refusal{err: err, at: time.Now()}
	g.mu.Unlock()
	if g.mismatches.Add("the broker at "+from, means) {
		g.log.Error("Broker refused", "err", err)
	}
}

// Incompatible says with whom this broker could not gossip in the last seconds, and why.
func (g *Membership) Incompatible() map[string]string { return g.mismatches.Recent() }
