package listener

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/service/auth"

	"github.com/balsa-broker/balsa/internal/persistent"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// newServer returns a server with these settings. connectionRate is the quota of every address, or 0.
func newServer(settings map[string]string, connectionRate float64) *Server {
	c, img := must(config.NewBroker(settings)), meta.NewImage()
	if connectionRate > 0 {
		img.ClientQuotas = &meta.Quotas{Values: persistent.MapOf(map[meta.QuotaEntity]map[string]float64{
			{IP: meta.QuotaName{Kind: meta.DefaultName}}: {meta.QuotaConnectionRate: connectionRate},
		})}
	}
	conf, image, now := func() *config.Broker { return c }, func() *meta.Image { return img }, time.Now()
	return New(Options{
		Config: conf, Image: image, Guard: auth.New(auth.Options{Config: conf, Image: image}),
		Now:   func() time.Time { return now },
		After: func(time.Duration) <-chan time.Time { return time.After(0) },
	})
}

// withCertificate returns the file of a key store for 127.0.0.1, and the configuration of a client that trusts it.
func withCertificate(t *testing.T) (keystore string, client *tls.Config) {
	from, to := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	ca := must(certs.NewAuthority("test CA", from, to.Add(time.Hour)))
	keystore = filepath.Join(t.TempDir(), "store.pem")
	if err := os.WriteFile(keystore, must(ca.Issue(pkix.Name{CommonName: "broker"}, []string{"127.0.0.1"}, from, to)), 0o600); err != nil {
		t.Fatal(err)
	}
	client = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	client.RootCAs.AddCert(ca.Certificate)
	return keystore, client
}

// echo is a protocol that answers each line with its name and the line.
func echo(name, magic string) Protocol {
	return Protocol{Magic: magic, Serve: func(c *Conn) {
		defer c.Close()
		for lines := bufio.NewScanner(c); lines.Scan(); {
			fmt.Fprintln(c, name, lines.Text())
		}
	}}
}

func open(t *testing.T, s *Server, name string, first Protocol, others ...Protocol) (address string) {
	socket := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(s.Listen(socket, name, first, others...).Close)
	return socket.Addr().String()
}

func dial(t *testing.T, address string) net.Conn {
	nc := must(net.Dial("tcp", address))
	t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(time.Minute))
	return nc
}

// ask sends the parts of a line and returns the answer. It is empty if the server closes the connection.
func ask(t *testing.T, nc net.Conn, parts ...string) string {
	t.Helper()
	for _, part := range append(parts, "\n") {
		_, _ = io.WriteString(nc, part)
	}
	line, err := bufio.NewReader(nc).ReadString('\n')
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	return strings.TrimSpace(line)
}

func TestProtocolGetsAllBytesOfItsClients(t *testing.T) {
	keystore, trust := withCertificate(t)
	s := newServer(map[string]string{"ssl.keystore.location": keystore}, 0)
	for _, name := range []string{"PLAINTEXT", "SSL"} {
		address := open(t, s, name, echo("first", ""), echo("amqp", "AMQP"), echo("long", "AMQ-LONG"))
		for want, parts := range map[string][]string{
			"first x":        {"x"},
			"first AMQ":      {"A", "MQ"},
			"amqp AMQP 0-9":  {"AM", "QP 0-9"},
			"long AMQ-LONG!": {"AMQ-", "LONG!"},
		} {
			nc := dial(t, address)
			if name == "SSL" {
				nc = tls.Client(nc, trust)
			}
			if got := ask(t, nc, parts...); got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
}

func TestPlainTextOnAnEncryptedPortIsClosed(t *testing.T) {
	keystore, _ := withCertificate(t)
	protocol, failed := echo("first", ""), make(chan error, 1)
	protocol.Failed = func(err error) { failed <- err }
	address := open(t, newServer(map[string]string{"ssl.keystore.location": keystore}, 0), "SSL", protocol)
	if got := ask(t, dial(t, address), "not a handshake"); got != "" {
		t.Errorf("got %q", got)
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](<-failed); !ok {
		t.Error("the failure is not reported as one of TLS")
	}
}

func TestLimitsCountAllPortsTogether(t *testing.T) {
	for name, c := range map[string]struct {
		settings map[string]string
		rate     float64
	}{
		"max.connections":          {settings: map[string]string{"max.connections": "2"}},
		"max.connections.per.ip":   {settings: map[string]string{"max.connections.per.ip": "2"}},
		"overrides":                {settings: map[string]string{"max.connections.per.ip": "1", "max.connections.per.ip.overrides": "127.0.0.1:2"}},
		"connection_creation_rate": {rate: 0.2},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(c.settings, c.rate)
			ports := []string{open(t, s, "PLAINTEXT", echo("kafka", "")), open(t, s, "AMQP", echo("amqp", ""))}
			for _, address := range ports {
				if ask(t, dial(t, address)) == "" {
					t.Fatal("a connection within the limit was refused")
				}
			}
			for _, address := range ports {
				if got := ask(t, dial(t, address)); got != "" {
					t.Errorf("a third connection is served by %s", got)
				}
			}
			if ask(t, dial(t, open(t, s, Local, echo("local", "")))) == "" {
				t.Error("an administrator is locked out of the local socket")
			}
		})
	}
}

func TestCloseEndsConnectionsWithoutAProtocol(t *testing.T) {
	s := newServer(nil, 0)
	socket := must(net.Listen("tcp", "127.0.0.1:0"))
	port := s.Listen(socket, "PLAINTEXT", echo("kafka", ""), echo("amqp", "AMQP"))
	silent := dial(t, socket.Addr().String())
	testkit.Until(t, "the connection is counted", func() bool { return s.Connections() == 1 })
	port.Close()
	if got := ask(t, silent); got != "" {
		t.Errorf("got %q", got)
	}
	testkit.Until(t, "its place is free", func() bool { return s.Connections() == 0 })
}

// A front end reads once and closes the connection, because the client speaks another protocol. The client must see the end of the stream, not a reset.
func TestRefusedClientGetsNoReset(t *testing.T) {
	refuse := Protocol{Serve: func(c *Conn) {
		_, _ = c.Read(make([]byte, 16<<10))
		_ = c.Close()
	}}
	nc := must(net.Dial("tcp", open(t, newServer(nil, 0), "PLAINTEXT", refuse, echo("amqp", "AMQP"))))
	defer nc.Close()
	must(nc.Write(make([]byte, 2000)))
	if _, err := nc.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("%v, want the end of the stream", err)
	}
}
