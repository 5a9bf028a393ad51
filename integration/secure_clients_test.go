//go:build integration

package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// clientsMove is a running cluster whose clients move to a port with encryption and login, and back.
type clientsMove struct {
	*testing.T
	c             *harness.Cluster
	bin, dir      string
	plain, secure []string // addresses of the brokers' listeners
	sent          int      // records, by the clients that have stopped
}

// Clients move to a further listener in rolling restarts, and back. They see no error but those that they retry, and no
// record is lost. TestSecureARunningCluster has the steps between brokers.
func TestMoveClientsToLogin(t *testing.T) {
	t.Parallel()
	m := clientsMove{T: t, c: harness.StartForTest(t, harness.Options{Nodes: 3}), dir: filepath.Join(t.TempDir(), "secure")}
	var err error
	m.bin, err = harness.Build()
	testkit.Must(t, err)
	ports, err := harness.FreePorts(len(m.c.Nodes))
	testkit.Must(t, err)
	for i, n := range m.c.Nodes {
		m.plain, m.secure = append(m.plain, n.KafkaAddr), append(m.secure, fmt.Sprintf("127.0.0.1:%d", ports[i]))
	}
	testkit.Must(t, m.c.CreateTopic(deadline(t, time.Minute), "orders", 3, 3, nil))
	old := m.client(m.plain)

	m.balsa("cert create " + m.dir + " --hosts localhost --brokers " + strings.Join(m.secure, ","))
	in := func(name string) string { return filepath.Join(m.dir, name) }
	plain, login := " --brokers "+strings.Join(m.plain, ","), " --client-config "+in("client.properties")
	certificates := []string{"ssl.keystore.location=" + in("localhost.pem"), "ssl.truststore.location=" + in("ca.crt")}
	m.roll(plain, true, true, certificates...)
	m.balsa("user create admin --local --data-dir " + m.c.Nodes[0].Dir + " --password-file " + in("admin.password"))
	m.balsa("user create shop --password-file " + in("admin.password") + login)
	shop := m.client(m.secure, m.shop()...)
	m.stop(old)

	rights := append([]string{
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:admin", "balsa.authorizer.dry.run=true",
	}, certificates...)
	m.roll(login, true, true, rights...)
	until(t, "the log names the missing rights", func(context.Context) error { return printed(m.c.Nodes[0], "audit=denied user=User:shop") })
	m.balsa("acl allow shop --producer --topic orders" + login)
	m.balsa("acl allow shop read --topic orders" + login)
	m.balsa("config set balsa.authorizer.dry.run=false" + login)
	m.roll(login, false, true, append(rights, "balsa.http.security=login")...)
	if out, err := exec.CommandContext(deadline(t, time.Minute), m.bin, "topic", "list", "--brokers", m.secure[0]).CombinedOutput(); err == nil {
		t.Errorf("a stranger lists topics:\n%s", out)
	}

	m.balsa("config set balsa.authorizer.dry.run=true" + login)
	m.roll(login, true, true, rights...)
	again := m.client(m.plain)
	m.stop(shop)
	m.balsa("cluster open --yes" + login)
	m.roll(plain, true, false)
	m.balsa("config unset balsa.authorizer.dry.run" + plain)
	m.stop(again)
	records, err := m.c.ReadAll(deadline(t, time.Minute), "orders", 3)
	testkit.Must(t, err)
	stored := 0
	for _, p := range records {
		stored += len(p)
	}
	if stored != m.sent {
		t.Errorf("%d records are there, %d were acknowledged", stored, m.sent)
	}
}

// balsa runs a command that must succeed.
func (m *clientsMove) balsa(command string) {
	m.Helper()
	if out, err := exec.CommandContext(deadline(m.T, 2*time.Minute), m.bin, strings.Fields(command)...).CombinedOutput(); err != nil {
		m.Fatalf("balsa %s: %v\n%s", command, err, out)
	}
}

// roll restarts one broker after the other with listeners and settings, as the page says. access says how the status is asked for.
func (m *clientsMove) roll(access string, plain, secure bool, settings ...string) {
	m.Helper()
	for i, n := range m.c.Nodes {
		var listeners []string
		if plain {
			listeners = append(listeners, "PLAINTEXT://"+m.plain[i])
		}
		if secure {
			listeners = append(listeners, "SASL_SSL://"+m.secure[i])
		}
		testkit.Must(m.T, n.Stop())
		n.KafkaAddr, n.Set = strings.Join(listeners, ","), settings
		testkit.Must(m.T, n.Start())
		m.balsa("cluster status --check --wait --timeout 100s" + access)
		n.KafkaAddr = m.plain[i]
	}
}

// shop are the options of a client that logs in as shop.
func (m *clientsMove) shop() []kgo.Opt {
	m.Helper()
	authority, err := os.ReadFile(filepath.Join(m.dir, "ca.crt"))
	testkit.Must(m.T, err)
	password, err := os.ReadFile(filepath.Join(m.dir, "admin.password"))
	testkit.Must(m.T, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	return []kgo.Opt{
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(scram.Auth{User: "shop", Pass: strings.TrimSpace(string(password))}.AsSha256Mechanism()),
	}
}

// moving is a client that writes and reads until it is stopped.
type moving struct {
	stop context.CancelFunc
	done sync.WaitGroup
	sent int
}

func (m *clientsMove) client(brokers []string, opts ...kgo.Opt) *moving {
	m.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(brokers...), kgo.DefaultProduceTopic("orders"), kgo.ConsumeTopics("orders"), kgo.AlwaysRetryEOF())...)
	testkit.Must(m.T, err)
	ctx, stop := context.WithCancel(m.Context())
	l := &moving{stop: stop}
	first := make(chan struct{})
	l.done.Go(func() {
		for ; ctx.Err() == nil; l.sent++ {
			if err := cl.ProduceSync(m.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
				m.Errorf("a producer at %v fails: %v", brokers, err)
				break
			}
			if l.sent == 0 {
				close(first)
			}
		}
		stop()
	})
	l.done.Go(func() {
		for ctx.Err() == nil {
			if err := cl.PollFetches(ctx).Err(); err != nil && ctx.Err() == nil {
				m.Errorf("a consumer at %v fails: %v", brokers, err)
				stop()
			}
		}
	})
	m.Cleanup(func() {
		stop()
		l.done.Wait()
		cl.Close()
	})
	select {
	case <-first:
	case <-ctx.Done():
		m.Fatal("no record was acknowledged")
	}
	return l
}

func (m *clientsMove) stop(l *moving) {
	l.stop()
	l.done.Wait()
	m.sent += l.sent
}
