package logins

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	saslplain "github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// mistake is something that a user gets wrong, with what each client must say of it, and what the broker must log.
type mistake struct {
	listener string
	change   map[string]string // of a configuration that is right for SASL_SSL; librdkafka's names
	franz    string
	kcat     string
	balsa    string
	log      string
}

// TestMistakes makes the mistakes that everybody makes once. Client and broker say together what is wrong.
func TestMistakes(t *testing.T) {
	dir := t.TempDir()
	now := time.Now()
	strangers, err := certs.NewAuthority("strangers", now.Add(-time.Hour), now.Add(time.Hour))
	testkit.Must(t, err)
	wrongCA, _ := strangers.PEM()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "wrong.crt"), wrongCA, 0o600))
	s := secure(t, 1, "sasl.enabled.mechanisms=SCRAM-SHA-256")

	const refused = "Authentication with SASL mechanism SCRAM-SHA-256 failed: invalid credentials"
	for name, m := range map[string]mistake{
		"plain text to TLS": {
			listener: "SASL_SSL", change: map[string]string{"security.protocol": "PLAINTEXT"},
			franz: "is TLS missing?",
			kcat:  "might be caused by incorrect security.protocol configuration (connecting to a SSL listener?)",
			balsa: "this port is encrypted; use --ca-file",
			log:   `listener=SASL_SSL reason="the client speaks plain text to SASL_SSL"`,
		},
		"TLS to plain text": {
			listener: "PLAINTEXT", change: map[string]string{"security.protocol": "SSL"},
			franz: "is TLS misconfigured on the client or the broker?",
			kcat:  "unexpected eof while reading",
			balsa: "this port is not encrypted",
			log:   `listener=PLAINTEXT reason="the client speaks TLS to PLAINTEXT"`,
		},
		"no login": {
			listener: "SASL_SSL", change: map[string]string{"security.protocol": "SSL"},
			franz: "is SASL missing?",
			kcat:  "broker might require SASL authentication",
			balsa: "it probably requires authentication; use --user",
			log:   "but it has to log in first: the listener's protocol is SASL_SSL",
		},
		"wrong mechanism": {
			listener: "SASL_SSL", change: map[string]string{"sasl.mechanism": "PLAIN"},
			franz: "UNSUPPORTED_SASL_MECHANISM",
			kcat:  "Unsupported SASL mechanism: broker's supported mechanisms: SCRAM-SHA-256",
			balsa: "the broker does not support PLAIN, only SCRAM-SHA-256",
			log:   `host=127.0.0.1 mechanism=PLAIN err="the listener does not have this SASL mechanism"`,
		},
		"wrong user": {
			listener: "SASL_SSL", change: map[string]string{"sasl.username": "alicia"},
			franz: refused, kcat: refused, balsa: "the broker refuses the login of alicia: wrong user or password",
			log: `user=User:alicia host=127.0.0.1 mechanism=SCRAM-SHA-256 err="there is no such user"`,
		},
		"wrong password": {
			listener: "SASL_SSL", change: map[string]string{"sasl.password": "wrong"},
			franz: refused, kcat: refused, balsa: "the broker refuses the login of alice: wrong user or password",
			log: `user=User:alice host=127.0.0.1 mechanism=SCRAM-SHA-256 err="wrong password"`,
		},
		"wrong CA": {
			listener: "SASL_SSL", change: map[string]string{"ssl.ca.location": filepath.Join(dir, "wrong.crt")},
			franz: "certificate signed by unknown authority",
			kcat:  "certificate verify failed",
			balsa: "no trusted CA has signed the certificate of localhost",
			log:   "the client does not know the authority that signed the broker's certificate; it needs the right CA file", // kcat says so
		},
	} {
		t.Run(name, func(t *testing.T) { m.make(t, s) })
	}
}

// make connects each client with the mistake.
func (m mistake) make(t *testing.T, s *secured) {
	t.Helper()
	if what := missingKcat(); what != "" {
		t.Skip(what)
	}
	c := s.librdkafka(scram256)
	c["bootstrap.servers"] = strings.Join(s.Addresses(m.listener), ",")
	maps.Copy(c, m.change)
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		lines = append(lines, name+"="+c[name])
	}
	file := filepath.Join(t.TempDir(), "client.properties")
	testkit.Must(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600))

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	says(t, "franz-go", m.franz, pingFranz(ctx, t, c))
	says(t, "balsa", m.balsa, runClient(ctx, t, s.Binary(), "topic", "list", "--client-config", file))
	var kcat string
	for seconds := 2; seconds <= 32 && !strings.Contains(kcat, m.kcat); seconds *= 4 { // on a busy machine its time can end before the handshake
		kcat = runClient(ctx, t, "kcat", "-F", file, "-L", "-m", fmt.Sprint(seconds))
	}
	says(t, "kcat", m.kcat, kcat)
	for !s.Nodes[0].Printed(m.log) {
		if retry.Sleep(ctx, 20*time.Millisecond) != nil {
			t.Fatalf("the broker does not log %q", m.log)
		}
	}
}

func says(t *testing.T, client, want, got string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Errorf("%s says\n\t%s\nwithout %q", client, got, want)
	}
}

// runClient runs a program that must fail, and returns what it prints.
func runClient(ctx context.Context, t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err == nil {
		t.Errorf("%s succeeds", name)
	}
	return strings.TrimSpace(string(out))
}

// pingFranz connects franz-go with librdkafka's configuration, and returns the error.
func pingFranz(ctx context.Context, t *testing.T, c map[string]string) string {
	t.Helper()
	opts := []kgo.Opt{kgo.SeedBrokers(strings.Split(c["bootstrap.servers"], ",")...), kgo.RequestRetries(0)}
	if strings.HasSuffix(c["security.protocol"], "SSL") {
		authority, err := os.ReadFile(c["ssl.ca.location"])
		testkit.Must(t, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(authority)
		opts = append(opts, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))
	}
	if strings.HasPrefix(c["security.protocol"], "SASL") {
		name, secret := c["sasl.username"], c["sasl.password"]
		login := scram.Auth{User: name, Pass: secret}.AsSha256Mechanism()
		if c["sasl.mechanism"] == string(plain) {
			login = saslplain.Auth{User: name, Pass: secret}.AsMechanism()
		}
		opts = append(opts, kgo.SASL(login))
	}
	cl, err := kgo.NewClient(opts...)
	testkit.Must(t, err)
	defer cl.Close()
	return fmt.Sprint(cl.Ping(ctx))
}

// TestWrongCertificates connects to brokers whose certificate is for another host, or has expired since they started.
func TestWrongCertificates(t *testing.T) {
	s := &secured{}
	o := harness.Options{Nodes: 1, Dir: t.TempDir(), Listeners: []string{"SASL_SSL", "ELSEWHERE", "EXPIRED"}}
	file := func(name string) string { return filepath.Join(o.Dir, name) }
	o.Set = []string{
		"listener.name.elsewhere.ssl.keystore.location=" + file("elsewhere.pem"),
		"listener.name.expired.ssl.keystore.location=" + file("expired.pem"),
	}
	testkit.Must(t, o.Secure(t.Context()))
	s.Cluster = harness.NewForTest(t, o)

	pub, err := os.ReadFile(s.file("ca.crt"))
	testkit.Must(t, err)
	key, err := os.ReadFile(s.file("ca.key"))
	testkit.Must(t, err)
	authority, err := certs.ReadAuthority(pub, key)
	testkit.Must(t, err)
	issue := func(name, host string, until time.Time) {
		t.Helper()
		b, err := authority.Issue(pkix.Name{CommonName: host}, []string{host}, time.Now().Add(-time.Minute), until)
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(file(name), b, 0o600))
	}
	issue("elsewhere.pem", "broker-9", time.Now().Add(time.Hour))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var until time.Time
	// A broker does not start with a certificate that has expired, so this one expires after the start, however long that takes.
	for valid := 10 * time.Second; ; valid *= 2 {
		until = time.Now().Add(valid)
		issue("expired.pem", "127.0.0.1", until)
		if err = s.Start(ctx); err == nil || time.Now().Before(until) {
			break
		}
		s.Close()
	}
	testkit.Must(t, err)
	t.Run("wrong host", func(t *testing.T) {
		mistake{
			listener: "ELSEWHERE",
			franz:    "cannot validate certificate for 127.0.0.1",
			kcat:     "certificate verify failed",
			balsa:    "the certificate is not for 127.0.0.1, but for broker-9",
			log:      "the client refuses the broker's certificate: it is not for the host that the client connects to",
		}.make(t, s)
	})
	time.Sleep(time.Until(until.Add(time.Second)))
	t.Run("expired", func(t *testing.T) {
		mistake{
			listener: "EXPIRED",
			franz:    "certificate has expired or is not yet valid",
			kcat:     "certificate verify failed",
			balsa:    "the certificate of 127.0.0.1 expired on " + until.UTC().Format(time.DateOnly),
			log:      "the client says that the broker's certificate has expired; is the client's clock right?",
		}.make(t, s)
	})
}
