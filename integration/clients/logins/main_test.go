package logins

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// patience is how long a test waits for what must come: the machine may be busy.
const patience = 2 * time.Minute

func TestMain(m *testing.M) {
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// The users of the tests: one has a password, one a token, one a certificate.
const (
	passwordUser    = "alice"
	password        = "correct horse, battery"
	tokenUser       = "carol"
	certificateUser = "bob" // the principal is CN=bob
)

// secured is a cluster that encrypts, asks for a login by any mechanism and checks rights.
type secured struct {
	*harness.Cluster
	key *ecdsa.PrivateKey // signs tokens
}

// secure starts brokers. Each of the three users may use the topics, queues and groups whose names begin with its own name, and nothing else.
func secure(t *testing.T, brokers int, set ...string) *secured {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s := &secured{}
	var err error
	s.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testkit.Must(t, err)
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: s.key.Public(), KeyID: "test", Algorithm: string(jose.ES256)}}})
	testkit.Must(t, err)
	o := harness.Options{Nodes: brokers, Dir: t.TempDir(), Listeners: []string{"SASL_SSL", "SSL", "PLAINTEXT", steady}}
	jwks := filepath.Join(o.Dir, "keys.json")
	testkit.Must(t, os.WriteFile(jwks, keys, 0o600))
	o.Set = append([]string{
		"sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512,PLAIN,OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url=file://" + jwks,
		"sasl.oauthbearer.expected.issuer=test", "sasl.oauthbearer.expected.audience=balsa",
		"listener.name.ssl.ssl.client.auth=required", "listener.name.sasl_ssl.ssl.client.auth=requested",
		"listener.name.steady.connections.max.reauth.ms=0",
	}, set...)
	testkit.Must(t, o.Secure(ctx, certificateUser))
	s.Cluster = harness.StartForTest(t, o)
	s.admin(t, password, "user", "create", passwordUser, "--password-file", "-")
	for user, prefix := range map[string]string{passwordUser: passwordUser, tokenUser: tokenUser, "CN=" + certificateUser: certificateUser} {
		s.admin(t, "", "acl", "allow", user, "--producer", "--consumer", "--topic", prefix+"-", "--group", prefix+"-", "--prefix")
	}
	return s
}

func (s *secured) admin(t *testing.T, input string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	out, err := s.AsAdmin(ctx, input, args...)
	testkit.Must(t, err)
	return out
}

func (s *secured) file(name string) string { return filepath.Join(s.SecureDir(), name) }

// token is one for tokenUser. It holds for an hour.
func (s *secured) token() (string, error) {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: s.key, KeyID: "test"}}, nil)
	if err != nil {
		return "", err
	}
	return jwt.Signed(signer).Claims(jwt.Claims{Subject: tokenUser, Issuer: "test", Audience: jwt.Audience{"balsa"}, Expiry: jwt.NewNumericDate(time.Now().Add(time.Hour))}).Serialize()
}

// steady is like SASL_SSL, but its sessions do not end. kcat with librdkafka before 2.2 cannot log in again, and ends when all its connections do.
const steady = "STEADY"

// mechanism is a way to log in.
type mechanism string

const (
	scram256    mechanism = "SCRAM-SHA-256"
	scram512    mechanism = "SCRAM-SHA-512"
	plain       mechanism = "PLAIN"
	oauthBearer mechanism = "OAUTHBEARER"
	certificate mechanism = "certificate" // by the listener SSL; AMQP's clients call it EXTERNAL
)

// listener is the one by which Kafka's clients log in with a mechanism.
func (m mechanism) listener() string {
	if m == certificate {
		return "SSL"
	}
	return "SASL_SSL"
}

// topic is one that only the mechanism's user may use.
func (m mechanism) topic(library string) string {
	user := map[mechanism]string{certificate: certificateUser, oauthBearer: tokenUser}[m]
	if user == "" {
		user = passwordUser
	}
	return strings.ToLower(fmt.Sprintf("%s-%s-%s", user, library, m))
}
