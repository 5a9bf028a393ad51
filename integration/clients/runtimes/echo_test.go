package runtimes

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/logtail"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// echo is a producer and a consumer of one client library. The consumer reads all partitions of the topic.
type echo struct {
	topic string
	// send returns when the record is acknowledged.
	send         func(ctx context.Context, partition int32, value string) error
	stopConsumer func(ctx context.Context) error
	// repeats is set if the producer is not idempotent, so that a retry may store a record twice.
	repeats bool
	// recreated tells send that the topic was deleted and created again.
	recreated bool

	mu       sync.Mutex // guards the fields below
	sent     []string
	received []string
	failure  error
}

// An echoStarter connects the clients of an echo, and sets its functions.
type echoStarter func(t *testing.T, brokers []string, e *echo)

func (e *echo) receive(value string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.repeats || !slices.Contains(e.received, value) {
		e.received = append(e.received, value)
	}
}

// fail records an error that the application sees.
func (e *echo) fail(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.failure = errors.Join(e.failure, err)
}

// write sends a value to each of the first partitions.
func (e *echo) write(ctx context.Context, label string, partitions int32) error {
	for p := range partitions {
		value := fmt.Sprintf("%s.%d", label, p)
		if err := e.send(ctx, p, value); err != nil {
			return fmt.Errorf("write to partition %d: %w", p, err)
		}
		e.mu.Lock()
		e.sent = append(e.sent, value)
		e.mu.Unlock()
	}
	return nil
}

// awaitRead waits until the consumer has read exactly the values that were sent.
func (e *echo) awaitRead(ctx context.Context) error {
	var failure error
	err := harness.Until(ctx, 20*time.Millisecond, "the consumer reads the records", func() error {
		e.mu.Lock()
		defer e.mu.Unlock()
		slices.Sort(e.sent)
		slices.Sort(e.received)
		failure = e.failure
		if failure == nil && !slices.Equal(e.received, e.sent) {
			return fmt.Errorf("it has read %q, want %q", e.received, e.sent)
		}
		return nil
	})
	return errors.Join(err, failure)
}

// programEcho runs a program that follows the protocol in doc.go. The extra arguments follow the brokers and the topic.
func programEcho(command []string, idempotent bool, extra ...string) echoStarter {
	return func(t *testing.T, brokers []string, e *echo) {
		args := slices.Concat(command[1:], []string{strings.Join(brokers, ","), e.topic}, extra)
		cmd, log := exec.CommandContext(t.Context(), command[0], args...), &logtail.Tail{MaxBytes: 4 << 10}
		cmd.Stderr, e.repeats = log, !idempotent
		input, err := cmd.StdinPipe()
		testkit.Must(t, err)
		output, err := cmd.StdoutPipe()
		testkit.Must(t, err)
		testkit.Must(t, cmd.Start())
		oks, errExited := make(chan bool, 1), errors.New("the program has exited")
		go func() {
			defer close(oks)
			for lines := bufio.NewScanner(output); lines.Scan(); {
				if value, got := strings.CutPrefix(lines.Text(), "got "); got {
					e.receive(value)
				} else if lines.Text() == "ok" {
					oks <- true
				}
			}
			e.fail(errors.Join(errExited, cmd.Wait()))
		}()
		t.Cleanup(func() {
			for range oks { // the end of the test's context kills the program
			}
			if t.Failed() {
				t.Log("---", e.topic)
				log.WriteTo(t.Output())
			}
		})
		awaitOK := func(ctx context.Context) error {
			select {
			case ok := <-oks:
				if !ok {
					return errExited
				}
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		e.send = func(ctx context.Context, partition int32, value string) error {
			_, err := fmt.Fprintln(input, partition, value)
			return errors.Join(err, awaitOK(ctx))
		}
		e.stopConsumer = func(ctx context.Context) error {
			_, err := fmt.Fprintln(input, "stop")
			return errors.Join(err, awaitOK(ctx))
		}
		if err := awaitOK(deadline(t)); err != nil {
			t.Fatalf("start %s: %v", e.topic, err)
		}
	}
}
