package rocketmq_test

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// broker is a whole broker in the test's process.
type broker struct {
	*server.Server
	stop     func()
	kafka    string // the address for Kafka and AMQP clients
	t        testing.TB
	settings map[string]string
}

// start starts a cluster, and waits until it is ready. Each setting is NAME=VALUE.
func start(t testing.TB, size int, settings ...string) []*broker {
	t.Helper()
	var brokers []*broker
	var join []string
	for i := range size {
		kafka, gossip := loopback.Fixed(t), loopback.Fixed(t) // They stay the same after a restart.
		b := &broker{t: t, kafka: kafka, settings: map[string]string{
			"node.id": strconv.Itoa(i + 1), "log.dirs": t.TempDir(), "listeners": "PLAINTEXT://" + kafka,
			"balsa.cluster.listen": loopback.Fixed(t), "balsa.gossip.listen": gossip, "balsa.join": strings.Join(join, ","),
			"balsa.bootstrap.expect": strconv.Itoa(size), "balsa.http.listen": loopback.Any(t), "balsa.amqp.listen": "",
			"balsa.http.security":   "plaintext", // the tests read metrics without a login
			"balsa.rocketmq.listen": "PLAINTEXT://" + loopback.Any(t), "balsa.rocketmq.gateway.port": "0",
			"offsets.topic.num.partitions": "1", "connection.failed.authentication.delay.ms": "0",
			"balsa.cluster.security": "plaintext",
		}}
		for _, setting := range settings {
			name, value, _ := strings.Cut(setting, "=")
			b.settings[name] = value
		}
		b.launch()
		brokers, join = append(brokers, b), append(join, gossip)
	}
	for _, b := range brokers {
		testkit.Must(t, b.WaitReady(t.Context()))
	}
	for _, b := range brokers {
		b.awaitMetric("balsa_cluster_brokers", size)
	}
	return brokers
}

// launch starts the broker without waiting for it.
func (b *broker) launch() {
	b.t.Helper()
	s := servertest.Launch(b.t, b.settings)
	b.Server, b.stop = s.Server, s.Stop
}

// dial connects a RocketMQ client.
func (b *broker) dial() *rocketmqtest.Client { return rocketmqtest.Dial(b.t, b.RocketMQAddress()) }

func (b *broker) kafkaClient(options ...kgo.Opt) *kgo.Client {
	b.t.Helper()
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(b.kafka))...)
	testkit.Must(b.t, err)
	b.t.Cleanup(cl.Close)
	return cl
}

func (b *broker) admin() *kadm.Client {
	adm := kadm.NewClient(b.kafkaClient())
	adm.SetTimeoutMillis(120_000) // the machine may be busy
	return adm
}

// createTopic creates a topic through Kafka's protocol. Each setting is NAME=VALUE.
func (b *broker) createTopic(name string, partitions int32, settings ...string) {
	b.t.Helper()
	configs := map[string]*string{}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		configs[name] = &value
	}
	_, err := b.admin().CreateTopic(b.t.Context(), partitions, -1, configs, name)
	testkit.Must(b.t, err)
}

// metric returns the sum of the series whose name and labels start with a prefix.
func (b *broker) metric(prefix string) (sum float64) {
	b.t.Helper()
	request, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, "http://"+b.HTTPAddress()+"/metrics", nil)
	testkit.Must(b.t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testkit.Must(b.t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	testkit.Must(b.t, err)
	for line := range strings.Lines(string(page)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok && rest[0] != '_' {
			value, _ := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
			sum += value
		}
	}
	return sum
}

func (b *broker) awaitMetric(prefix string, want int) {
	b.t.Helper()
	testkit.UntilOK(b.t, prefix, func() error {
		if got := b.metric(prefix); got != float64(want) {
			return fmt.Errorf("it is %v, want %d", got, want)
		}
		return nil
	})
}

// expectCode fails the test unless a response has the code, and its remark contains the text.
func expectCode(t testing.TB, response *wire.Command, code wire.Code, remark string) {
	t.Helper()
	if response.Code != code || !strings.Contains(response.Remark, remark) {
		t.Fatalf("got code %d (%s), want %d (%s)", response.Code, response.Remark, code, remark)
	}
}

func expectText(t testing.TB, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Fatalf("\n got %v\nwant %s", got, want)
	}
}

func bodiesOf(messages []wire.Message) (bodies []string) {
	for _, m := range messages {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

// noWait makes a pull answer at once.
var noWait = wire.Int("sysFlag", 0)
