//go:build integration

package doors

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
)

const password = "a-password-for-the-shop"

// load repeats a write until its first error, or until it is stopped.
type load struct {
	name string
	done atomic.Int64
	stop func() error
}

func startLoad(t *testing.T, name string, write func() error) *load {
	l := &load{name: name}
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan error, 1)
	go func() {
		var err error
		for ctx.Err() == nil && err == nil {
			if err = write(); err == nil {
				l.done.Add(1)
			}
			time.Sleep(2 * time.Millisecond) // bounds the load
		}
		result <- err
	}()
	l.stop = sync.OnceValue(func() error {
		cancel()
		return <-result
	})
	t.Cleanup(func() { _ = l.stop() })
	return l
}

func (l *load) awaitProgress(t *testing.T) {
	t.Helper()
	target := l.done.Load() + 30
	testkit.Until(t, l.name+" makes progress", func() bool { return l.done.Load() >= target })
}

// kafkaLoad writes to all partitions, and counts the connections that the client has lost.
func kafkaLoad(t *testing.T, name string, lost *atomic.Int64, options ...kgo.Opt) *load {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers("127.0.0.1:9092"), kgo.DefaultProduceTopic("orders"),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerLinger(0), kgo.WithHooks(lossCounter{lost}))...)
	testkit.Must(t, err)
	l := startLoad(t, name, func() error { return cl.ProduceSync(t.Context(), kgo.StringRecord(name)).FirstErr() })
	t.Cleanup(cl.Close)
	return l
}

type lossCounter struct{ lost *atomic.Int64 }

func (c lossCounter) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) { c.lost.Add(1) }

func amqpLoad(t *testing.T) *load {
	c, err := rabbit.Dial("amqp://shop:" + password + "@127.0.0.1:5672/")
	testkit.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	channel, err := c.Channel()
	testkit.Must(t, err)
	testkit.Must(t, channel.Confirm(false))
	return startLoad(t, "amqp", func() error { return confirmOne(channel) })
}

func confirmOne(channel *rabbit.Channel) error {
	message := rabbit.Publishing{Body: []byte("amqp")}
	confirmation, err := channel.PublishWithDeferredConfirm("", "tasks", true, false, message)
	if err == nil && !confirmation.Wait() {
		return rabbit.ErrClosed
	}
	return err
}

func TestClosingARunningClusterAffectsOnlyClientsWithoutALogin(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T) {
		// Three open brokers serve a client without a login.
		dir := t.TempDir()
		start := func(id int, more ...string) *broker {
			at := fmt.Sprintf("127.0.0.%d:", id)
			return launch(t, nil, append([]string{
				"serve", fmt.Sprint("--node-id=", id), fmt.Sprint("--data-dir=", dir, "/", id),
				"--kafka-listen=" + at + "9092", "--amqp-listen=" + at + "5672", "--rocketmq-listen=" + at + "9876",
				"--http-listen=" + at + "9644", "--cluster-listen=" + at + "9192", "--gossip-listen=" + at + "9193",
				"--join=127.0.0.1:9193,127.0.0.2:9193", "--bootstrap-expect=3",
			}, more...)...)
		}
		brokers := []*broker{start(1), start(2), start(3)}
		for _, b := range brokers {
			b.awaitReady(t)
		}
		run(t, "topic", "create", "orders", "-p", "3")
		run(t, "queue", "declare", "tasks")
		var lostWithout, lostWith atomic.Int64
		kafkaLoad(t, "anonymous", &lostWithout).awaitProgress(t)

		// The command names that client, and changes nothing.
		closing := []string{"cluster", "close", "--dir=" + filepath.Join(dir, "secure")}
		out, err := command(t.Context(), program(t), nil, closing...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "without a login would be closed") {
			t.Fatalf("closing beside an anonymous client: %v, want a refusal\n%s", err, out)
		}

		// Clients move to a login on the ports that they have.
		run(t, append(closing, "--prepare")...)
		admin := "--client-config=" + filepath.Join(dir, "secure", "client.properties")
		file := filepath.Join(dir, "password")
		testkit.Must(t, os.WriteFile(file, []byte(password), 0o600))
		run(t, "user", "create", "shop", "--password-file="+file, admin)
		run(t, "user", "secret", "shop", "--secret-file="+file, admin)
		run(t, "acl", "allow", "shop", "write", "--topic=orders", admin)
		run(t, "acl", "allow", "shop", "write", "--queue=tasks", admin)
		login := kgo.SASL(scram.Auth{User: "shop", Pass: password}.AsSha256Mechanism())
		kafka, amqp := kafkaLoad(t, "logged-in", &lostWith, login), amqpLoad(t)
		rocketMQ := rocketmqtest.Dial(t, "127.0.0.1:10911")
		rocketMQ.Sign("shop", password)
		progress := func() {
			t.Helper()
			kafka.awaitProgress(t)
			amqp.awaitProgress(t)
			rocketMQ.Send("orders", 0, "rocketmq")
		}
		progress()
		if n := lostWithout.Load(); n > 0 {
			t.Errorf("preparing has closed %d connections without a login, want none", n)
		}

		run(t, append(closing, "--force")...)
		testkit.Until(t, "the anonymous client is disconnected", func() bool { return lostWithout.Load() > 0 })
		progress()
		for _, l := range []*load{kafka, amqp} {
			if err := l.stop(); err != nil {
				t.Errorf("the %s client has failed while the cluster was closed: %v", l.name, err)
			}
		}
		if n := lostWith.Load(); n > 0 {
			t.Errorf("closing has ended %d connections with a login, want none", n)
		}

		// A crash does not open a broker, and nothing that was acknowledged is missing.
		brokers[1].kill()
		brokers[1] = start(2)
		brokers[1].awaitReady(t)
		for _, b := range brokers {
			wantAllClosed(t, b)
		}
		if n := int64(strings.Count(run(t, "consume", "orders", admin), "logged-in")); n != kafka.done.Load() {
			t.Errorf("the topic has %d records of the client with a login, want %d", n, kafka.done.Load())
		}

		// A broker that has lost its disk returns with a token, and another one begins to require TLS.
		token := filepath.Join(dir, "token")
		issued, err := command(t.Context(), program(t), nil, "cluster", "token", admin).Output()
		testkit.Must(t, errors.Join(err, os.WriteFile(token, issued, 0o600)))
		const requireTLS = "--set=listener.security.protocol.map=PLAINTEXT:SASL_SSL"
		for i, flag := range []string{requireTLS, "--secure=" + token} {
			id := i + 2
			run(t, "cluster", "status", "--check", "--wait", "--timeout=1m", admin)
			brokers[id-1].kill()
			if id == 3 {
				testkit.Must(t, os.RemoveAll(filepath.Join(dir, "3")))
			}
			brokers[id-1] = start(id, flag)
			brokers[id-1].awaitReady(t)
			run(t, "topic", "list", fmt.Sprintf("--brokers=127.0.0.%d:9092", id), admin)
		}
		run(t, "cluster", "status", "--check", "--wait", "--timeout=1m", admin)

		// Opening the cluster admits both kinds of clients.
		run(t, "cluster", "open", "--yes", admin)
		metadata := kafkaProbe(&kmsg.MetadataRequest{Version: 1})
		testkit.Until(t, "a stranger is served", func() bool { return metadata.try(t, "127.0.0.1:9092") })
		run(t, "topic", "list", admin)
	})
}
