package amqp

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// holdGets makes each basic.get wait for a value, or for the end of its connection.
func holdGets(m *memoryQueues) chan struct{} {
	goOn := make(chan struct{})
	m.onGet = func(ctx context.Context) error {
		select {
		case <-goOn:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return goOn
}

func (r *raw) publish(channel uint16, key, body string) {
	r.t.Helper()
	r.send(wire.AppendContent(wire.AppendPublish(nil, channel, "", key, false), channel, nil, []byte(body), wire.FrameMin))
}

func bodies(m *memoryQueues, name string) (out []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, msg := range m.queues[name].ready {
		out = append(out, string(msg.message.Body))
	}
	return out
}

func numbered(n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint(i))
	}
	return out
}

// While a method of one channel waits for its queue, the other channels go on. What comes on its own channel is carried out after it, in order.
func TestMethodThatWaits(t *testing.T) {
	inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
		m.queues["empty"], m.queues["q"] = &memoryQueue{}, &memoryQueue{}
		goOn := holdGets(m)
		r := connect(t, nc, 0)
		for i := range 10 {
			r.method(1, &wire.BasicGet{Queue: "empty"})
			r.publish(1, "q", fmt.Sprint(i))
		}
		r.method(1, &wire.ChannelClose{})
		r.method(2, &wire.ChannelOpen{})
		expectRaw[wire.ChannelOpenOk](r)
		for i := range 10 {
			synctest.Wait()
			if got := bodies(m, "q"); len(got) != i {
				t.Fatalf("%v were published before get %d was answered", got, i)
			}
			goOn <- struct{}{}
			expectRaw[wire.BasicGetEmpty](r)
		}
		expectRaw[wire.ChannelCloseOk](r)
		if got, want := fmt.Sprint(bodies(m, "q")), fmt.Sprint(numbered(10)); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// The number of a channel can be used again before the broker has come to the end of the channel.
func TestNumberUsedAgain(t *testing.T) {
	inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
		m.queues["q"] = &memoryQueue{}
		goOn := holdGets(m)
		r := connect(t, nc, 0)
		r.method(1, &wire.BasicGet{Queue: "none"}) // its error closes the channel
		r.publish(1, "q", "after the error")
		r.method(1, &wire.ChannelCloseOk{})
		r.method(1, &wire.ChannelOpen{})
		r.method(1, &wire.BasicGet{Queue: "q"})
		r.publish(1, "q", "0")
		r.method(1, &wire.ChannelFlow{Active: true})
		goOn <- struct{}{}
		expectRaw[wire.ChannelClose](r)
		expectRaw[wire.ChannelOpenOk](r)
		goOn <- struct{}{}
		expectRaw[wire.BasicGetEmpty](r)
		expectRaw[wire.ChannelFlowOk](r)
		if got := bodies(m, "q"); len(got) != 1 || got[0] != "0" {
			t.Errorf("got %q", got)
		}
	})
}

// The broker keeps a limited part of what a client sends behind a method that waits. Then it reads no further until the method is done.
func TestPendingLimit(t *testing.T) {
	inTime(t, func(t *testing.T, s *Server, m *memoryQueues, nc net.Conn) {
		m.queues["empty"], m.queues["q"] = &memoryQueue{}, &memoryQueue{}
		goOn := holdGets(m)
		r := connect(t, nc, 0)
		r.method(1, &wire.BasicGet{Queue: "empty"})
		const count = 10_000
		sent := 0
		go func() {
			for ; sent < count; sent++ {
				r.publish(1, "q", fmt.Sprint(sent))
			}
		}()
		synctest.Wait()
		s.mu.Lock()
		for c := range s.conns {
			if c.pending > maxPending || c.pending < maxPending/2 || sent == count {
				t.Errorf("%d bytes are kept after %d messages", c.pending, sent)
			}
		}
		s.mu.Unlock()
		goOn <- struct{}{}
		expectRaw[wire.BasicGetEmpty](r)
		synctest.Wait()
		if got, want := fmt.Sprint(bodies(m, "q")), fmt.Sprint(numbered(count)); got != want {
			t.Error("messages are missing, or in another order")
		}
		s.mu.Lock()
		for c := range s.conns {
			if c.pending != 0 {
				t.Errorf("%d bytes are kept in the end", c.pending)
			}
		}
		s.mu.Unlock()
	})
}

// What a client has sent before it goes is carried out, though a method before it waits for ever. Nothing is left of the connection.
func TestEndWithPending(t *testing.T) {
	for name, leave := range map[string]func(*raw){
		"connection.close": func(r *raw) {
			r.method(0, &wire.ConnectionClose{})
			expectRaw[wire.ConnectionCloseOk](r)
			_ = r.conn.Close()
		},
		"no word": func(r *raw) { _ = r.conn.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			inTime(t, func(t *testing.T, s *Server, m *memoryQueues, nc net.Conn) {
				m.queues["q"] = &memoryQueue{}
				holdGets(m)
				r := connect(t, nc, 0)
				r.method(1, &wire.BasicGet{Queue: "q"})
				r.publish(1, "q", "0")
				r.publish(1, "q", "1")
				leave(r)
				time.Sleep(finishTime + time.Second)
				if got := fmt.Sprint(bodies(m, "q")); got != "[0 1]" || s.ConnectionCount() != 0 {
					t.Errorf("the queue has %v, and %d connections are left", got, s.ConnectionCount())
				}
			})
		})
	}
}

// The broker can end a connection whose reader waits for a method.
func TestStopWithPending(t *testing.T) {
	inTime(t, func(t *testing.T, s *Server, m *memoryQueues, nc net.Conn) {
		m.queues["q"] = &memoryQueue{}
		holdGets(m)
		r := connect(t, nc, 0)
		r.method(1, &wire.BasicGet{Queue: "q"})
		go func() {
			for {
				if _, err := nc.Write(wire.AppendMethod(nil, 1, &wire.ChannelFlow{Active: true})); err != nil {
					return
				}
			}
		}()
		synctest.Wait()
		if !s.CloseConnection(s.Connections()[0].Name, "test") {
			t.Fatal("there is no connection")
		}
		if m := expectRaw[wire.ConnectionClose](r); m.ReplyCode != wire.ConnectionForced {
			t.Errorf("closed with %d %s", m.ReplyCode, m.ReplyText)
		}
	})
}
