package main

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"

	"github.com/balsa-broker/balsa/integration/harness"
)

// The suite of RabbitMQ's Go client for AMQP 1.0 expects port 5672 to admit anonymous clients and also to check
// passwords and tokens. A listener of Balsa does one or the other, so the suite runs in two parts.
const (
	rabbitMQAMQPModule  = "github.com/rabbitmq/rabbitmq-amqp-go-client"
	rabbitMQAMQPPackage = rabbitMQAMQPModule + "/pkg/rabbitmqamqp"

	// specsWithSASL matches the specs that test passwords and tokens.
	specsWithSASL = `OAuth2 Tests (OAuth2 Connection|Setting OAuth2)|AMQP SASLTypePlain connection|` +
		`AMQP connection should success in different vhosts|` +
		`should fail with user_1 does not have the grant for /`

	dialsOtherHosts = "it dials other hosts"
	withACLs        = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
)

// rabbitMQAMQP is the part with anonymous clients and client certificates.
var rabbitMQAMQP = suite{
	pkg: rabbitMQAMQPPackage, module: pinnedModule,
	env:  func(*harness.Cluster, options) []string { return nil },
	http: "127.0.0.1:15672",
	amqp: "127.0.0.1:5672",
	set: []string{
		"balsa.amqp.listen=PLAINTEXT://127.0.0.1:5672,SSL://127.0.0.1:5671", "ssl.client.auth=requested",
		withACLs, "super.users=User:ANONYMOUS",
	},
	configure: useSuiteCertificates,
	prepare:   prepareRabbitMQAMQP,
	specs: &ginkgoSuite{omitted: []omission{
		{specsWithSASL, "it runs in the suite rabbitmq-amqp-sasl"},
		{`AMQP TLS connection should fail with error`, dialsOtherHosts},
		{`should connect to the one correct uri and fails the others`, dialsOtherHosts},
		{`should fail due of wrong Host`, dialsOtherHosts},
		{`should fails with all the wrong uris`, dialsOtherHosts},
		{`Environment with strategy should success`, dialsOtherHosts},
	}},
}

// rabbitMQAMQPWithSASL is the part with passwords and OAuth tokens.
var rabbitMQAMQPWithSASL = suite{
	pkg: rabbitMQAMQPPackage, module: pinnedModule,
	env:  func(*harness.Cluster, options) []string { return nil },
	http: "127.0.0.1:15672",
	amqp: "127.0.0.1:5672",
	set: []string{
		"balsa.amqp.listen=SASL_PLAINTEXT://127.0.0.1:5672", "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
		"sasl.oauthbearer.expected.issuer=unit_test", "sasl.oauthbearer.expected.audience=rabbitmq",
		"sasl.oauthbearer.clock.skew.seconds=0", "balsa.http.security=plaintext",
		// The tokens have no subject, and their scopes grant everything. Balsa takes permissions from ACLs instead.
		"sasl.oauthbearer.sub.claim.name=iss", withACLs, "super.users=User:ANONYMOUS;User:unit_test",
	},
	patch:     asymmetricTokens,
	configure: trustTokenKey,
	prepare:   prepareRabbitMQAMQP,
	specs:     &ginkgoSuite{only: specsWithSASL},
}

// asymmetricTokens makes the suite sign its tokens with Ed25519, because Balsa does not accept a shared secret (HS256).
// It also rounds their expiry up instead of down, so that a token for one second does not expire at once.
var asymmetricTokens = &patch{
	module: rabbitMQAMQPModule, file: "pkg/rabbitmqamqp/oauth2_test.go", imports: "crypto/ed25519",
	old: `jwt.SigningMethodHS256, claims)
	token.Header["kid"] = "token-key"

	// Sign and get the complete encoded token as a string using the secret
	tokenString, err := token.SignedString(decodedKey)`,
	new: `jwt.SigningMethodEdDSA, claims)
	token.Header["kid"] = "token-key"
	claims["exp"] = jwt.NewNumericDate(duration.Add(time.Second))
	tokenString, err := token.SignedString(ed25519.NewKeyFromSeed(decodedKey[:ed25519.SeedSize]))`,
}

// trustTokenKey gives the brokers the public half of the key that asymmetricTokens derives from the suite's secret.
func trustTokenKey(_ context.Context, o *harness.Options) error {
	secret, err := base64.StdEncoding.DecodeString("abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGH")
	if err != nil {
		return err
	}
	public := ed25519.NewKeyFromSeed(secret[:ed25519.SeedSize]).Public().(ed25519.PublicKey)
	keys := fmt.Appendf(nil, `{"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "token-key", "x": %q}]}`,
		base64.RawURLEncoding.EncodeToString(public))
	file := filepath.Join(o.Dir, "jwks.json")
	o.Set = append(o.Set, "sasl.oauthbearer.jwks.endpoint.url=file://"+file)
	return os.WriteFile(file, keys, 0o600)
}

// useSuiteCertificates gives the brokers the test certificates that come with the suite. They expire in February 2035.
func useSuiteCertificates(ctx context.Context, o *harness.Options) error {
	module, err := moduleDir(ctx, pinnedModule, rabbitMQAMQPPackage)
	if err != nil {
		return err
	}
	dir := filepath.Join(module, ".ci", "certs")
	var keystore []byte
	for _, name := range []string{"server_localhost_key.pem", "server_localhost_certificate.pem"} {
		pem, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		keystore = append(keystore, pem...)
	}
	file := filepath.Join(o.Dir, "server.pem")
	o.Set = append(o.Set,
		"ssl.keystore.location="+file, "ssl.truststore.location="+filepath.Join(dir, "ca_certificate.pem"))
	return os.WriteFile(file, keystore, 0o600)
}

// prepareRabbitMQAMQP creates the users, virtual hosts and permissions of the suite's .ci/ubuntu/definitions.json.
func prepareRabbitMQAMQP(ctx context.Context, c *harness.Cluster) error {
	const certified = "O=client,CN=localhost"
	return putAll(ctx, c, [][2]string{
		{"users/guest", `{"password": "guest", "tags": "administrator"}`},
		{"users/user_1", `{"password": "user_1", "tags": "administrator"}`},
		{"users/" + certified, `{"password": "unused", "tags": "administrator"}`},
		{"vhosts/vhost_user_1", `{}`},
		{"vhosts/tls", `{}`},
		{"permissions/%2F/guest", everything},
		{"permissions/vhost_user_1/guest", everything},
		{"permissions/tls/guest", everything},
		{"permissions/vhost_user_1/user_1", everything},
		{"permissions/%2F/" + certified, everything},
		{"permissions/tls/" + certified, everything},
	})
}
