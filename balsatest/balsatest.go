// Package balsatest runs a Balsa broker inside a Go test, for clients of Kafka, AMQP and RocketMQ.
//
//	func TestOrders(t *testing.T) {
//		t.Parallel()
//		b := balsatest.Start(t, balsatest.Topic("orders", 3))
//		client, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddress()))
//		...
//	}
//
// This is the broker of `balsa serve`, on free loopback ports and with a temporary data directory. Its defaults differ
// so that tests are fast: each internal topic has one partition, a new consumer group does not wait for more members,
// and free disk space is not checked.
//
// The package is public API, and stays compatible in later versions.
package balsatest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/server"
)

const (
	startTimeout = 2 * time.Minute
	// reserveBytes is the space that the votes and the metadata log each preallocate.
	reserveBytes = 1 << 20
)

// Broker is a running broker. Its methods are safe for concurrent use.
type Broker struct {
	t       testing.TB // nil after New
	dir     string
	ports   *ports
	options server.Options

	mu     sync.Mutex     // guards the fields below
	server *server.Server // nil while the broker does not run
	closed bool
}

// Start returns a broker that is ready for clients, or ends the test with t.Fatal. The broker is closed when the test
// and its subtests have ended. If the test has failed, the broker's log is printed.
func Start(t testing.TB, options ...Option) *Broker {
	t.Helper()
	b, err := New(options...)
	if err != nil {
		t.Fatal(err)
	}
	b.t = t
	t.Cleanup(func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("The log of the broker at %s:\n%s", b.KafkaAddress(), b.Log())
		}
	})
	return b
}

// New returns a broker that is ready for clients. It is for TestMain, which has no testing.TB. The caller must call
// Close.
func New(options ...Option) (*Broker, error) {
	b := &Broker{ports: &ports{}}
	if err := b.open(options); err != nil {
		return nil, errors.Join(fmt.Errorf("balsatest: start the broker: %w", err), b.Close())
	}
	return b, nil
}

func (b *Broker) open(options []Option) (err error) {
	if b.dir, err = os.MkdirTemp("", "balsatest-"); err != nil {
		return err
	}
	if err := b.ports.open(); err != nil {
		return err
	}
	fixed := b.ports.settings()
	fixed["log.dirs"] = b.dir
	settings, err := resolve(options, fixed)
	if err != nil {
		return err
	}
	if b.options.Config, err = config.NewBroker(settings); err != nil {
		return err
	}
	b.options.Version = "balsatest"
	b.options.Logger, b.options.Tail = server.NewLogger(b.options.Config, io.Discard)
	return b.start()
}

func (b *Broker) start() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	b.server, err = server.StartIn(ctx, b.options, server.Environment{Listen: b.ports.lend, ReserveBytes: reserveBytes})
	if err == nil {
		err = b.server.WaitReady(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("not ready after %v: %w\n%s", startTimeout, b.server.Ready(), b.Log())
		}
	}
	if e, ok := errors.AsType[*server.SettingError](err); ok && e.Flag == "set" {
		return fmt.Errorf("%s: %s", e.Value, e.Problem) // the caller gave no flag
	}
	return err
}

// stop also returns the error with which the broker has failed while it ran.
func (b *Broker) stop() (err error) {
	if b.server == nil {
		return nil
	}
	select {
	case err = <-b.server.Failed():
	default:
	}
	err = errors.Join(err, b.server.Stop())
	b.server = nil
	return err
}

// Restart stops the broker, which disconnects its clients, and returns when it is ready again. The addresses and the
// data stay the same. If the broker comes from Start, an error also fails its test.
func (b *Broker) Restart() error {
	err := b.restart()
	if err == nil {
		return nil
	}
	err = fmt.Errorf("balsatest: restart the broker: %w", err)
	if b.t != nil {
		b.t.Helper()
		b.t.Error(err)
	}
	return err
}

func (b *Broker) restart() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return errors.New("it is closed")
	}
	if err := b.stop(); err != nil {
		return err
	}
	return b.start()
}

// Close stops the broker and deletes its data. Further calls do nothing.
func (b *Broker) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil
	}
	b.closed = true
	if err := errors.Join(b.stop(), b.ports.close(), os.RemoveAll(b.dir)); err != nil {
		return fmt.Errorf("balsatest: close the broker: %w", err)
	}
	return nil
}

// KafkaAddress returns the bootstrap address for Kafka clients, as host:port.
func (b *Broker) KafkaAddress() string { return b.ports.address(clientPort) }

// AMQPURL returns the URL of the default virtual host for AMQP clients.
func (b *Broker) AMQPURL() string {
	scheme := "amqp"
	if encrypted, _ := b.options.Config.Protocol(listenerName); encrypted {
		scheme = "amqps"
	}
	return scheme + "://guest:guest@" + b.ports.address(clientPort) + "/"
}

// RocketMQAddress returns the address of the name server for RocketMQ clients, as host:port.
func (b *Broker) RocketMQAddress() string { return b.ports.address(nameServerPort) }

// RocketMQGRPCAddress returns the endpoint for the gRPC clients of RocketMQ 5, as host:port.
func (b *Broker) RocketMQGRPCAddress() string { return b.ports.address(grpcPort) }

// HTTPURL returns the URL of the console, the metrics and the HTTP APIs, without a final slash.
func (b *Broker) HTTPURL() string {
	if encrypted, _ := b.options.Config.HTTPSecurity(); encrypted {
		return "https://" + b.ports.address(httpPort)
	}
	return "http://" + b.ports.address(httpPort)
}

// Log returns the most recent lines of the broker's log, also after Close.
func (b *Broker) Log() string {
	var log strings.Builder
	_, _ = b.options.Tail.WriteTo(&log)
	return log.String()
}
