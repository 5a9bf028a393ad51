//go:build integration

package balancer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// The addresses from which the test connects.
const (
	balancerHost = "127.0.0.2"
	welcomeHost  = "127.0.0.3"
	barredHost   = "127.0.0.4" // may open no connection
	deniedHost   = "127.0.0.5" // an ACL denies it
)

// startHAProxy runs HAProxy in front of the given addresses, and returns its own address for each. The option selects
// the version of the protocol.
func startHAProxy(t *testing.T, option string, backends ...string) map[string]string {
	t.Helper()
	program, err := exec.LookPath("haproxy")
	if err != nil {
		t.Skip("this test needs haproxy (Debian package haproxy)")
	}

	// HAProxy inherits its sockets, so that they accept connections from the start.
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	cmd := exec.CommandContext(t.Context(), program, "-db", "-f", file)
	text := "global\n maxconn 100\ndefaults\n mode tcp\n timeout connect 1m\n timeout client 1m\n timeout server 1m\n"
	fronts := map[string]string{}
	for i, backend := range backends {
		socket, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		testkit.Must(t, err)
		inherited, err := socket.File()
		testkit.Must(t, errors.Join(err, socket.Close()))
		defer inherited.Close()
		cmd.ExtraFiles = append(cmd.ExtraFiles, inherited)
		fronts[backend] = socket.Addr().String()
		text += fmt.Sprintf("listen port%d\n bind fd@%d\n server broker %s source %s %s\n",
			i, 3+i, backend, balancerHost, option)
	}
	testkit.Must(t, os.WriteFile(file, []byte(text), 0o600))
	cmd.Stderr = t.Output()
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return fronts
}

func dialFrom(ctx context.Context, host, address string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(host)}}
	return dialer.DialContext(ctx, "tcp", address)
}

// firstAnswer sends a request from a host, and returns the start of the answer. It is empty if there is none.
func firstAnswer(t *testing.T, host, address, request string) string {
	t.Helper()
	nc, err := dialFrom(t.Context(), host, address)
	testkit.Must(t, err)
	defer nc.Close()
	testkit.Must(t, nc.SetDeadline(time.Now().Add(testkit.Timeout)))
	_, _ = io.WriteString(nc, request) // the broker may have closed the connection already

	answer := make([]byte, 64)
	n, err := nc.Read(answer)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("%s has neither answered %s nor closed its connection", address, host)
	}
	return string(answer[:n])
}

// balsa runs a command against the broker's own address.
func balsa(t *testing.T, b *servertest.Broker, command string) {
	t.Helper()
	var out bytes.Buffer
	args := append([]string{"balsa", "--brokers", b.Address}, strings.Fields(command)...)
	if status := cli.Run(t.Context(), args, strings.NewReader(""), &out, &out); status != 0 {
		t.Fatalf("balsa %s has ended with %d: %s", command, status, &out)
	}
}

func awaitLog(t *testing.T, b *servertest.Broker, pattern string) {
	t.Helper()
	wanted := regexp.MustCompile(pattern)
	testkit.Until(t, "the broker logs "+pattern, func() bool {
		var log bytes.Buffer
		_, _ = b.Log.WriteTo(&log)
		return wanted.Match(log.Bytes())
	})
}

func TestEveryPortSeesTheClientBehindHAProxy(t *testing.T) {
	t.Parallel()
	nameServer, gateway, err := harness.FreeRocketMQPorts()
	testkit.Must(t, err)
	rocketMQ, zeroMQ := fmt.Sprint("127.0.0.1:", nameServer), loopback.Fixed(t)
	_, zeroMQPort, _ := net.SplitHostPort(zeroMQ)
	b := servertest.Start(t, map[string]string{
		config.TrustedProxiesSetting: balancerHost, "max.connections.per.ip.overrides": barredHost + ":0",
		"balsa.amqp.listen": loopback.Fixed(t), "balsa.http.listen": loopback.Fixed(t),
		"balsa.rocketmq.listen": rocketMQ, "balsa.rocketmq.gateway.port": fmt.Sprint(gateway),
		config.ZeroMQListen: zeroMQ + "-" + zeroMQPort,
	})
	balsa(t, b, "queue create jobs")
	balsa(t, b, "zeromq bind "+zeroMQPort+" --queue jobs")
	testkit.Until(t, "the ZeroMQ port is open", func() bool {
		nc, err := net.Dial("tcp", zeroMQ)
		return err == nil && nc.Close() == nil
	})

	const route = `{"code":105,"opaque":1,"flag":0,"extFields":{"topic":"TBW102"}}`
	ports := []struct{ name, address, request string }{
		{"Kafka", b.Address, "\x00\x00\x00\x0a\x00\x12\x00\x00\x00\x00\x00\x01\xff\xff"},
		{"AMQP", b.AMQPAddress(), "AMQP\x00\x00\x09\x01"},
		{"RocketMQ", rocketMQ, string([]byte{0, 0, 0, byte(4 + len(route)), 0, 0, 0, byte(len(route))}) + route},
		{"ZeroMQ", zeroMQ, "\xff\x00\x00\x00\x00\x00\x00\x00\x01\x7f"},
		{"HTTP", b.HTTPAddress(), "GET /metrics HTTP/1.0\r\n\r\n"},
	}
	refused := func(answer string) bool { return answer == "" || strings.HasPrefix(answer, "HTTP/1.0 429") }
	for _, option := range []string{"send-proxy", "send-proxy-v2"} {
		fronts := startHAProxy(t, option, b.Address, b.AMQPAddress(), rocketMQ, zeroMQ, b.HTTPAddress())
		for _, p := range ports {
			if got := firstAnswer(t, welcomeHost, fronts[p.address], p.request); refused(got) {
				t.Errorf("%s with %s: a client got %q, want an answer", p.name, option, got)
			}
			if got := firstAnswer(t, barredHost, fronts[p.address], p.request); !refused(got) {
				t.Errorf("%s with %s: a client without a connection quota got %q, want a refusal", p.name, option, got)
			}
			if got := firstAnswer(t, balancerHost, p.address, p.request); got != "" {
				t.Errorf("%s: the balancer got %q without a header, want a closed connection", p.name, got)
			}
		}
	}
	awaitLog(t, b, "does not begin with a header of the PROXY protocol")
}

func TestHostRulesAndTheAuditLogSeeTheClientBehindHAProxy(t *testing.T) {
	t.Parallel()
	b := servertest.Start(t, map[string]string{config.TrustedProxiesSetting: balancerHost})
	front := startHAProxy(t, "send-proxy-v2", b.Address)[b.Address]
	balsa(t, b, "topic create orders --partitions 1")
	balsa(t, b, "acl deny User:* write --topic orders --host "+deniedHost)

	ctx, cancel := context.WithTimeout(t.Context(), testkit.Timeout)
	defer cancel()
	client := func(host string, more ...kgo.Opt) *kgo.Client {
		through := kgo.Dialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialFrom(ctx, host, front)
		})
		c, err := kgo.NewClient(append(more, kgo.SeedBrokers(front), through, kgo.DefaultProduceTopic("orders"),
			kgo.ProducerBatchCompression(kgo.NoCompression()))...)
		testkit.Must(t, err)
		t.Cleanup(c.Close)
		return c
	}

	err := client(deniedHost).ProduceSync(ctx, kgo.StringRecord("denied")).FirstErr()
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("a write from the denied host has returned %v, want %v", err, kerr.TopicAuthorizationFailed)
	}
	awaitLog(t, b, "audit.*host.{1,3}"+regexp.QuoteMeta(deniedHost))

	// The record is large enough for sendfile.
	value := bytes.Repeat([]byte("0123456789"), 50_000)
	testkit.Must(t, client(welcomeHost).ProduceSync(ctx, kgo.SliceRecord(value)).FirstErr())
	fetches := client(welcomeHost, kgo.ConsumeTopics("orders")).PollFetches(ctx)
	testkit.Must(t, cmp.Or(fetches.Err(), ctx.Err()))
	if records := fetches.Records(); len(records) != 1 || !bytes.Equal(records[0].Value, value) {
		t.Errorf("a consumer has received %d records, want only the one that was written", len(records))
	}
}
