package balsatest

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

// The module examples/gotest tests this package from outside, with Kafka and AMQP clients.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRocketMQMessageSurvivesARestart(t *testing.T) {
	b := Start(t, Topic("orders", 1))
	rocketmqtest.Dial(t, b.RocketMQAddress()).Send("orders", 0, "one")
	testkit.Must(t, b.Restart())
	if got := rocketmqtest.Dial(t, b.ports.address(gatewayPort)).Pull("g", "orders", 0, 0); len(got) != 1 {
		t.Errorf("got %v", got)
	}
}

func TestPortsAreHeldBetweenStopAndStart(t *testing.T) {
	b := Start(t)
	testkit.Must(t, b.stop())
	for i := range portCount {
		if l, err := net.Listen("tcp", b.ports.address(i)); err == nil {
			t.Errorf("%s was free", l.Addr())
			_ = l.Close()
		}
	}
}

func TestNothingIsLeftBehind(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	for want, option := range map[string]Option{
		"num.partitions":            Set("num.partition", "3"),
		"listeners cannot be set":   Set("listeners", "PLAINTEXT://127.0.0.1:9092"),
		"log.dir cannot be set":     Set("log.dir", dir),
		"not a number of partition": Topic("a", 0),
		"not a valid topic name":    Topic("a,b", 1),
		"has a comma":               Queue("a,b"),
		"reserved prefix":           Queue("amq.a"),
	} {
		_, err := New(option)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "--") {
			t.Errorf("got %v, want %q and no flag", err, want)
		}
	}
	b, err := New()
	testkit.Must(t, err)
	testkit.Must(t, b.Close())
	testkit.Must(t, b.Close())
	if b.Restart() == nil {
		t.Error("a closed broker restarted")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files left: %v, %v", left, err)
	}
}

// recorder is a test with a given outcome, whose log can be read.
type recorder struct {
	testing.TB
	failed bool
	log    string
}

func (r *recorder) Failed() bool                    { return r.failed }
func (r *recorder) Logf(format string, args ...any) { r.log += fmt.Sprintf(format, args...) }

func TestOnlyAFailedTestPrintsTheLog(t *testing.T) {
	for _, failed := range []bool{false, true} {
		r := &recorder{failed: failed}
		t.Run(fmt.Sprint(failed), func(t *testing.T) {
			r.TB = t
			Start(r, Topic("orders", 1))
		})
		if strings.Contains(r.log, "orders") != failed {
			t.Errorf("failed: %v, log: %q", failed, r.log)
		}
	}
}

// BenchmarkFirstRecord starts a broker, produces a record, consumes it in a group, and closes the broker.
func BenchmarkFirstRecord(b *testing.B) {
	for b.Loop() {
		broker, err := New(Topic("t", 1))
		testkit.Must(b, err)
		client, err := kgo.NewClient(kgo.SeedBrokers(broker.KafkaAddress()), kgo.DefaultProduceTopic("t"),
			kgo.ConsumeTopics("t"), kgo.ConsumerGroup("g"))
		testkit.Must(b, err)
		testkit.Must(b, client.ProduceSync(b.Context(), kgo.StringRecord("one")).FirstErr())
		testkit.Must(b, client.PollRecords(b.Context(), 1).Err())
		client.Close()
		testkit.Must(b, broker.Close())
	}
}

func TestImportRegistersNoProfiles(t *testing.T) {
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequest("GET", "/debug/pprof/", nil)); pattern != "" {
		t.Errorf("the application's default mux has %s", pattern)
	}
}

func TestGRPCEndpointSurvivesARestart(t *testing.T) {
	b := Start(t)
	for range 2 {
		client := rocketmqtest.DialGRPC(b.RocketMQGRPCAddress())
		if _, err := client.Send(t.Context(), rocketmqtest.Message("orders", "one")); err != nil {
			t.Fatal(err)
		}
		client.Close()
		if err := b.Restart(); err != nil {
			t.Fatal(err)
		}
	}
}
