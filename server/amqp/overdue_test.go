package amqp

import (
	"bytes"
	"net"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// Consumers of one channel have timeouts of their own, which end on time and follow changes of a policy.
func TestConsumerTimeoutsAreExact(t *testing.T) {
	inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
		names := []string{"raised", "lowered", "own", "short"}
		for _, name := range names {
			m.queues[name] = &memoryQueue{ready: []memoryMessage{{message: messageOf(nil)}}}
		}
		m.timeouts.Store("short", 1500*time.Millisecond)
		r := connect(t, nc, 0)
		began := time.Now()
		for _, name := range names {
			consume := &wire.BasicConsume{Queue: name, ConsumerTag: name}
			if name == "own" {
				consume.Arguments = wire.Table{"x-consumer-timeout": int32(7000)}
			}
			r.method(1, consume)
			expectRaw[wire.BasicConsumeOk](r)
			expectRaw[wire.BasicDeliver](r)
			if _, err := r.next(); err != nil { // the content header
				t.Fatal(err)
			}
		}
		cancelled := func(tag string, after time.Duration) {
			t.Helper()
			if c := expectRaw[wire.BasicCancel](r); c.ConsumerTag != tag || time.Since(began) != after {
				t.Errorf("%s was cancelled after %v, want %s after %v", c.ConsumerTag, time.Since(began), tag, after)
			}
		}
		cancelled("short", 1500*time.Millisecond)
		cancelled("own", 7*time.Second)
		m.timeouts.Store("lowered", 100*time.Second)
		m.timeouts.Store("raised", consumerTimeout+time.Second)
		cancelled("lowered", 100*time.Second)
		cancelled("raised", consumerTimeout+time.Second)
	})
}

// A client may disconnect as soon as it receives basic.cancel. Its overdue messages must not count as failed deliveries.
func TestAReleaseAfterATimeoutPrecedesTheClose(t *testing.T) {
	inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
		q := &memoryQueue{ready: []memoryMessage{{message: messageOf(nil)}}}
		m.queues["q"], m.releaseDelay = q, time.Second
		r := connect(t, nc, 0)
		r.method(1, &wire.BasicConsume{Queue: "q"})
		expectRaw[wire.BasicConsumeOk](r)
		expectRaw[wire.BasicDeliver](r)
		if _, err := r.next(); err != nil { // the content header
			t.Fatal(err)
		}
		expectRaw[wire.BasicCancel](r)
		_ = nc.Close()
		time.Sleep(time.Minute)
		m.mu.Lock()
		defer m.mu.Unlock()
		if len(q.ready) != 1 || q.ready[0].failed != 0 {
			t.Errorf("the queue has %+v", q.ready)
		}
	})
}

// An acknowledgement waits unread while the producer quota pauses the connection.
func TestConsumerTimeoutDoesNotRunWhileTheBrokerDoesNotRead(t *testing.T) {
	withLimits(t, nil, func(l *limited) {
		const timeout = 5 * time.Second
		l.quota(meta.QuotaProducerRate, 1000)
		l.m.queues["in"] = &memoryQueue{ready: []memoryMessage{{message: messageOf(nil)}}}
		l.m.timeouts.Store("in", timeout)
		r := l.connect()
		r.method(1, &wire.BasicConsume{Queue: "in"})
		expectRaw[wire.BasicConsumeOk](r)
		expectRaw[wire.BasicDeliver](r)
		if _, err := r.next(); err != nil { // the content header
			l.t.Fatal(err)
		}

		// The round trip fails if basic.cancel arrives first.
		began := time.Now()
		for range 5 {
			r.send(messageFrames(1, 10_000))
		}
		r.roundTrip()
		if paused := time.Since(began); paused <= timeout {
			l.t.Fatalf("the quota paused the connection for %v, want more than the timeout of %v", paused, timeout)
		}

		// The timeout continues once the broker reads again.
		expectRaw[wire.BasicCancel](r)
	})
}

// The broker also stops reading from a client that leaves its replies unread, but that is the client's fault.
func TestConsumerTimeoutRunsWhileTheClientDoesNotRead(t *testing.T) {
	inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
		q := &memoryQueue{ready: []memoryMessage{{message: messageOf(nil)}}}
		m.queues["q"] = q
		m.timeouts.Store("q", time.Minute)
		r := connect(t, nc, 0)
		r.method(1, &wire.BasicConsume{Queue: "q"})
		expectRaw[wire.BasicConsumeOk](r)
		expectRaw[wire.BasicDeliver](r)

		requests := bytes.Repeat(wire.AppendMethod(nil, 1, &wire.ChannelFlow{Active: true}), 1000)
		go func() {
			for err := error(nil); err == nil; {
				_, err = nc.Write(requests)
			}
		}()
		time.Sleep(time.Minute + time.Second)

		m.mu.Lock()
		defer m.mu.Unlock()
		if len(q.ready) != 1 {
			t.Errorf("the queue has %d ready messages after the timeout, want 1", len(q.ready))
		}
	})
}
