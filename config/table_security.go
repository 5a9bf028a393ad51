package config

// standardAuthorizer is the only authorizer that Balsa implements.
const standardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"

// olderAuthorizers are its names in Kafka with ZooKeeper.
var olderAuthorizers = []string{"kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"}

// passwordRow defines a setting for the password of a key or store. Secrets are never stored in the metadata, so only
// the static value applies.
func passwordRow(name, doc string) *Setting {
	s := nullRow(name, Password, PerBroker, doc+" A dynamic value is ignored.")
	s.Sensitive = true
	return s.any().perListener()
}

// pemRow defines a setting whose value is PEM text. It is static, because secrets are never stored in the metadata.
func pemRow(name, doc string) *Setting {
	s := nullRow(name, Password, ReadOnly, doc)
	s.Sensitive = true
	return s.any().perListener()
}

// perListener marks a setting that can be set for one listener, as listener.name.NAME.SETTING. NAME is in lower case.
func (s *Setting) perListener() *Setting {
	s.prefixed = true
	return s
}

// securitySettings cover encryption, authentication and authorization; see docs/security.md. Older versions accepted
// any value for the settings that come from Kafka, so checkSecurity validates a value only if a listener uses it.
var securitySettings = []*Setting{
	nullRow("ssl.keystore.location", String, PerBroker, "A PEM or PKCS#12 file with a private key and its certificate chain.").any().perListener(),
	nullRow("balsa.ssl.certificate.location", String, PerBroker, "A file with the certificate chain, as certificate managers write it. Use it with balsa.ssl.key.location instead of a key store.").any().perListener(),
	nullRow("balsa.ssl.key.location", String, PerBroker, "A file with the private key for balsa.ssl.certificate.location.").any().perListener(),
	brokerRow("ssl.keystore.type", String, PerBroker, "PEM",
		"Whatever the value, the broker detects PEM or PKCS#12 from the file. JKS "+
			"files are not supported.").differs("JKS", "Balsa does not read Java's JKS format.").any().perListener(),
	nullRow("ssl.truststore.location", String, PerBroker, "A PEM, DER or PKCS#12 file with the CA certificates that sign the certificates of clients and of other brokers.").any().perListener(),
	brokerRow("ssl.truststore.type", String, PerBroker, "PEM", "Like ssl.keystore.type, but for the trust store.").differs("JKS", "Balsa does not read Java's JKS format.").any().perListener(),
	pemRow("ssl.keystore.key",
		"A private key as PEM text. Use it with ssl.keystore.certificate.chain instead of a key store."),
	pemRow("ssl.keystore.certificate.chain", "The certificate chain for ssl.keystore.key, as PEM text."),
	pemRow("ssl.truststore.certificates", "The CA certificates as PEM text, instead of ssl.truststore.location."),
	passwordRow("ssl.key.password", "The password of an encrypted private key."),
	passwordRow("ssl.keystore.password", "The password of a PKCS#12 key store."),
	passwordRow("ssl.truststore.password", "The password of a PKCS#12 trust store."),
	brokerRow("ssl.client.auth", String, PerBroker, "none",
		"Whether clients must present a certificate: none, requested or required. A SASL_SSL listener ignores this setting unless it is set as `listener.name.NAME.ssl.client.auth`.").
		any().perListener(),
	brokerRow("ssl.enabled.protocols", List, PerBroker, "TLSv1.2,TLSv1.3", "The TLS versions that clients may use.").any().perListener(),
	brokerRow("ssl.principal.mapping.rules", String, ReadOnly, "DEFAULT",
		"Rules that map the subject of a client certificate to a user name: `RULE:pattern/replacement/[LU],...,DEFAULT`. The first matching rule applies.").any().perListener(),
	brokerRow("sasl.enabled.mechanisms", List, PerBroker, "SCRAM-SHA-256,SCRAM-SHA-512",
		"The enabled SASL mechanisms, out of SCRAM-SHA-256, SCRAM-SHA-512, PLAIN and OAUTHBEARER.").differs("GSSAPI", "Balsa has no Kerberos.").any().perListener(),
	brokerRow("sasl.server.max.receive.size", Int, ReadOnly, "65536", "The maximum size of a request before the client has authenticated. It is capped at 1 MiB.").
		differs("524288", "Authentication requests are small.").any().perListener(),
	nullRow("sasl.oauthbearer.jwks.endpoint.url", String, ReadOnly, "The https or file URL of the key set (JWKS) that verifies OAuth tokens. OAUTHBEARER requires it.").any().perListener(),
	brokerRow("sasl.oauthbearer.jwks.endpoint.refresh.ms", Long, ReadOnly, "60000",
		"How often the broker reloads the key set (JWKS).").
		differs("3600000", "A withdrawn key works until the next reload.").any().perListener(),
	brokerRow("sasl.oauthbearer.clock.skew.seconds", Int, ReadOnly, "30", "The allowed difference between the clocks of the token issuer and the broker.").any().perListener(),
	brokerRow("sasl.oauthbearer.expected.audience", List, ReadOnly, "", "A token must name one of these audiences. OAUTHBEARER requires it.").any().perListener(),
	nullRow("sasl.oauthbearer.expected.issuer", String, ReadOnly, "A token must come from this issuer. OAUTHBEARER requires it.").any().perListener(),
	brokerRow("sasl.oauthbearer.allow.unverified.audience", Boolean, ReadOnly, "false", "Whether to accept tokens for any audience if sasl.oauthbearer.expected.audience is not set.").any().perListener(),
	brokerRow("sasl.oauthbearer.allow.unverified.issuer", Boolean, ReadOnly, "false", "Whether to accept tokens from any issuer if sasl.oauthbearer.expected.issuer is not set.").any().perListener(),
	brokerRow("sasl.oauthbearer.sub.claim.name", String, ReadOnly, "sub", "The token claim that holds the user name.").any().perListener(),
	brokerRow("connections.max.reauth.ms", Long, ReadOnly, "0",
		"How often a Kafka client must re-authenticate. With 0, it must do so only before its token expires.").
		any().perListener(),
	brokerRow("connection.failed.authentication.delay.ms", Int, ReadOnly, "100", "How long the broker delays its response to a failed authentication. It is capped at 10 s.").any(),

	brokerRow("authorizer.class.name", String, ReadOnly, "",
		"Set it to deny every client, even an anonymous one, what no ACL allows. "+
			"Stored ACLs are enforced without it, and a new cluster with logins denies its users by default. "+
			"The older `AclAuthorizer` and `SimpleAclAuthorizer` mean the same.").
		with(authorizerClass()),
	brokerRow("super.users", String, ClusterWide, "", "Users who bypass all ACLs, separated by semicolons: `User:admin;User:CN=ops`.").with(superUsers()),
	brokerRow("allow.everyone.if.no.acl.found", Boolean, ClusterWide, "false", "Whether every user may access a resource that has no ACLs.").any(),
	brokerRow("balsa.authorizer.dry.run", Boolean, ClusterWide, "false",
		"Whether to allow every request and only log those that the ACLs would deny. "+
			"Once a dynamic value has ended a dry run, a static value no longer starts one.").any(),

	nullRow(ClusterSecretSetting, String, ReadOnly,
		"A file with the cluster's shared secret, of at least 32 characters, or with a join token. A broker derives "+
			"or fetches its credentials with it when it first joins. `--secure FILE` sets it.").any(),
	brokerRow("balsa.ssl.hosts", List, ReadOnly, "",
		"Further host names and IP addresses for the certificate that a broker issues to itself, such as that of a "+
			"load balancer. The advertised hosts, the machine's name and loopback are always included.").any(),
	brokerRow("balsa.ssl.lifetime.ms", Long, ReadOnly, "7776000000",
		"How long the certificates that a broker issues to itself are valid. The broker renews them after a third of "+
			"this time.").with(between(1000, 315360000000)),
	brokerRow(ClusterSecuritySetting, String, ReadOnly, "auto",
		"Encryption of inter-broker traffic and gossip. With `auto`, the brokers create credentials and require "+
			"them from each other as soon as the cluster has a secret or requires a login. The other values are for "+
			"your own certificates and gossip keys. `plaintext` uses none. `accept` accepts both kinds of "+
			"traffic and sends plaintext. `send` accepts both and sends encrypted. `require` allows only encrypted "+
			"traffic. Brokers can communicate if their values are at most one step apart, so change it by one step "+
			"per rolling restart.").with(oneOf("auto", "plaintext", "accept", "send", "require")),
	nullRow("balsa.gossip.keys.location", String, ReadOnly, "A file with the gossip encryption keys, in base64, one per line. The first key encrypts, and all keys decrypt.").any(),
	brokerRow("balsa.http.security", String, ReadOnly, "plaintext",
		"The security of the HTTP port. If it is not set and the cluster requires a login anywhere, the port "+
			"requires one too, and also accepts TLS. "+
			"`plaintext` has none. `tls` encrypts. `login` encrypts and requires "+
			"authentication for every path except /healthz and /readyz. "+
			"`plaintext-login` requires the same without encryption, so passwords are readable on the network.").
		with(oneOf("plaintext", "tls", "login", "plaintext-login")),
	nullRow("balsa.first.users.location", String, ReadOnly,
		"A file with the cluster's initial users, in the format of `balsa user create --print`. The broker that bootstraps the cluster reads the file, but only if the cluster has never had users.").any(),
}
