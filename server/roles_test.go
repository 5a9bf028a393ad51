package server_test

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

func (c company) must(_ any, err error) {
	c.t.Helper()
	testkit.Must(c.t, err)
}

func TestARoleAppliesToOpenConnections(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "shop")
	lead, ctx := c.as("shop-lead"), c.context()
	c.addUser(kadm.NewClient(lead), "ann")
	c.addRules(kadm.NewClient(lead), everything().Allow("Role:dev"))
	c.fill(lead, "orders", "first")
	c.must(c.amqpAs("shop-lead").QueueDeclare("jobs", true, false, false, false, nil))
	c.must(apiOf(lead).CreateRole(ctx, "", "dev"))
	c.must(apiOf(lead).AddRoleMember(ctx, "", "dev", "ann"))

	producer, channel := c.as("ann", kgo.DefaultProduceTopic("orders")), c.amqpAs("ann")
	testkit.Must(t, producer.ProduceSync(ctx, kgo.StringRecord("second")).FirstErr())
	deliveries, err := channel.Consume("jobs", "", false, false, false, false, nil)
	testkit.Must(t, err)

	c.must(apiOf(lead).RemoveRoleMember(ctx, "", "dev", "ann"))
	err = producer.ProduceSync(ctx, kgo.StringRecord("third")).FirstErr()
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("a former member's write has returned %v, want a denial", err)
	}
	testkit.Must(t, c.amqpAs("shop-lead").PublishWithContext(ctx, "", "jobs", false, false, amqp.Publishing{}))
	select {
	case _, delivered := <-deliveries:
		if delivered {
			t.Error("a former member has received a message, want its consumer to end")
		}
	case <-ctx.Done():
		t.Error("a former member's consumer continues, want it to end")
	}
}

func TestATeamsAdministratorManagesOnlyItsRoles(t *testing.T) {
	t.Parallel()
	c := startCompany(t, "shop", "bank")
	operator, lead, ctx := apiOf(c.operator()), apiOf(c.as("shop-lead")), c.context()
	c.addUser(kadm.NewClient(c.as("shop-lead")), "ann")
	for _, vhost := range []string{"/", "shop", "bank"} {
		c.must(operator.CreateRole(ctx, vhost, "dev"))
		c.must(operator.AddRoleMember(ctx, vhost, "dev", "bob"))
	}
	if list, err := lead.Roles(ctx, ""); err != nil || len(list) != 1 || list[0].VHost != "shop" {
		t.Errorf("the administrator lists %v (%v), want only the team's role", list, err)
	}

	errorOf := func(_ any, err error) error { return err }
	denied := func(who string, client api.Client, vhost string) {
		for request, err := range map[string]error{
			"list": errorOf(client.Roles(ctx, vhost)), "create": errorOf(client.CreateRole(ctx, vhost, "new")),
			"add":    errorOf(client.AddRoleMember(ctx, vhost, "dev", "ann")),
			"remove": errorOf(client.RemoveRoleMember(ctx, vhost, "dev", "bob")),
			"delete": errorOf(client.DeleteRole(ctx, vhost, "dev")),
		} {
			if !api.HasStatus(err, http.StatusForbidden) {
				t.Errorf("%s by %s in %q has returned %v, want a denial", request, who, vhost, err)
			}
		}
	}
	denied("a member", apiOf(c.as("ann")), "")
	for _, vhost := range []string{"/", "bank", "missing"} {
		denied("the administrator", lead, vhost)
	}

	for what, err := range map[string]error{
		"another team's user":  errorOf(lead.AddRoleMember(ctx, "", "dev", "@bank@bank-lead")),
		"another team's role":  errorOf(lead.CreateRole(ctx, "", "@bank@new")),
		"a team's member in /": errorOf(operator.AddRoleMember(ctx, "/", "dev", "ann")),
	} {
		if !api.HasStatus(err, http.StatusBadRequest) {
			t.Errorf("naming %s has returned %v, want status 400", what, err)
		}
	}
}

// bearer is an http.RoundTripper that sends a token.
type bearer string

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+string(b))
	return http.DefaultTransport.RoundTrip(r)
}

// newTokenIssuer returns the URL of a key set, and a function that signs the tokens of ann.
func newTokenIssuer(t *testing.T) (keys string, sign func(team string, groups ...string) string) {
	public, private, err := ed25519.GenerateKey(nil)
	testkit.Must(t, err)
	set, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: public}}})
	file := filepath.Join(t.TempDir(), "keys.json")
	testkit.Must(t, errors.Join(err, os.WriteFile(file, set, 0o600)))
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: private}, nil)
	testkit.Must(t, err)

	return "file://" + file, func(team string, groups ...string) string {
		claims, err := json.Marshal(map[string]any{
			"sub": "ann", "iss": "us", "aud": "balsa", "exp": time.Now().Add(time.Hour).Unix(),
			"team": team, "groups": groups,
		})
		testkit.Must(t, err)
		signed, err := signer.Sign(claims)
		testkit.Must(t, err)
		token, err := signed.CompactSerialize()
		testkit.Must(t, err)
		return token
	}
}

func TestClaimsSelectTheTeamAndTheGroupsInEveryProtocol(t *testing.T) {
	t.Parallel()
	keys, sign := newTokenIssuer(t)
	logins := loopback.Fixed(t)
	b := servertest.Start(t, map[string]string{
		"listeners":         "PLAINTEXT://" + loopback.Fixed(t) + ",SASL_PLAINTEXT://" + logins,
		"balsa.http.listen": loopback.Any(t), "balsa.http.security": "plaintext-login",
		"sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": keys,
		"sasl.oauthbearer.expected.issuer": "us", "sasl.oauthbearer.expected.audience": "balsa",
		"balsa.oauth.vhost.claim": "team", "balsa.oauth.groups.claim": "groups",
		"connection.failed.authentication.delay.ms": "0", "super.users": "User:ANONYMOUS",
	})
	c := company{managed{b, t}, logins}
	ctx := c.context()
	c.must(apiOf(c.operator()).Do(ctx, http.MethodPut, "/api/vhosts/shop", nil, nil))
	inside := c.operator(kgo.ClientID("@shop@test"))
	c.addRules(kadm.NewClient(inside), everything().Allow("Group:dev").Clusters())
	c.fill(inside, "orders", "first")

	for _, tc := range []struct {
		team, group string
		allowed     bool
	}{{"shop", "dev", true}, {"shop", "sales", false}, {"/", "dev", false}, {"missing", "dev", false}} {
		token := sign(tc.team, tc.group)
		producer := c.client(kgo.SeedBrokers(logins), kgo.SASL(oauth.Auth{Token: token}.AsMechanism()))
		_, kafkaErr := kadm.NewClient(producer).CreateTopic(ctx, 1, 1, nil, "new")
		_, httpErr := api.Client{Root: "http://" + b.HTTPAddress(), Transport: bearer(token)}.Roles(ctx, "")
		conn, amqpErr := amqp.Dial("amqp://" + url.UserPassword("", token).String() + "@" + logins)
		if amqpErr == nil {
			channel, err := conn.Channel()
			testkit.Must(t, err)
			_, amqpErr = channel.QueueDeclare("jobs", true, false, false, false, nil)
			_ = conn.Close()
		}
		for protocol, err := range map[string]error{"Kafka": kafkaErr, "HTTP": httpErr, "AMQP": amqpErr} {
			if (err == nil) != tc.allowed {
				t.Errorf("%s, with a token for %+v, has returned %v", protocol, tc, err)
			}
		}
	}
	topics, err := kadm.NewClient(c.operator()).ListTopics(ctx)
	if err != nil || !topics.Has("@shop@new") || topics.Has("new") {
		t.Errorf("the topics are %v (%v), want the new one only in the team", topics.Names(), err)
	}
}
