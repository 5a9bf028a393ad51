//go:build integration

package rules

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const (
	password = "password-of-every-user"
	// quotaSeconds is the window of all quotas. It is so long that no meter forgets anything during a test.
	quotaSeconds = 1000
)

// root is a super user.
var root = login{name: "root", password: password}

// A broker is the first broker of a cluster that enforces ACLs. All clients connect to it. The tests prepare and
// examine it through its PLAINTEXT listener, whose anonymous user is a super user.
type broker struct {
	cluster *harness.Cluster
	node    *harness.Node
	client  *kgo.Client
	admin   *kadm.Client

	certificates       string // the directory
	withoutCertificate *tls.Config
}

func startBroker(t *testing.T, nodes int) *broker {
	binary, err := harness.Build()
	testkit.Must(t, err)
	dir := filepath.Join(t.TempDir(), "tls")
	testkit.Must(t, command(t.Context(), binary, "cert", "create", dir, "--hosts", "127.0.0.1", "--clients", "alice"))

	cluster := harness.NewForTest(t, harness.Options{
		Nodes: nodes, RocketMQ: true, GRPC: true, Listeners: []string{"PLAINTEXT", "SASL_PLAINTEXT", "SSL"},
		Set: []string{
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users=User:ANONYMOUS;User:" + root.name,
			"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
			"ssl.keystore.location=" + filepath.Join(dir, "127.0.0.1.pem"),
			"ssl.truststore.location=" + filepath.Join(dir, "ca.crt"),
			"listener.name.ssl.ssl.client.auth=required",
			"listener.name.http.ssl.client.auth=requested",
			"balsa.http.security=login",
			"balsa.cluster.security=plaintext",
			"balsa.amqp.listen=",
			"offsets.topic.num.partitions=1",
			fmt.Sprint("quota.window.num=", quotaSeconds),
			fmt.Sprint("controller.quota.window.num=", quotaSeconds),
		},
	}, (*harness.Cluster).AllowZeroMQ)
	b := &broker{cluster: cluster, node: cluster.Nodes[0]}
	b.loadCertificates(t, dir)

	// The harness cannot wait for an HTTP port with TLS.
	for _, n := range cluster.Nodes {
		n.Set = append(n.Set, "balsa.rocketmq.listen=SASL_PLAINTEXT://"+n.NameServerAddr)
		testkit.Must(t, n.Start())
	}
	for _, n := range cluster.Nodes {
		testkit.UntilOK(t, "the broker is ready", func() error { return b.ready(t.Context(), n) })
	}

	// Later versions of Fetch need a topic's ID, and therefore metadata, which an isolated broker may withhold.
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), 12)
	b.client, err = cluster.Client(kgo.MaxVersions(versions), kgo.DisableIdempotentWrite(), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	testkit.Must(t, err)
	t.Cleanup(b.client.Close)
	b.admin = kadm.NewClient(b.client)

	testkit.Must(t, b.balsa(t.Context(), "user", "create", root.name, "--password-file", "-"))
	testkit.Must(t, b.balsa(t.Context(), "user", "secret", root.name, "--secret-file", "-"))
	return b
}

func (b *broker) loadCertificates(t *testing.T, dir string) {
	ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	testkit.Must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	b.withoutCertificate = &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}
	b.certificates = dir
}

// withCertificate configures a client that presents the certificate of a login.
func (b *broker) withCertificate(user login) *tls.Config {
	file := cmp.Or(user.certificateFile, filepath.Join(b.certificates, "alice.pem"))
	config := b.withoutCertificate.Clone()
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		certificate, err := tls.LoadX509KeyPair(file, file)
		return &certificate, err
	}
	return config
}

// startMirror starts another cluster, and mirrors its topic "mirrored".
func (b *broker) startMirror(t *testing.T) {
	source := harness.StartForTest(t, harness.Options{Nodes: 1, RocketMQ: true, Set: []string{"balsa.amqp.listen="}})
	testkit.Must(t, source.CreateTopic(t.Context(), "mirrored", 1, 1, nil))
	from := source.Nodes[0].KafkaAddr
	testkit.Must(t, b.balsa(t.Context(), "mirror", "create", "source", "--from", from, "--topics", "mirrored"))
}

func (b *broker) ready(ctx context.Context, n *harness.Node) error {
	_, err := b.request(ctx, login{}, http.MethodGet, n.HTTPAddr+"/readyz", nil)
	return err
}

// balsa runs a command as a super user.
func (b *broker) balsa(ctx context.Context, args ...string) error {
	return command(ctx, b.cluster.Binary(), append(args, "--brokers", b.node.KafkaAddr)...)
}

// command runs the binary with the password on its standard input.
func command(ctx context.Context, binary string, args ...string) error {
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Stdin = strings.NewReader(password)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("balsa %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

// An outage cuts a broker off from its cluster for good, once all cells that share the broker are prepared.
type outage struct {
	preparing sync.WaitGroup
	// begin waits for the other cells, and then until the broker knows that it is isolated.
	begin func() error
	// brief is held by a cell that freezes a single broker before the outage.
	brief sync.Mutex
}

func newOutage(b *broker) *outage {
	o := &outage{}
	o.begin = sync.OnceValue(func() error {
		o.preparing.Wait()

		// The others are frozen, because a broker keeps its lease if they refuse its connections.
		for _, n := range b.cluster.Nodes[1:] {
			if err := n.Pause(); err != nil {
				return err
			}
		}

		ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
		defer cancel()
		return harness.Until(ctx, pollInterval, "the broker is isolated", func() error {
			if err := b.ready(ctx, b.node); !errors.Is(err, httpStatus(http.StatusServiceUnavailable)) {
				return cmp.Or(err, errors.New("it is ready"))
			}
			// The broker is also not ready while it still has its lease, but opens a replica or knows no controller.
			if !b.node.Printed("This broker is isolated") {
				return errors.New("it has not logged that")
			}
			return nil
		})
	})
	return o
}

// join delays the outage until the returned function is called.
func (o *outage) join() (prepared func()) {
	o.preparing.Add(1)
	return sync.OnceFunc(o.preparing.Done)
}
