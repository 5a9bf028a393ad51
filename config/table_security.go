package config

// standardAuthorizer is the only class that authorizer.class.name can name.
const standardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// passwordRow is the password of a listener's file. Secrets are never stored in the metadata, so only the static value applies.
func passwordRow(name, doc string) *Setting {
	s := nullRow(name, Password, PerBroker, doc+" Only the value from the configuration file, the environment or the command line applies.")
	s.Sensitive = true
	return s.any().perListener()
}

// perListener marks a setting that can be set for one listener, as listener.name.NAME.SETTING. NAME is in lower case.
func (s *Setting) perListener() *Setting {
	s.prefixed = true
	return s
}

// securitySettings are those of encryption, login and rights. docs/security.md explains them together. Balsa took Kafka's settings among them before
// they had an effect, with any value. So a value is judged only where a listener uses it (checkSecurity).
var securitySettings = []*Setting{
	nullRow("ssl.keystore.location", String, PerBroker, "A PEM or PKCS#12 file with a private key and its certificate chain.").any().perListener(),
	nullRow("balsa.ssl.certificate.location", String, PerBroker, "Instead of a keystore: the certificate chain, as certificate managers write it.").any().perListener(),
	nullRow("balsa.ssl.key.location", String, PerBroker, "The private key that belongs to balsa.ssl.certificate.location.").any().perListener(),
	brokerRow("ssl.keystore.type", String, PerBroker, "PEM", "PEM, PKCS12 or JKS. The format is detected from the file, which must be PEM or PKCS#12.").differs("JKS", "There is no Java here.").any().perListener(),
	nullRow("ssl.truststore.location", String, PerBroker, "A PEM, DER or PKCS#12 file with the CA certificates that sign the certificates of clients and of other brokers.").any().perListener(),
	brokerRow("ssl.truststore.type", String, PerBroker, "PEM", "As ssl.keystore.type, for the trust store.").differs("JKS", "There is no Java here.").any().perListener(),
	passwordRow("ssl.key.password", "The password of an encrypted private key."),
	passwordRow("ssl.keystore.password", "The password of a PKCS#12 key store."),
	passwordRow("ssl.truststore.password", "The password of a PKCS#12 trust store."),
	brokerRow("ssl.client.auth", String, PerBroker, "none",
		"Whether clients show a certificate: none, requested, required. For SASL_SSL only the value with the listener's prefix counts.").
		any().perListener(),
	brokerRow("ssl.enabled.protocols", List, PerBroker, "TLSv1.2,TLSv1.3", "The versions of TLS that clients may use.").any().perListener(),
	brokerRow("ssl.principal.mapping.rules", String, ReadOnly, "DEFAULT",
		"How the name in a client's certificate becomes a user: `RULE:pattern/replacement/[LU],...,DEFAULT`. The first rule that matches counts.").any().perListener(),
	brokerRow("sasl.enabled.mechanisms", List, PerBroker, "SCRAM-SHA-256,SCRAM-SHA-512",
		"How clients log in: SCRAM-SHA-256, SCRAM-SHA-512, PLAIN, OAUTHBEARER.").differs("GSSAPI", "Balsa has no Kerberos.").any().perListener(),
	brokerRow("sasl.server.max.receive.size", Int, ReadOnly, "65536", "The largest request before a client has logged in, 1 MiB at most.").
		differs("524288", "A login is small.").any().perListener(),
	nullRow("sasl.oauthbearer.jwks.endpoint.url", String, ReadOnly, "Where the keys that sign OAuth tokens are: an https or file URL. OAUTHBEARER requires it.").any().perListener(),
	brokerRow("sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, ReadOnly, "3600000", "How often those keys are fetched anew.").any().perListener(),
	brokerRow("sasl.oauthbearer.clock.skew.seconds", Int, ReadOnly, "30", "How far the clock of the token's issuer may be off.").any().perListener(),
	brokerRow("sasl.oauthbearer.expected.audience", List, ReadOnly, "", "A token must name one of these audiences. OAUTHBEARER requires it.").any().perListener(),
	nullRow("sasl.oauthbearer.expected.issuer", String, ReadOnly, "A token must come from this issuer. OAUTHBEARER requires it.").any().perListener(),
	brokerRow("sasl.oauthbearer.allow.unverified.audience", Boolean, ReadOnly, "false", "Accept tokens for any audience if no audience is expected.").any().perListener(),
	brokerRow("sasl.oauthbearer.allow.unverified.issuer", Boolean, ReadOnly, "false", "Accept tokens from any issuer if no issuer is expected.").any().perListener(),
	brokerRow("sasl.oauthbearer.sub.claim.name", String, ReadOnly, "sub", "The claim of a token that names the user.").any().perListener(),
	brokerRow("connections.max.reauth.ms", Long, ReadOnly, "0", "A Kafka client has to log in again after this time, and an AMQP connection ends if its password has changed; 0: never.").any().perListener(),
	brokerRow("connection.failed.authentication.delay.ms", Int, ReadOnly, "100", "How long the answer to a failed login takes, 10 s at most.").any(),

	brokerRow("authorizer.class.name", String, ReadOnly, "", "Who checks what users may do; empty: nobody, and every client may do everything.").
		with(authorizerClass()),
	brokerRow("super.users", String, ClusterWide, "", "Users who may do everything, with `;` between them: `User:admin;User:CN=ops`.").with(superUsers()),
	brokerRow("allow.everyone.if.no.acl.found", Boolean, ClusterWide, "false", "Whether everybody may use what no rule is about.").any(),
	brokerRow("balsa.authorizer.dry.run", Boolean, ClusterWide, "false", "Refuse nobody, and log who would be refused.").any(),

	brokerRow("balsa.cluster.security", String, ReadOnly, "plaintext",
		"Encryption between brokers (balsa.cluster.listen and gossip): plaintext; accept: both, and send plain text; send: both, and send encrypted; require: only encrypted. "+
			"Brokers whose values stand side by side in this list understand each other.").with(oneOf("plaintext", "accept", "send", "require")),
	nullRow("balsa.gossip.keys.location", String, ReadOnly, "A file with the keys that encrypt gossip, one in each line, in base64. The first encrypts, all decrypt.").any(),
	brokerRow("balsa.http.security", String, ReadOnly, "plaintext",
		"The HTTP port: plaintext; tls: encrypted, without login; login: encrypted, and every path but /healthz and /readyz asks for a user.").
		with(oneOf("plaintext", "tls", "login")),
	nullRow("balsa.first.users.location", String, ReadOnly,
		"A file with users, as `balsa user create --print` writes them. The broker that founds the cluster reads it, unless the cluster has had users.").any(),
}
