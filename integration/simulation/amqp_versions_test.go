//go:build linux

package simulation

import (
	"cmp"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/protocol/amqp10/amqp10test"
)

// The tests in this file run once for each version of AMQP.

// amqpClient is a connection named "app" with one channel or session, which uses the queue q.
type amqpClient struct {
	pass    func(size int) error // publishes a message and receives it
	refresh func(token string) error
	wait    func() error // returns the reason for which the broker closes the connection
	close   func()
}

func open091(conn net.Conn, user, password string) (*amqpClient, error) {
	c, err := rabbit.Open(conn, rabbit.Config{
		SASL:  []rabbit.Authentication{&rabbit.PlainAuth{Username: user, Password: password}},
		Vhost: vhost, Properties: rabbit.Table{"connection_name": "app"},
	})
	if err != nil {
		return nil, err
	}
	closed := c.NotifyClose(make(chan *rabbit.Error, 1))
	ch, err := c.Channel()
	if err != nil {
		return nil, err
	}
	deliveries, err := ch.Consume("q", "", false, false, false, false, nil)
	return &amqpClient{
		pass: func(size int) error {
			err := ch.Publish("", "q", false, false, rabbit.Publishing{Body: make([]byte, size)})
			return cmp.Or(err, (<-deliveries).Ack(false))
		},
		refresh: func(token string) error { return c.UpdateSecret(token, "") },
		close:   func() { _ = c.Close() },
		wait: func() error {
			select {
			case err := <-closed:
				return err
			case <-time.After(2 * time.Minute):
				return os.ErrDeadlineExceeded
			}
		},
	}, err
}

func open10(conn net.Conn, user, password string) (*amqpClient, error) {
	c, err := amqp10test.Open(conn, amqp10test.Options{User: user, Password: password, Name: "app"})
	if err != nil {
		return nil, err
	}
	link, err := c.Receiver("q")
	return &amqpClient{
		pass: func(size int) error {
			sent := c.Publish("q", amqp10test.Data(make([]byte, size)))
			d, err := link.Receive()
			link.Settle(d.ID, amqp10.Accepted)
			return cmp.Or(sent, err)
		},
		refresh: func(token string) error { return c.Manage(http.MethodPut, "/auth/tokens", []byte(token)) },
		close:   c.Close, wait: c.Wait,
	}, err
}

// amqpScene is one broker with the queue q and the users alice and bob.
type amqpScene struct {
	*tenant
	open func(conn net.Conn, user, password string) (*amqpClient, error)
}

const amqpPassword = "a long password"

func withBothVersions(t *testing.T, settings map[string]string, test func(amqpScene)) {
	for version, s := range map[string]amqpScene{"0-9-1": {open: open091}, "1.0": {open: open10}} {
		t.Run(version, func(t *testing.T) {
			o := Options{Seed: 1, Brokers: 1, Dir: tempDir(t), Policy: "fsync", SASL: true, Settings: settings}
			bubble(t, func(t *testing.T) {
				c := startCluster(t, o)
				s.tenant = &tenant{scene: scene{c, t}, host: c.net.Host("10.1.0.1"), broker: c.Brokers[0]}
				s.call(http.MethodPut, "/api/queues/%2F/q", object{"durable": true})
				for _, user := range []string{"alice", "bob"} {
					s.call(http.MethodPut, "/api/users/"+user, object{"password": amqpPassword, "tags": ""})
				}
				test(s)
			})
		})
	}
}

func (s amqpScene) dial(user, password string) (*amqpClient, error) {
	conn, err := s.host.Dial(s.t.Context(), s.broker.saslAddress())
	s.must(err)
	s.t.Cleanup(func() { _ = conn.Close() })
	return s.open(conn, user, password)
}

func (s amqpScene) mustDial(user, password string) *amqpClient {
	s.t.Helper()
	c, err := s.dial(user, password)
	s.must(err)
	return c
}

var plainLogin = map[string]string{"sasl.enabled.mechanisms": "PLAIN"}

func TestQuotasSlowAMQPClients(t *testing.T) {
	for _, quota := range []string{meta.QuotaProducerRate, meta.QuotaConsumerRate} {
		withBothVersions(t, plainLogin, func(s amqpScene) {
			s.kafka = []*clientConn{s.connect(s.broker.kafkaAddress())}
			s.askAll(&kmsg.AlterClientQuotasRequest{Version: 1, Entries: []kmsg.AlterClientQuotasRequestEntry{{
				Entity: []kmsg.AlterClientQuotasRequestEntryEntity{
					{Type: "user", Name: new("alice")}, {Type: "client-id", Name: new("app")},
				},
				Ops: []kmsg.AlterClientQuotasRequestEntryOp{{Key: quota, Value: 1000}},
			}}})
			for _, user := range []string{"alice", "bob"} {
				c, began := s.mustDial(user, amqpPassword), time.Now()
				for range 50 {
					s.must(c.pass(2000))
				}
				// A quota permits a burst of ten seconds, and at most twice its rate in the long run.
				if took := time.Since(began); (took > 40*time.Second) != (user == "alice") || took > 150*time.Second {
					s.t.Errorf("alice has a %s of 1 kB/s, and 100 kB of %s took %v", quota, user, took)
				}
				if quota == meta.QuotaConsumerRate {
					s.must(c.pass(100_000))
					began = time.Now()
					if s.must(c.refresh(amqpPassword)); time.Since(began) > time.Second {
						s.t.Errorf("the pause of deliveries has delayed a request by %v", time.Since(began))
					}
				}
				c.close()
			}
		})
	}
}

func TestLimitsCountBothAMQPVersionsTogether(t *testing.T) {
	withBothVersions(t, plainLogin, func(s amqpScene) {
		for _, limit := range []string{
			"vhost-limits/%2F/max-connections", "user-limits/alice/max-connections", "user-limits/alice/max-channels",
		} {
			s.call(http.MethodPut, "/api/"+limit, object{"value": 2})
			older := amqpScene{s.tenant, open091}.mustDial("alice", amqpPassword)
			newer := amqpScene{s.tenant, open10}.mustDial("alice", amqpPassword)
			// The library for AMQP 0-9-1 hides the reason why a connection is refused.
			_, err := s.dial("alice", amqpPassword)
			if !errors.Is(err, rabbit.ErrVhost) && !strings.Contains(fmt.Sprint(err), "limit") {
				s.t.Errorf("%s: a third client: %v", limit, err)
			}
			if strings.HasPrefix(limit, "user") {
				s.mustDial("bob", amqpPassword).close()
			}
			newer.close()
			s.mustDial("alice", amqpPassword).close()
			older.close()
			s.call(http.MethodDelete, "/api/"+limit, nil)
		}
	})
}

// newIssuer returns the settings with which a broker trusts a new issuer of OAuth tokens.
func newIssuer(t *testing.T) (settings map[string]string, sign func(user string, validFor time.Duration) string) {
	public, private, err := ed25519.GenerateKey(nil)
	testkit.Must(t, err)
	keys, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: public}}})
	file := filepath.Join(t.TempDir(), "keys.json")
	testkit.Must(t, errors.Join(err, os.WriteFile(file, keys, 0o600)))
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: private}, nil)
	testkit.Must(t, err)
	settings = map[string]string{
		"sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": "file://" + file,
		"sasl.oauthbearer.expected.issuer": "us", "sasl.oauthbearer.expected.audience": "balsa",
		"sasl.oauthbearer.clock.skew.seconds": "0",
	}
	return settings, func(user string, validFor time.Duration) string {
		expiry := jwt.NewNumericDate(time.Now().Add(validFor))
		claims := jwt.Claims{Subject: user, Issuer: "us", Audience: jwt.Audience{"balsa"}, Expiry: expiry}
		token, err := jwt.Signed(signer).Claims(claims).Serialize()
		testkit.Must(t, err)
		return token
	}
}

func TestTokenAsAMQPPassword(t *testing.T) {
	settings, sign := newIssuer(t)
	_, forge := newIssuer(t)
	withBothVersions(t, settings, func(s amqpScene) {
		expires := func(c *amqpClient, want time.Duration) {
			s.t.Helper()
			began := time.Now()
			err := c.wait()
			if took := time.Since(began); !strings.Contains(fmt.Sprint(err), "credential expired") ||
				(took-want).Abs() > 2*time.Second {
				s.t.Errorf("a token for %v ends after %v with %v", want, took, err)
			}
		}
		expires(s.mustDial("", sign("alice", time.Minute)), time.Minute)
		for _, validFor := range []time.Duration{10 * time.Second, 100 * time.Second} {
			c := s.mustDial("bob", sign("alice", time.Minute)) // only the token names the user
			s.must(c.refresh(sign("alice", validFor)))
			s.must(c.pass(1))
			expires(c, validFor)
		}

		invalid := map[string]string{"expired": sign("alice", -time.Minute), "forged": forge("alice", time.Hour)}
		for what, token := range invalid {
			_, err := s.dial("alice", token)
			if !errors.Is(err, rabbit.ErrCredentials) && !errors.Is(err, amqp10test.ErrLogin) {
				s.t.Errorf("a login with a token that is %s: %v", what, err)
			}
		}
		invalid["of another user"], invalid["a password"] = sign("bob", time.Hour), amqpPassword
		for what, token := range invalid {
			c := s.mustDial("bob", sign("alice", time.Hour))
			refused := c.refresh(token)
			if closed := c.wait(); refused == nil || !strings.Contains(fmt.Sprint(closed), "secret was refused") {
				s.t.Errorf("a new token that is %s: %v; the connection ends with %v", what, refused, closed)
			}
		}
	})
}
