package servertest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/service/auth"
)

const sharedSecret = "a shared secret of at least 32 characters\n"

// member holds the settings of a broker, with which it can be restarted.
type member map[string]string

func newMember(t *testing.T, more ...string) member {
	m := member(loopback.Broker(t))
	m["log.dirs"] = t.TempDir()
	m["balsa.cluster.listen"] = loopback.Fixed(t)
	return m.with(more...)
}

func (m member) with(more ...string) member {
	m = maps.Clone(m)
	for i := 0; i < len(more); i += 2 {
		m[more[i]] = more[i+1]
	}
	return m
}

// securedMember has the settings of --secure FILE, for a file with the given content.
func securedMember(t *testing.T, content string, more ...string) member {
	file := filepath.Join(t.TempDir(), "secret")
	testkit.Must(t, os.WriteFile(file, []byte(content), 0o600))
	return newMember(t, config.ClusterSecretSetting, file, "listeners", "SASL_SSL://"+loopback.Fixed(t),
		"super.users", "User:admin",
		"authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer").with(more...)
}

// startMembers starts a cluster of three brokers, and returns their settings too.
func startMembers(t *testing.T, settings func() member) (brokers []*Broker, members []member) {
	brokers = StartCluster(t, 3, func(id int) map[string]string {
		m := settings().with("node.id", fmt.Sprint(id))
		members = append(members, m)
		return m
	})
	return brokers, members
}

// refusal returns the error with which a broker does not start.
func refusal(t *testing.T, m member) string {
	t.Helper()
	s, err := server.Start(t.Context(), server.Options{Config: testbed.Config(t, m)})
	if err == nil {
		t.Fatalf("a broker has started with %v, want a refusal (stop: %v)", m, s.Stop())
	}
	return err.Error()
}

func clientTLS(t *testing.T, b *Broker) *tls.Config {
	authority, err := b.Authority()
	testkit.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	return &tls.Config{RootCAs: roots}
}

func login(t *testing.T, b *Broker, user, password string) []kgo.Opt {
	return []kgo.Opt{
		kgo.DialTLSConfig(clientTLS(t, b)), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()),
	}
}

func connect(t *testing.T, b *Broker, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.Address))...)
	testkit.Must(t, err)
	t.Cleanup(client.Close)
	return client
}

func apiOf(client *kgo.Client) api.Client { return operations.Client{Kafka: client}.API() }

func setPassword(t *testing.T, b *Broker, user, password string) {
	var changes []meta.UserChange
	for _, mechanism := range []int8{meta.ScramSHA256, meta.ScramSHA512} {
		credential := auth.NewCredential(mechanism, password)
		changes = append(changes, meta.UserChange{Name: user, Mechanism: mechanism, Credential: &credential})
	}
	testkit.Must(t, b.Services().Node.Admin.ChangeUsers(t.Context(), changes))
}

// load repeats writes until its test calls finish. No write may fail.
type load struct {
	t       *testing.T
	stopped atomic.Bool
	running sync.WaitGroup
	counts  []*atomic.Int64
}

func newLoad(t *testing.T) *load {
	l := &load{t: t}
	t.Cleanup(l.stop)
	return l
}

func (l *load) repeat(what string, write func(context.Context) error) {
	count := new(atomic.Int64)
	l.counts = append(l.counts, count)
	l.running.Go(func() {
		for !l.stopped.Load() {
			ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
			err := write(ctx)
			cancel()
			if err != nil {
				l.t.Errorf("%s after %d others: %v, want no error", what, count.Load(), err)
				return
			}
			count.Add(1)
		}
	})
	l.progress()
}

// produce writes to a new topic with three replicas.
func (l *load) produce(client *kgo.Client) {
	_, err := kadm.NewClient(client).CreateTopic(l.t.Context(), 3, 3, nil, "load")
	testkit.Must(l.t, err)
	l.repeat("a Kafka record", func(ctx context.Context) error {
		return client.ProduceSync(ctx, &kgo.Record{Topic: "load", Key: fmt.Append(nil, time.Now())}).FirstErr()
	})
}

// publish writes to a queue through one broker, which forwards the messages unless it leads the queue.
func (l *load) publish(b *Broker) {
	conn, err := amqp.Dial("amqp://" + b.Address)
	testkit.Must(l.t, err)
	l.t.Cleanup(func() {
		l.stop()
		_ = conn.Close()
	})
	channel, err := conn.Channel()
	testkit.Must(l.t, err)
	_, err = channel.QueueDeclare("jobs", true, false, false, false, nil)
	testkit.Must(l.t, errors.Join(err, channel.Confirm(false)))
	l.repeat("an AMQP message", func(ctx context.Context) error {
		confirm, err := channel.PublishWithDeferredConfirm("", "jobs", false, false, amqp.Publishing{})
		if err != nil {
			return err
		}
		if ok, err := confirm.WaitContext(ctx); !ok {
			return errors.Join(errors.New("not confirmed"), err)
		}
		return nil
	})
}

// progress waits until each writer has completed further writes.
func (l *load) progress() {
	for _, count := range l.counts {
		before := count.Load()
		testkit.Until(l.t, "the load continues", func() bool { return count.Load() > before+3 || l.t.Failed() })
	}
}

func (l *load) stop() {
	l.stopped.Store(true)
	l.running.Wait()
}

func (l *load) finish() {
	l.progress()
	l.stop()
}

// awaitRequire waits until the brokers refuse everything but the given generation, and all know that of each other.
func awaitRequire(t *testing.T, generation uint64, brokers ...*Broker) {
	t.Helper()
	testkit.UntilOK(t, "the brokers require their credentials", func() error {
		for _, b := range brokers {
			node := b.Services().Node
			if status := node.Credentials.Status(t.Context()); !status.Complete || status.Generation != generation {
				return fmt.Errorf("broker %d reports %+v, want generation %d", b.Config.NodeID(), status, generation)
			}
			for _, other := range brokers {
				if got := node.Security(other.Config.NodeID()); got.Cluster != api.SecurityRequire {
					return fmt.Errorf("broker %d sees %+v, want require", b.Config.NodeID(), got)
				}
			}
		}
		return nil
	})
}

// staysOut starts a broker, and waits until it says that the cluster does not talk to it.
func staysOut(t *testing.T, m member, cluster *Broker, says string) {
	t.Helper()
	stranger := Launch(t, m.with("node.id", "9", "balsa.join", cluster.GossipAddress()))
	defer stranger.Stop()
	testkit.UntilOK(t, "the stranger is refused", func() error {
		if err := stranger.Ready(); err == nil || !strings.Contains(err.Error(), says) {
			return errors.Join(err, fmt.Errorf("want %q", says))
		}
		return nil
	})
	if cluster.Services().Node.Image().Brokers[9] != nil || stranger.Services().Node.ClusterID() != "" {
		t.Error("a stranger has joined the cluster, want it to stay out")
	}
}

func TestSharedSecretAndToken(t *testing.T) {
	t.Parallel()
	brokers, members := startMembers(t, func() member { return securedMember(t, sharedSecret) })
	first := brokers[0]
	awaitRequire(t, 1, brokers...)

	// The CA and the password of one broker work with all of them.
	admin := connect(t, first, login(t, brokers[2], "admin", brokers[1].FirstPassword())...)
	writes := newLoad(t)
	writes.produce(admin)

	// A fourth broker joins with a token.
	token, err := apiOf(admin).NewJoinToken(t.Context(), time.Hour)
	testkit.Must(t, err)
	joins := []string{"node.id", "4", "balsa.join", first.GossipAddress()}
	fourth := securedMember(t, token.Token+"\n", joins...)
	Start(t, fourth).Stop()
	writes.finish()

	// An expired token admits no new broker, but a member restarts with it.
	short, err := apiOf(admin).NewJoinToken(t.Context(), time.Second)
	testkit.Must(t, err)
	testkit.Until(t, "the token expires", func() bool { return time.Now().After(short.Expires) })
	if got := refusal(t, securedMember(t, short.Token, joins...)); !strings.Contains(got, "token expired") {
		t.Errorf("a start with an expired token: %s, want it to name the expiry", got)
	}
	testkit.Must(t, os.WriteFile(fourth[config.ClusterSecretSetting], []byte(short.Token), 0o600))
	Start(t, fourth)

	// Only Alter on the cluster yields a token.
	setPassword(t, first, "ann", "ann's password")
	_, err = apiOf(connect(t, first, login(t, first, "ann", "ann's password")...)).NewJoinToken(t.Context(), time.Hour)
	if !api.HasStatus(err, http.StatusForbidden) {
		t.Errorf("a token for a user without permissions: %v, want status 403", err)
	}

	// Strangers stay out.
	staysOut(t, newMember(t), first, "balsa cluster token")
	staysOut(t, securedMember(t, "another "+sharedSecret), first, "a key that this broker does not have")

	// The cluster port refuses the CA that clients know.
	pair := first.Services().Guard.ClientTLS("SASL_SSL").Certificates[0]
	conn, err := tls.Dial("tcp", members[1]["balsa.cluster.listen"], &tls.Config{
		InsecureSkipVerify:   true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
	})
	testkit.Must(t, err)
	defer func() { _ = conn.Close() }()
	if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("a certificate of the clients' CA at the cluster port: %v, want it to be refused", err)
	}
}

func TestCertificatesAreRenewed(t *testing.T) {
	t.Parallel()
	brokers, members := startMembers(t, func() member {
		return securedMember(t, sharedSecret, "balsa.ssl.lifetime.ms", "2000", "balsa.ssl.hosts", "balsa.example")
	})
	trusted := clientTLS(t, brokers[0])
	trusted.ServerName = "balsa.example"
	awaitExpiry := func(of *Broker, then func()) {
		conn, err := tls.Dial("tcp", of.Address, trusted)
		testkit.Must(t, err)
		end := conn.ConnectionState().PeerCertificates[0].NotAfter
		_ = conn.Close()
		then()
		testkit.Until(t, "the certificate expires", func() bool { return time.Now().After(end) })
	}
	writes := newLoad(t)
	writes.produce(connect(t, brokers[0], login(t, brokers[0], "admin", brokers[0].FirstPassword())...))

	// A broker returns after all certificates have expired. Every handshake then needs renewed ones.
	awaitExpiry(brokers[2], brokers[2].Stop)
	brokers[2] = Start(t, members[2])
	awaitRequire(t, 1, brokers...)
	for _, b := range brokers {
		conn, err := tls.Dial("tcp", b.Address, trusted)
		testkit.Must(t, err)
		_ = conn.Close()
	}
	writes.finish()
}

func TestRunningClusterClosesItsPorts(t *testing.T) {
	t.Parallel()
	brokers, members := startMembers(t, func() member { return newMember(t) })
	first := brokers[0].Services()
	writes := newLoad(t)
	writes.produce(connect(t, brokers[0]))
	writes.publish(brokers[0])
	writes.publish(brokers[1])
	if first.Guard.HasCertificate("PLAINTEXT") {
		t.Error("an open cluster has a certificate, want none")
	}

	// The cluster waits for a broker that is down, which it would lock out.
	brokers[2].Stop()
	testkit.Must(t, first.Node.Admin.SetParameters(t.Context(), meta.Security{Logins: meta.LoginsOffered}.Parameter()))
	testkit.Until(t, "the status names the broker that is down", func() bool {
		return strings.Contains(first.Node.Security(1).Waiting, "broker 3 does not answer")
	})
	brokers[2] = Start(t, members[2])
	awaitRequire(t, 1, brokers...)
	writes.finish()
	if !first.Guard.HasCertificate("PLAINTEXT") {
		t.Error("the closed cluster has no certificate for its listener, want one")
	}
	staysOut(t, newMember(t), brokers[0], "balsa cluster token")

	// The credentials outlast a restart, and only the broker's system user can read them.
	info, err := os.Stat(filepath.Join(members[2]["log.dirs"], datadir.SecretsFile))
	testkit.Must(t, err)
	if got := info.Mode().Perm(); got != fs.FileMode(0o600) {
		t.Errorf("the file with the credentials has mode %v, want 0600", got)
	}
	brokers[2].Stop()
	awaitRequire(t, 1, brokers[0], brokers[1], Start(t, members[2]))
}

func TestNamedPlaintextStaysUntilLoginsAreRequired(t *testing.T) {
	t.Parallel()
	brokers := StartCluster(t, 2, func(id int) map[string]string {
		return newMember(t, config.ClusterSecuritySetting, []string{"auto", "plaintext"}[id-1])
	})
	node := brokers[0].Services().Node
	testkit.Must(t, node.Admin.SetParameters(t.Context(), meta.Security{Closed: true}.Parameter()))
	testkit.Until(t, "the status names the setting", func() bool {
		return strings.Contains(node.Security(1).Waiting, "broker 2 has balsa.cluster.security=plaintext")
	})
	testkit.Must(t, node.Admin.SetParameters(t.Context(), meta.Security{Logins: meta.LoginsRequired}.Parameter()))
	awaitRequire(t, 1, brokers...)
}

func TestNewBrokerWithLoginsNeedsCredentials(t *testing.T) {
	t.Parallel()
	withLogins := func() member { return newMember(t, "listeners", "SASL_PLAINTEXT://"+loopback.Fixed(t)) }
	for _, m := range []member{
		withLogins().with("balsa.join", loopback.Fixed(t)), withLogins().with("balsa.bootstrap.expect", "3"),
	} {
		if got := refusal(t, m); !strings.Contains(got, "balsa cluster token") {
			t.Errorf("a start with %v: %s, want the choices", m, got)
		}
	}

	// A single broker makes its own credentials, so the token of another cluster is worthless.
	alone, other := Start(t, withLogins()), Start(t, securedMember(t, sharedSecret))
	staysOut(t, newMember(t), alone, "balsa cluster token")
	admin := connect(t, other, login(t, other, "admin", other.FirstPassword())...)
	token, err := apiOf(admin).NewJoinToken(t.Context(), time.Hour)
	testkit.Must(t, err)
	got := refusal(t, securedMember(t, token.Token, "node.id", "2", "balsa.join", alone.GossipAddress()))
	if !strings.Contains(got, "belongs to another cluster") {
		t.Errorf("a start with a foreign token: %s, want it to say so", got)
	}
}

func TestRemovedBrokerIsShutOut(t *testing.T) {
	t.Parallel()
	brokers, members := startMembers(t, func() member { return securedMember(t, sharedSecret) })
	first, node := brokers[0], brokers[0].Services().Node
	admin := connect(t, first, login(t, first, "admin", first.FirstPassword())...)
	oldToken, err := apiOf(admin).NewJoinToken(t.Context(), time.Hour)
	testkit.Must(t, err)
	joins := []string{"node.id", "4", "balsa.join", first.GossipAddress()}
	removed := Start(t, securedMember(t, sharedSecret, joins...))
	testkit.UntilOK(t, "broker 4 is decommissioned", func() error {
		_, err := node.Admin.ActOnBroker(t.Context(), 4, api.Decommission)
		if node.Image().Brokers[4] != nil {
			return errors.Join(errors.New("it is registered"), err)
		}
		return nil
	})

	// The removed broker knows the first password.
	if _, err := apiOf(admin).RotateBrokerCredentials(t.Context()); !api.HasStatus(err, http.StatusConflict) {
		t.Fatalf("a rotation while admin has the first password: %v, want a refusal", err)
	}
	setPassword(t, first, "admin", "a new password")
	options := login(t, first, "admin", "a new password")
	admin = connect(t, first, options...)
	writes := newLoad(t)
	writes.produce(admin)
	_, err = apiOf(admin).RotateBrokerCredentials(t.Context())
	testkit.Must(t, err)
	awaitRequire(t, 2, brokers...)
	writes.finish()

	// Neither the running process, nor the secret, nor an old token gets in.
	for id := range int32(3) {
		if _, err := removed.Services().Node.Call(t.Context(), id+1, wire.KindPing, nil); err == nil {
			t.Errorf("the removed broker can call broker %d, want an error", id+1)
		}
	}
	removed.Kill()
	staysOut(t, securedMember(t, sharedSecret), first, "a key that this broker does not have")
	if got := refusal(t, securedMember(t, oldToken.Token, joins...)); !strings.Contains(got, "rotated") {
		t.Errorf("a start with a token of the old generation: %s, want it to name the rotation", got)
	}

	// A member restarts with the old file, which does not revive the password. Clients keep their CA.
	brokers[2].Stop()
	if restarted := Start(t, members[2]); restarted.FirstPassword() != "" {
		t.Error("admin has the first password after a restart, want the changed one")
	}
	token, err := apiOf(admin).NewJoinToken(t.Context(), time.Hour)
	testkit.Must(t, err)
	fifth := Start(t, securedMember(t, token.Token, joins...).with("node.id", "5"))
	testkit.Must(t, connect(t, fifth, options...).Ping(t.Context()))
}
