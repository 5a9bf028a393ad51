// Package testbed provides the surroundings of the brokers in a test: settings, a log, and a network that is either
// real or simulated. It does not import package cluster, so the tests of that package can use it. Other tests start
// their nodes with package clustertest.
package testbed

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/logtail"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// ReserveBytes is the space that a test's broker preallocates for its votes, and again for its metadata.
const ReserveBytes = 1 << 20

// Config returns a broker's configuration with the given settings.
//
// Unless they include balsa.replica.sleep.ms, a new partition sleeps until it is first used, and then stays awake. With
// the product's default, a partition could fall asleep between two steps of a test on a slow machine.
func Config(t testing.TB, settings map[string]string) *config.Broker {
	t.Helper()
	all := map[string]string{"balsa.replica.sleep.ms": "86400000"}
	maps.Copy(all, settings)
	c, err := config.NewBroker(all)
	testkit.Must(t, err)
	return c
}

// logs maps each running test to its *logtail.Tail.
var logs sync.Map

// Log returns the log that all brokers of a test share. Its end is printed if the test fails. If BALSA_TEST_LOG is set,
// every line goes to standard error instead.
func Log(t testing.TB) io.Writer {
	if os.Getenv("BALSA_TEST_LOG") != "" {
		return os.Stderr
	}
	tail := &logtail.Tail{MaxBytes: 64 << 10}
	if existing, ok := logs.LoadOrStore(t, tail); ok {
		return existing.(io.Writer)
	}
	t.Cleanup(func() {
		logs.Delete(t)
		if t.Failed() {
			_, _ = fmt.Fprintln(t.Output(), "The end of the brokers' log:")
			_, _ = tail.WriteTo(t.Output())
		}
	})
	return tail
}

// Logger returns a logger that writes to Log in the name of a broker. BALSA_TEST_LOG=debug adds the debug messages.
func Logger(t testing.TB, broker int32) *slog.Logger {
	var o slog.HandlerOptions
	if os.Getenv("BALSA_TEST_LOG") == "debug" {
		o.Level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(Log(t), &o)).With("on", broker)
}
