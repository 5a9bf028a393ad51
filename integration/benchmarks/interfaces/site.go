//go:build benchmarks

package interfaces

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
)

// A site is a running cluster of three brokers, with what its clients need to connect.
type site struct {
	*harness.Cluster
	closed         bool
	tls            *tls.Config // nil in the open cluster
	user, password string
	web            *http.Client
	classPath      string // of Kafka's tools, once a way has needed it
	jobs           int
}

// startSite starts a cluster. All ports of a closed one require a login, and all except ZeroMQ's require TLS.
func startSite(ctx context.Context, dir string, closed bool) (*site, error) {
	store := filepath.Join(dir, "store")
	if err := os.MkdirAll(store, 0o755); err != nil {
		return nil, err
	}
	o := harness.Options{Nodes: 3, Dir: dir, RocketMQ: true, Set: []string{
		"balsa.amqp.listen=", "balsa.remote.url=file://" + store, "balsa.backup.interval.ms=-1",
		"balsa.zeromq.listen=127.0.0.1:1024-65000",
	}}
	s := &site{closed: closed, user: "guest", password: "guest"}
	if closed {
		if err := s.secure(ctx, &o); err != nil {
			return nil, err
		}
	}
	s.web = &http.Client{Transport: &http.Transport{TLSClientConfig: s.tls}}

	var err error
	if s.Cluster, err = harness.New(o); err != nil {
		return nil, err
	}
	if err := s.start(ctx); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *site) secure(ctx context.Context, o *harness.Options) error {
	if err := o.Secure(ctx); err != nil {
		return err
	}
	o.Listeners = []string{"SASL_SSL"}
	o.Set = append(o.Set, "balsa.http.security=login")

	ca, err := os.ReadFile(filepath.Join(o.SecureDir(), "ca.crt"))
	if err != nil {
		return err
	}
	s.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	s.tls.RootCAs.AppendCertsFromPEM(ca)

	password, err := os.ReadFile(filepath.Join(o.SecureDir(), "admin.password"))
	s.user = "admin"
	s.password = strings.TrimSpace(string(password))
	return err
}

// start does not use Cluster.Start, which cannot wait for an HTTP port with TLS.
func (s *site) start(ctx context.Context) error {
	for _, n := range s.Nodes {
		n.Set = append(n.Set, fmt.Sprint("balsa.zeromq.port.offset=", n.ID-1))
		if err := n.Start(); err != nil {
			return err
		}
	}

	j := s.newJob(1)
	ready := func(ctx context.Context, j *job) error {
		return harness.Until(ctx, 100*time.Millisecond, "wait for the cluster", func() error {
			return j.within(ctx, balsa("topic create $NAME -r 3").run)
		})
	}

	// The first use of a group, a transaction or a schema creates an internal topic, which no way should pay for.
	steps := []step{
		ready, produceInTransaction.step(), balsa("consume $NAME --group $NAME").run, registerSchema,
		balsa("consume $NAME --share-group $NAME-share -n 1").run, deleteTopic,
	}
	if s.closed {
		secret := balsa("user secret admin --secret-file -").with(s.password, "", "", "") // for RocketMQ
		steps = append(steps, secret.step())
	}
	return j.within(ctx, steps...)
}

func (s *site) close() {
	s.web.CloseIdleConnections()
	s.Close()
}

// broker returns the broker that every way connects to first.
func (s *site) broker() *harness.Node { return s.Nodes[0] }

// dial connects to a port with the given TLS configuration, which may be nil. The connection closes when ctx ends.
func dial(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if config != nil {
		return tls.Client(conn, config), nil
	}
	return conn, nil
}
