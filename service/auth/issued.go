package auth

import (
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/config"
)

// HasCertificate reports whether a listener can serve TLS, with a key store of its own or with the certificate that the
// cluster's CA has issued. The listener need not be configured for TLS.
func (g *Guard) HasCertificate(listener string) bool {
	return g.o.Config().TLS(listener).HasKeyStore() || g.issuedFor(listener) != ""
}

// issuedFor returns the key and the certificate from the cluster's CA as PEM text, or "" if the cluster has no CA or
// the listener has its own key store.
func (g *Guard) issuedFor(listener string) string {
	if g.o.Issued == nil || listener == config.ClusterName || g.o.Config().TLS(listener).HasKeyStore() {
		return ""
	}
	pem, err := g.o.Issued()
	if err != nil {
		g.log.Error("the broker has no certificate for clients", "err", err)
	}
	return pem
}

// settingsOf returns the configuration from which a listener's certificates are read.
func (g *Guard) settingsOf(listener string) *config.Broker {
	if pem := g.issuedFor(listener); pem != "" {
		return g.o.Config().WithKeyPair(listener, pem)
	}
	return g.o.Config()
}

// renewed reports whether the cluster's CA has issued a newer certificate than the one in c.
func (g *Guard) renewed(listener string, c *credentials) bool {
	pem := g.issuedFor(listener)
	return pem != "" && pem != c.from.KeyText
}

// checkListenerFiles reads the files of a listener. One without a key store has at most a trust store.
func checkListenerFiles(b *config.Broker, listener string) error {
	if !b.TLS(listener).HasKeyStore() {
		_, err := readTruststore(b, listener)
		return err
	}
	_, err := readCredentials(b, listener, nil)
	return err
}

// listenersInUse returns the listeners that are configured for TLS, and those that have served it nevertheless.
func (g *Guard) listenersInUse() []string {
	g.certificates.mu.Lock()
	defer g.certificates.mu.Unlock()
	all := slices.AppendSeq(g.o.Config().EncryptedListeners(), maps.Keys(g.certificates.byListener))
	slices.Sort(all)
	return slices.Compact(all)
}
