package cluster

import (
	"errors"
	"log/slog"
	"maps"

	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/config"
)

// Values of balsa.cluster.security, in the order in which a running cluster enables encryption. Brokers can communicate
// if their values are at most one step apart.
const (
	SecurityPlain   = "plaintext" // no encryption
	SecurityAccept  = "accept"    // accepts TLS and plaintext, sends plaintext
	SecuritySend    = "send"      // accepts TLS and plaintext, sends TLS
	SecurityRequire = "require"   // accepts and sends only TLS

	SecurityUnknown = "unknown"
)

// Security describes a broker's encryption of inter-broker traffic.
type Security struct {
	// Cluster is the broker's balsa.cluster.security. It is empty for plaintext and for older versions. It is
	// SecurityUnknown if the cluster is encrypted and receives no gossip from the broker.
	Cluster string `json:"cluster_security,omitempty"`
	// Refused maps each broker whose connection or gossip recently failed because of encryption or certificates to the
	// reason. It is set only for the local broker.
	Refused map[string]string `json:"refused,omitempty"`
}

// Security says how a broker encrypts its traffic with others.
func (n *Node) Security(id int32) Security {
	if id == n.self {
		refused := n.mux.Insecure()
		maps.Copy(refused, n.gossip.Incompatible())
		return Security{Cluster: securityTag(n.opt.Config), Refused: refused}
	}
	if m, ok := n.gossip.Member(id); (ok && m.Alive) || securityTag(n.opt.Config) == "" {
		return Security{Cluster: m.Security}
	}
	return Security{Cluster: SecurityUnknown}
}

func checkSecurity(o *Options) error {
	if o.Config.ClusterSecurity() != SecurityPlain && (o.ServerTLS == nil || o.ClientTLS == nil) {
		return errors.New("cluster: balsa.cluster.security needs certificates")
	}
	return nil
}

// secureTransport sets how connections between brokers are encrypted.
func secureTransport(t *transport.Options, o *Options) {
	switch o.Config.ClusterSecurity() {
	case SecurityAccept:
		t.ServerTLS = o.ServerTLS
	case SecuritySend:
		t.ServerTLS, t.ClientTLS = o.ServerTLS, o.ClientTLS
	case SecurityRequire:
		t.ServerTLS, t.ClientTLS, t.RequireTLS = o.ServerTLS, o.ClientTLS, true
	}
}

// gossipEncryption returns the encryption settings of gossip. In plaintext mode the keys are ignored even if they are
// configured, because the cluster may be in the middle of enabling or disabling encryption.
func gossipEncryption(c *config.Broker, log *slog.Logger) gossip.Encryption {
	s := c.ClusterSecurity()
	if s == SecurityPlain {
		if c.GossipKeys() != "" {
			log.Warn("gossip is not encrypted, and balsa.gossip.keys.location has no effect, while balsa.cluster.security is plaintext")
		}
		return gossip.Encryption{}
	}
	return gossip.Encryption{KeyFile: c.GossipKeys(), Send: s == SecuritySend || s == SecurityRequire, Require: s == SecurityRequire}
}

// securityTag returns the value to gossip. Plaintext is omitted, because space for gossip tags is limited.
func securityTag(c *config.Broker) string {
	if s := c.ClusterSecurity(); s != SecurityPlain {
		return s
	}
	return ""
}
