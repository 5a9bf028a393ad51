package cluster

import (
	"errors"
	"log/slog"
	"maps"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/config"
)

// Security returns how a broker encrypts its traffic with other brokers.
func (pv *peerView) Security(id int32) api.Security {
	if id == pv.self {
		refused := pv.mux.Insecure()
		maps.Copy(refused, pv.gossip.Incompatible())
		return api.Security{Cluster: securityTag(pv.opt.Config), Refused: refused}
	}
	if m, ok := pv.gossip.Member(id); (ok && m.Alive) || securityTag(pv.opt.Config) == "" {
		return api.Security{Cluster: m.Security}
	}
	return api.Security{Cluster: api.SecurityUnknown}
}

func checkSecurity(o *Options) error {
	if o.Config.ClusterSecurity() != api.SecurityPlain && (o.ServerTLS == nil || o.ClientTLS == nil) {
		return errors.New("cluster: balsa.cluster.security needs certificates")
	}
	return nil
}

// secureTransport sets how connections between brokers are encrypted.
func secureTransport(t *transport.Options, o *Options) {
	switch o.Config.ClusterSecurity() {
	case api.SecurityAccept:
		t.ServerTLS = o.ServerTLS
	case api.SecuritySend:
		t.ServerTLS, t.ClientTLS = o.ServerTLS, o.ClientTLS
	case api.SecurityRequire:
		t.ServerTLS, t.ClientTLS, t.RequireTLS = o.ServerTLS, o.ClientTLS, true
	}
}

// gossipEncryption returns the encryption settings of gossip. In plaintext mode the keys are ignored even if they are
// configured, because the cluster may be in the middle of enabling or disabling encryption.
func gossipEncryption(c *config.Broker, log *slog.Logger) gossip.Encryption {
	s := c.ClusterSecurity()
	if s == api.SecurityPlain {
		if c.GossipKeys() != "" {
			log.Warn("gossip is not encrypted, and balsa.gossip.keys.location has no effect, while balsa.cluster.security is plaintext")
		}
		return gossip.Encryption{}
	}
	return gossip.Encryption{KeyFile: c.GossipKeys(), Send: s == api.SecuritySend || s == api.SecurityRequire, Require: s == api.SecurityRequire}
}

// securityTag returns the security mode to publish in a gossip tag. It returns "" for plaintext, because space for
// gossip tags is limited.
func securityTag(c *config.Broker) string {
	if s := c.ClusterSecurity(); s != api.SecurityPlain {
		return s
	}
	return ""
}
