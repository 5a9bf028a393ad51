//go:build integration

package integration

import (
	"context"
	"crypto/rand"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// secrets is a folder with what encrypts the traffic between brokers on this machine.
type secrets struct {
	*testing.T
	dir string
	ca  *certs.Authority
	key string // of gossip
}

func newSecrets(t *testing.T) *secrets {
	t.Helper()
	s := &secrets{T: t, dir: t.TempDir(), key: gossipKey()}
	s.ca = s.authority("first")
	s.write("ca.crt", s.certificate(s.ca))
	s.write("broker.pem", s.issue(s.ca, time.Hour, "127.0.0.1"))
	s.write("gossip.keys", s.key)
	return s
}

func gossipKey() string {
	b := make([]byte, 32)
	_, _ = rand.Read(b)
	return base64.StdEncoding.EncodeToString(b) + "\n"
}

func (s *secrets) authority(name string) *certs.Authority {
	s.Helper()
	a, err := certs.NewAuthority(name, time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour))
	testkit.Must(s.T, err)
	return a
}

func (s *secrets) certificate(a *certs.Authority) string {
	c, _ := a.PEM()
	return string(c)
}

func (s *secrets) issue(a *certs.Authority, d time.Duration, host string) string {
	s.Helper()
	pem, err := a.Issue(pkix.Name{CommonName: host}, []string{host}, time.Now().Add(-time.Hour), time.Now().Add(d))
	testkit.Must(s.T, err)
	return string(pem)
}

// write replaces a file at once, as tools that rotate secrets do.
func (s *secrets) write(name, content string) {
	s.Helper()
	at := filepath.Join(s.dir, name)
	testkit.Must(s.T, os.WriteFile(at+".new", []byte(content), 0o600))
	testkit.Must(s.T, os.Rename(at+".new", at))
}

// settings are those of a broker. More of them, as name=value, are put over these.
func (s *secrets) settings(security string, more ...string) []string {
	at := func(name string) string { return filepath.Join(s.dir, name) }
	return append([]string{
		"balsa.cluster.security=" + security, "ssl.keystore.location=" + at("broker.pem"), "ssl.truststore.location=" + at("ca.crt"),
		"balsa.gossip.keys.location=" + at("gossip.keys"),
	}, more...)
}

const securedPartitions = 6

// startSecured runs three brokers under load.
func startSecured(t *testing.T, settings []string) (*harness.Cluster, *harness.Load) {
	t.Helper()
	c := harness.StartForTest(t, harness.Options{Nodes: 3, Set: settings})
	testkit.Must(t, c.CreateTopic(deadline(t, 30*time.Second), "secured", securedPartitions, 3, nil))
	load, err := c.StartLoad("secured", securedPartitions, harness.LoadOptions{Readers: 1, Pace: time.Millisecond})
	testkit.Must(t, err)
	testkit.Must(t, load.WaitAcks(deadline(t, 20*time.Second)))
	return c, load
}

func restartWith(t *testing.T, c *harness.Cluster, n *harness.Node, settings []string) {
	t.Helper()
	if n.Running() {
		testkit.Must(t, n.Stop())
	}
	n.Set = settings
	testkit.Must(t, n.Start())
	testkit.Must(t, c.WaitReady(deadline(t, time.Minute)))
	testkit.Must(t, c.WaitCaughtUp(deadline(t, time.Minute), "secured", securedPartitions))
}

// statusSays waits until `balsa cluster status` says a text, whatever the width of its lines.
func statusSays(t *testing.T, n *harness.Node, want string) {
	t.Helper()
	bin, err := harness.Build()
	testkit.Must(t, err)
	until(t, "the status says "+want, func(ctx context.Context) error {
		out, err := exec.CommandContext(ctx, bin, "cluster", "status", "--brokers", n.KafkaAddr).CombinedOutput()
		if err != nil || !strings.Contains(strings.Join(strings.Fields(string(out)), " "), want) {
			return errors.Join(err, errors.New(string(out)))
		}
		return nil
	})
}

// nobodyRefused checks that no broker was taken for an insecure one. A handshake may fail because a broker starts slowly or stops in the middle of it.
func nobodyRefused(t *testing.T, c *harness.Cluster) {
	t.Helper()
	refused := regexp.MustCompile(`Broker refused|(from broker|cluster port) refused|handshake refused`)
	interrupted := regexp.MustCompile(`does not know the address|took too long|or it has just stopped|EOF|connection reset|broken pipe|i/o timeout`)
	for _, n := range c.Nodes {
		log, err := os.ReadFile(n.Log)
		testkit.Must(t, err)
		for line := range strings.Lines(string(log)) {
			if refused.MatchString(line) && !interrupted.MatchString(line) {
				t.Errorf("broker %d says %s", n.ID, line)
			}
		}
	}
}

// A running cluster goes from plain text to required encryption with three rolling restarts, and back. No client sees an error.
func TestSecureARunningCluster(t *testing.T) {
	t.Parallel()
	s := newSecrets(t)
	c, load := startSecured(t, nil)
	for _, step := range []struct{ value, says string }{
		{"accept", "Broker 1 accepts encrypted connections, brokers 2 and 3 do not yet. next: restart brokers 2 and 3 with balsa.cluster.security=accept"},
		{"send", "Broker 1 encrypts, brokers 2 and 3 do not yet."},
		{"require", "Broker 1 requires encryption, brokers 2 and 3 do not yet."},
		{"send", "Brokers 2 and 3 require encryption, broker 1 does not yet."},
		{"accept", "Brokers 2 and 3 encrypt, broker 1 does not yet."},
		{"plaintext", "to go back: restart brokers 2 and 3 with balsa.cluster.security=plaintext"},
	} {
		for _, n := range c.Nodes {
			restartWith(t, c, n, s.settings(step.value))
			if n.ID == 1 {
				statusSays(t, c.Nodes[1], step.says)
			}
		}
		testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
		t.Logf("all brokers: %s", step.value)
	}
	nobodyRefused(t, c)
	verifyHistory(t, c, load)
}

// Keys of gossip, certificates and their authority change while the cluster works. A broker that starts afterwards, with the new ones alone, comes in.
func TestRotateSecretsUnderLoad(t *testing.T) {
	t.Parallel()
	s := newSecrets(t)
	c, load := startSecured(t, s.settings("require"))
	next, key := s.authority("second"), gossipKey()
	for i, step := range []struct{ gossip, authorities, broker string }{
		{s.key + key, s.certificate(s.ca) + s.certificate(next), ""},
		{key + s.key, "", s.issue(next, time.Hour, "127.0.0.1")},
		{key, s.certificate(next), ""},
	} {
		s.write("gossip.keys", step.gossip)
		if step.authorities != "" {
			s.write("ca.crt", step.authorities)
		}
		if step.broker != "" {
			s.write("broker.pem", step.broker)
		}
		for _, n := range c.Nodes {
			until(t, "the new files are in use", func(context.Context) error {
				b, err := os.ReadFile(n.Log)
				keys, certificates := strings.Count(string(b), "keys of gossip have changed"), strings.Count(string(b), `"certificate in use"`)
				if err == nil && (keys != i+1 || certificates != i+2) {
					err = fmt.Errorf("broker %d has changed keys %d times, and certificates %d times", n.ID, keys, certificates)
				}
				return err
			})
		}
		testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
	}
	restartWith(t, c, c.Nodes[0], nil)
	nobodyRefused(t, c)
	verifyHistory(t, c, load)
}

// A broker with a wrong key or certificate is kept out. Both sides and the status say why, the others go on, and the right files bring it back.
func TestInsecureBrokerIsRefused(t *testing.T) {
	t.Parallel()
	s := newSecrets(t)
	c, load := startSecured(t, s.settings("require"))
	other := s.authority("other")
	s.write("other-key", gossipKey())
	s.write("other-authority.pem", s.issue(other, time.Hour, "127.0.0.1"))
	s.write("other-host.pem", s.issue(s.ca, time.Hour, "broker-9"))
	s.write("expired.pem", s.issue(s.ca, -time.Minute, "127.0.0.1"))
	last := c.Nodes[2]
	for _, wrong := range []struct{ set, here, there string }{
		{"balsa.gossip.keys.location=other-key", "a key that this broker does not have", "a key that this broker does not have"},
		{"ssl.keystore.location=other-authority.pem", "an authority that ssl.truststore.location here does not contain", "it refuses the certificate of this broker"},
		{"ssl.keystore.location=other-host.pem", "is not for 127.0.0.1", "the certificate of broker 3 is for broker-9"},
	} {
		testkit.Must(t, last.Stop())
		name, file, _ := strings.Cut(wrong.set, "=")
		last.Set = []string{name + "=" + filepath.Join(s.dir, file)}
		testkit.Must(t, last.Start())
		until(t, "both say why", func(context.Context) error {
			return errors.Join(printed(c.Nodes[0], wrong.here), printed(last, wrong.there))
		})
		statusSays(t, c.Nodes[0], wrong.here)
		testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
		restartWith(t, c, last, nil)
	}
	testkit.Must(t, last.Stop())
	last.Set = []string{"ssl.keystore.location=" + filepath.Join(s.dir, "expired.pem")}
	testkit.Must(t, last.Start())
	until(t, "a broker with an expired certificate does not start", func(context.Context) error {
		if last.Running() {
			return errors.New("it runs")
		}
		return printed(last, "expired on")
	})
	restartWith(t, c, last, nil)
	verifyHistory(t, c, load)
}

// A broker that dies is replaced through TLS as through plain text: its connections end, and those between the others are there. The log has the longest
// pause of writes for both.
func TestFailoverThroughTLS(t *testing.T) {
	t.Parallel()
	s := newSecrets(t)
	for _, security := range []string{"plaintext", "require"} {
		t.Run(security, func(t *testing.T) {
			c, load := startSecured(t, s.settings(security))
			for range rounds(3) {
				id, err := c.Leader(deadline(t, 30*time.Second), "secured", 0)
				testkit.Must(t, err)
				leader := c.Node(id)
				load.ResetGaps()
				testkit.Must(t, leader.Kill())
				testkit.Must(t, load.WaitAcks(deadline(t, 30*time.Second)))
				t.Logf("broker %d killed: writes paused for %v", id, load.Gap(0).Round(time.Millisecond))
				restartWith(t, c, leader, nil)
			}
			verifyHistory(t, c, load)
		})
	}
}
