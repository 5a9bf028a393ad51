package kafka

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// encryptedSolo is startSolo with TLS on its listener. The client's configuration knows the server.
func encryptedSolo(
	t testing.TB, settings map[string]string, with ...func(*testOptions),
) (*soloNode, string, *tls.Config) {
	t.Helper()
	ca, err := certs.NewAuthority("CA", time.Now().Add(-time.Hour), time.Now().Add(2*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(pkix.Name{CommonName: "broker"}, []string{"127.0.0.1"}, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	store := filepath.Join(t.TempDir(), "store.pem")
	if err := os.WriteFile(store, pair, 0o600); err != nil {
		t.Fatal(err)
	}
	all := map[string]string{"listeners": "IN://127.0.0.1:0", "listener.security.protocol.map": "IN:SSL", "ssl.keystore.location": store}
	maps.Copy(all, settings)
	node, _, addr := startSolo(t, all, append(with, guarded)...)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate)
	return node, addr, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}
}

// guarded gives a server a guard with its own configuration and log.
func guarded(o *testOptions) {
	img := meta.NewImage()
	o.Guard = auth.New(auth.Options{Config: o.Config, Image: func() *meta.Image { return img }, Logger: o.Logger})
}

// A client with TLS writes and reads small and large records.
func TestEncryptedClient(t *testing.T) {
	node, addr, client := encryptedSolo(t, nil)
	node.topic("t", 1, nil)
	cl := newClient(t, addr, kgo.DialTLSConfig(client), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	var values [][]byte
	for _, size := range []int{1, 1000, 20_000, 900_000, 300_000, 0} {
		values = append(values, bytes.Repeat([]byte{byte(len(values) + 1)}, size))
	}
	for _, v := range values {
		if err := cl.ProduceSync(testContext(t), &kgo.Record{Value: v}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for i, r := range consume(t, addr, "t", len(values), kgo.DialTLSConfig(client)) {
		if !bytes.Equal(r.Value, values[i]) {
			t.Errorf("record %d came back with %d bytes", i, len(r.Value))
		}
	}
}

// A client that speaks TLS to a listener without it is closed at once, and so is one that speaks plain text to one with it.
func TestWrongSecurityProtocol(t *testing.T) {
	log := &testkit.Buffer{}
	logged := func(o *testOptions) { o.Logger = slog.New(slog.NewTextHandler(log, nil)) }
	_, encrypted, client := encryptedSolo(t, nil, logged)
	_, _, plain := startSolo(t, nil, logged, guarded)
	if _, err := tls.Dial("tcp", plain, client); err == nil {
		t.Error("a listener without TLS speaks it")
	}
	c := dialRaw(t, encrypted)
	if _, err := c.Write(make([]byte, 32)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("a listener with TLS answers plain text")
	}
	for _, want := range []string{"the client speaks TLS to PLAINTEXT", "the client speaks plain text to SSL"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("%q is not in the log:\n%s", want, log)
		}
	}
}
