package config

import (
	"maps"
	"strings"
	"time"
)

// Names of the settings on the credentials of brokers.
const (
	ClusterSecuritySetting = "balsa.cluster.security"
	ClusterSecretSetting   = "balsa.cluster.secret.location"
)

// NamedClusterSecurity returns the value that the operator has given balsa.cluster.security. It is empty if the broker
// follows its cluster.
func (b *Broker) NamedClusterSecurity() string {
	if value := b.v[ClusterSecuritySetting]; value != "auto" {
		return value
	}
	return ""
}

// ClusterSecurity is plaintext, accept, send or require, as far as the settings tell. A broker that follows its cluster
// may be at another stage, which api.Security reports.
func (b *Broker) ClusterSecurity() string {
	if named := b.NamedClusterSecurity(); named != "" {
		return named
	}
	if b.ClusterSecret() != "" {
		return "require"
	}
	return "plaintext"
}

// ClusterSecret is the path of the file with the cluster's shared secret or a join token, or empty.
func (b *Broker) ClusterSecret() string { return b.v[ClusterSecretSetting] }

// OwnBrokerCredentials reports whether the operator's certificates and gossip keys protect the traffic between brokers.
func (b *Broker) OwnBrokerCredentials() bool {
	return b.ClusterSecret() == "" && b.ClusterSecurity() != "plaintext"
}

// CertificateHosts are the further names and addresses in the certificate that the broker issues to itself.
func (b *Broker) CertificateHosts() []string { return SplitList(b.v["balsa.ssl.hosts"]) }

// CertificateLifetime is the validity of the certificates that the broker issues to itself.
func (b *Broker) CertificateLifetime() time.Duration { return b.ms("balsa.ssl.lifetime.ms") }

// HasKeyStore reports whether any setting names a key or a certificate of the listener.
func (t TLS) HasKeyStore() bool {
	return t.Keystore != "" || t.Certificate != "" || t.Key != "" || t.KeyText != "" || t.CertificateText != ""
}

// WithKeyPair returns a copy in which a listener has the key and the certificate that are in the given PEM text. The
// copy serves only to read the TLS settings of that listener.
func (b *Broker) WithKeyPair(listener, pem string) *Broker {
	with := *b
	with.v = maps.Clone(b.v)
	for _, name := range []string{"ssl.keystore.key", "ssl.keystore.certificate.chain"} {
		with.v[listenerPrefix+strings.ToLower(listener)+"."+name] = pem
	}
	return &with
}
