//go:build integration

package doors

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestMain(m *testing.M) {
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// ports has a row for every port that a broker may open, with the protocols that it speaks. A port without a row
// fails the test, because nobody has decided how a stranger would use it.
var ports = map[int]string{
	9092: "kafka amqp", 9093: "kafka amqp", 19092: "kafka amqp", 5671: "amqp", 5672: "amqp",
	9876: "rocketmq", 10909: "rocketmq", 10911: "rocketmq", 19876: "rocketmq", 20909: "rocketmq", 20911: "rocketmq",
	5557: "zeromq", 9644: "http", 8081: "grpc", 8085: "registry",
	clusterPort: "", gossipPort: "", // a stranger uses these by joining
}

const clusterPort, gossipPort = 9192, 9193

func TestStrangerFindsOnlyTheDoorsThatWereNamed(t *testing.T) {
	for _, c := range configurations {
		t.Run(c.name, func(t *testing.T) {
			inOwnNetwork(t, func(t *testing.T) {
				m := &machine{t: t, dir: t.TempDir()}
				c.start(m)
				m.checkPorts(c.isOpen)
				m.checkJoin(c.isOpen(gossipPort))
				m.checkFiles()
			})
		})
	}
}

// checkPorts tries every probe on every socket. Those of an open port must succeed, which shows that they work.
func (m *machine) checkPorts(isOpen func(port int) bool) {
	t := m.t
	var closed []socket
	var all sync.WaitGroup
	for _, s := range m.broker.sockets(t) {
		protocols, known := ports[s.port]
		if !known || (s.udp && s.port != gossipPort) {
			t.Errorf("the broker listens on %+v, which has no row in the table of ports", s)
		}
		if !isOpen(s.port) {
			closed = append(closed, s)
			continue
		}
		for _, p := range probes() {
			if slices.Contains(strings.Fields(protocols), p.protocol) {
				what := s.address + " serves " + p.protocol + ", " + p.attempt
				all.Go(func() { testkit.Until(t, what, func() bool { return p.try(t, s.address) }) })
			}
		}
	}
	all.Wait()
	wantClosed(t, closed)
}

func wantAllClosed(t *testing.T, b *broker) { wantClosed(t, b.sockets(t)) }

func wantClosed(t *testing.T, sockets []socket) {
	var all sync.WaitGroup
	for _, s := range slices.DeleteFunc(sockets, func(s socket) bool { return s.udp }) {
		for _, p := range probes() {
			all.Go(func() {
				if p.try(t, s.address) {
					t.Errorf("%s has served a stranger (%s, %s), want a refusal", s.address, p.protocol, p.attempt)
				}
			})
		}
	}
	all.Wait()
}

// checkJoin starts a broker without any credential. A slow machine can make it miss an open port, but not report one.
func (m *machine) checkJoin(wantAdmitted bool) {
	t := m.t
	sockets := m.broker.sockets(t)
	gossip := sockets[slices.IndexFunc(sockets, func(s socket) bool { return s.port == gossipPort })].address
	own, _, _ := strings.Cut(gossip, ":")
	stranger := launch(t, nil, "serve", "--node-id=9", "--data-dir="+filepath.Join(m.dir, "stranger"),
		"--join="+gossip, "--kafka-listen="+own+":29092", "--cluster-listen="+own+":29192",
		"--gossip-listen="+own+":29193", "--http-listen=", "--amqp-listen=", "--rocketmq-listen=")
	if wantAdmitted {
		stranger.awaitReady(t)
		return
	}

	select {
	case <-stranger.exited:
	case <-time.After(5 * time.Second):
	}
	if log := stranger.log.String(); stranger.isReady() || strings.Contains(log, "was secured") {
		t.Error("a broker without a credential has received the cluster's metadata, want a refusal")
	}
}

// checkFiles checks that other accounts of the machine reach neither the data nor the local socket.
func (m *machine) checkFiles() {
	for _, name := range []string{m.dataDir(), filepath.Join(m.dataDir(), "balsa.sock")} {
		info, err := os.Stat(name)
		testkit.Must(m.t, err)
		if info.Mode().Perm()&0o007 != 0 {
			m.t.Errorf("%s has the mode %o, want no permission for others", name, info.Mode().Perm())
		}
	}
}
