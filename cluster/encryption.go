package cluster

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/transport"
	"github.com/balsa-broker/balsa/cluster/trust"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Security returns how a broker encrypts its traffic with other brokers.
func (n *Node) Security(id int32) api.Security {
	own := securityTag(n.opt.Keeper.Stage())
	if id == n.self {
		refused := n.mux.Insecure()
		maps.Copy(refused, n.gossip.Incompatible())
		return api.Security{
			Cluster: own, Refused: refused, Automatic: n.opt.Keeper.Automatic(), Waiting: n.Credentials.Waiting(),
		}
	}
	if m, ok := n.gossip.Member(id); (ok && m.Alive) || own == "" {
		return api.Security{Cluster: m.Security}
	}
	return api.Security{Cluster: api.SecurityUnknown}
}

func checkSecurity(o *Options) error {
	if o.Config.OwnBrokerCredentials() && (o.ServerTLS == nil || o.ClientTLS == nil) {
		return errors.New("cluster: balsa.cluster.security needs certificates")
	}
	return nil
}

// OpenKeeper finds the credentials of the broker that will start with these options. It uses only Config, DataDir, FS,
// Logger and GossipTransport.
func OpenKeeper(ctx context.Context, o Options) (*trust.Keeper, error) {
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	return trust.Open(ctx, trust.Options{
		Config: o.Config, FS: o.FS, DataDir: o.DataDir, Logger: o.Logger,
		DialToken: func(address string, timeout time.Duration) (net.Conn, error) {
			return gossip.DialToken(o.GossipTransport, address, timeout)
		},
	})
}

// secureTransport sets how connections between brokers are encrypted. The address is the advertised one.
func secureTransport(t *transport.Options, o *Options, address string) {
	if !o.Config.OwnBrokerCredentials() {
		host, _, _ := net.SplitHostPort(address)
		o.Keeper.SetClusterHost(host)
		t.ServerTLS, t.ClientTLS, t.Credentials = o.Keeper.ServerTLS, o.Keeper.ClientTLS, o.Keeper
		return
	}
	switch o.Config.ClusterSecurity() {
	case api.SecurityAccept:
		t.ServerTLS = o.ServerTLS
	case api.SecuritySend:
		t.ServerTLS, t.ClientTLS = o.ServerTLS, o.ClientTLS
	case api.SecurityRequire:
		t.ServerTLS, t.ClientTLS, t.RequireTLS = o.ServerTLS, o.ClientTLS, true
	}
}

// gossipEncryption returns the settings of gossip with the operator's keys. In plaintext mode the keys are ignored even
// if they are configured, because the cluster may be in the middle of enabling or disabling encryption.
func gossipEncryption(o *Options, log *slog.Logger) gossip.Encryption {
	c := o.Config
	if !c.OwnBrokerCredentials() {
		if c.GossipKeys() != "" {
			log.Warn("balsa.gossip.keys.location has no effect unless balsa.cluster.security is accept, send or " +
				"require, and there is no shared secret")
		}
		return gossip.Encryption{}
	}
	keys := gossipKeys(nil, c.ClusterSecurity())
	return gossip.Encryption{KeyFile: c.GossipKeys(), Send: keys.Send, Require: keys.Require}
}

// gossipKeys says what gossip does with its keys at a stage.
func gossipKeys(all [][]byte, stage string) gossip.Keys {
	require := stage == api.SecurityRequire
	return gossip.Keys{All: all, Send: require || stage == api.SecuritySend, Require: require}
}

// announceSecurity tells the other brokers this broker's stage.
func (n *Node) announceSecurity(stage string) {
	if err := n.gossip.SetSecurity(securityTag(stage)); err != nil && n.ctx.Err() == nil {
		n.log.Warn("Announcing the encryption between brokers", "err", err)
	}
}

// securityTag returns the stage to publish in a gossip tag. It returns "" for plaintext, because space for gossip tags
// is limited.
func securityTag(stage string) string {
	if stage != api.SecurityPlain {
		return stage
	}
	return ""
}
