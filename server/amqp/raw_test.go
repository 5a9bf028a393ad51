package amqp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/server/amqpconn"
	"github.com/balsa-broker/balsa/service/auth"
)

// raw is a client that sends what it likes. One goroutine uses it.
type raw struct {
	t    testing.TB
	conn net.Conn
	in   []byte
}

func (r *raw) send(b []byte) {
	r.t.Helper()
	if _, err := r.conn.Write(b); err != nil {
		r.t.Fatal(err)
	}
}

func (r *raw) method(channel uint16, m any) { r.t.Helper(); r.send(wire.AppendMethod(nil, channel, m)) }

// next is the next frame, or an error when the broker has closed the connection.
func (r *raw) next() (wire.Frame, error) {
	for {
		f, size, err := wire.ReadFrame(r.in, 1<<20)
		if err != nil {
			r.t.Fatal(err)
		}
		if size > 0 {
			r.in = r.in[size:]
			return f, nil
		}
		b := make([]byte, 1<<17)
		n, err := r.conn.Read(b)
		if err != nil {
			return f, err
		}
		r.in = append(r.in, b[:n]...)
	}
}

// expect is the next method, which must be an M.
func expectRaw[M any](r *raw) *M {
	r.t.Helper()
	f, err := r.next()
	if err != nil {
		r.t.Fatal(err)
	}
	m, err := wire.ReadMethod(f.Payload)
	want, ok := m.(*M)
	if !ok {
		r.t.Fatalf("got %T %+v, %v, want %T", m, m, err, want)
	}
	return want
}

// connect does the handshake and opens channel 1.
func connect(t testing.TB, nc net.Conn, heartbeat time.Duration) *raw {
	t.Helper()
	r := &raw{t: t, conn: nc}
	r.send([]byte(wire.Preamble))
	expectRaw[wire.ConnectionStart](r)
	r.method(0, &wire.ConnectionStartOk{
		Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest"), ClientProperties: wire.Table{"capabilities": wire.Table{"consumer_cancel_notify": true}},
	})
	expectRaw[wire.ConnectionTune](r)
	r.method(0, &wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: wire.FrameMin, Heartbeat: uint16(heartbeat / time.Second)})
	r.method(0, &wire.ConnectionOpen{VirtualHost: "/"})
	expectRaw[wire.ConnectionOpenOk](r)
	r.method(1, &wire.ChannelOpen{})
	expectRaw[wire.ChannelOpenOk](r)
	return r
}

func frame(kind byte, channel uint16, payload ...byte) []byte {
	b := []byte{kind, byte(channel >> 8), byte(channel), 0, 0, byte(len(payload) >> 8), byte(len(payload))}
	return append(append(b, payload...), 0xCE)
}

// What a client sends wrongly ends its connection with the right code, and harms no other client.
func TestBadInput(t *testing.T) {
	publish := wire.AppendPublish(nil, 1, "", "q", false)
	header := func(size byte, properties ...byte) []byte {
		return frame(wire.FrameHeader, 1, append([]byte{0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, size}, properties...)...)
	}
	deep := wire.Table{}
	for range 100 {
		deep = wire.Table{"t": deep}
	}
	table := fieldtable.Append(nil, deep)
	for name, c := range map[string]struct {
		code uint16
		sent [][]byte
	}{
		"a frame longer than frame-max":   {wire.FrameError, [][]byte{{wire.FrameBody, 0, 1, 0, 0, 0x10, 1}}},
		"a frame of 4 GB":                 {wire.FrameError, [][]byte{{wire.FrameBody, 0, 1, 255, 255, 255, 255}}},
		"a frame with another end":        {wire.FrameError, [][]byte{{wire.FrameMethod, 0, 1, 0, 0, 0, 1, 0, 0}}},
		"an unknown frame type":           {wire.FrameError, [][]byte{frame(5, 1)}},
		"an unknown class":                {wire.CommandInvalid, [][]byte{frame(wire.FrameMethod, 1, 0, 99, 0, 10)}},
		"an unknown method":               {wire.CommandInvalid, [][]byte{frame(wire.FrameMethod, 1, 0, 60, 0, 99)}},
		"a method that is cut off":        {wire.SyntaxError, [][]byte{frame(wire.FrameMethod, 1, 0, 50, 0, 10, 0, 0, 5, 'a')}},
		"a method of the server":          {wire.CommandInvalid, [][]byte{wire.AppendMethod(nil, 1, &wire.BasicGetEmpty{})}},
		"a method of channel 0":           {wire.CommandInvalid, [][]byte{wire.AppendMethod(nil, 0, &wire.BasicGet{})}},
		"a second handshake":              {wire.CommandInvalid, [][]byte{wire.AppendMethod(nil, 0, &wire.ConnectionOpen{})}},
		"a channel that is not open":      {wire.ChannelError, [][]byte{wire.AppendMethod(nil, 2, &wire.BasicGet{})}},
		"a channel above channel-max":     {wire.NotAllowed, [][]byte{wire.AppendMethod(nil, 11, &wire.ChannelOpen{})}},
		"a channel opened twice":          {wire.ChannelError, [][]byte{wire.AppendMethod(nil, 1, &wire.ChannelOpen{})}},
		"a header without a method":       {wire.UnexpectedFrame, [][]byte{header(1, 0, 0)}},
		"a body without a header":         {wire.UnexpectedFrame, [][]byte{publish, frame(wire.FrameBody, 1, 'a')}},
		"a method instead of a header":    {wire.UnexpectedFrame, [][]byte{publish, publish}},
		"a header for another class":      {wire.UnexpectedFrame, [][]byte{publish, frame(wire.FrameHeader, 1, 0, 50, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0)}},
		"a body longer than announced":    {wire.FrameError, [][]byte{publish, header(2, 0, 0), frame(wire.FrameBody, 1, 'a', 'b', 'c')}},
		"a body on channel 0":             {wire.UnexpectedFrame, [][]byte{frame(wire.FrameBody, 0, 'a')}},
		"headers in each other 100 times": {wire.SyntaxError, [][]byte{publish, header(0, append([]byte{0x20, 0}, table...)...)}},
		"properties that are cut off":     {wire.SyntaxError, [][]byte{publish, header(0, 0x80, 0, 9, 'a')}},
		"recover without requeue":         {wire.NotImplemented, [][]byte{wire.AppendMethod(nil, 1, &wire.BasicRecover{})}},
		"prefetch in bytes":               {wire.NotImplemented, [][]byte{wire.AppendMethod(nil, 1, &wire.BasicQos{PrefetchSize: 1})}},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, address := start(t)
			other := open(t, dial(t, address))
			nc, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			_ = nc.SetDeadline(time.Now().Add(10 * time.Second))
			r := connect(t, nc, 0)
			r.send(bytes.Join(c.sent, nil))
			if m := expectRaw[wire.ConnectionClose](r); m.ReplyCode != c.code {
				t.Errorf("closed with %d %s, want %d", m.ReplyCode, m.ReplyText, c.code)
			}
			r.method(1, &wire.BasicGet{Queue: "ignored"})
			r.method(0, &wire.ConnectionCloseOk{})
			if f, err := r.next(); !errors.Is(err, io.EOF) {
				t.Errorf("after the end came %+v, %v", f, err)
			}
			declare(t, other, "q")
		})
	}
}

// A client that does not speak AMQP 0-9-1 is told so, or told why it may not come in.
func TestBadHandshake(t *testing.T) {
	start0 := &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")}
	tuned := &wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: frameMax}
	for name, c := range map[string]struct {
		code uint16
		sent []any
	}{
		"an unknown mechanism":    {wire.CommandInvalid, []any{&wire.ConnectionStartOk{Mechanism: "NONE"}}},
		"a malformed login":       {wire.AccessRefused, []any{&wire.ConnectionStartOk{Mechanism: "AMQPLAIN", Response: []byte("guest")}}},
		"frame-max above ours":    {wire.NotAllowed, []any{start0, &wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: frameMax + 1}}},
		"frame-max below AMQP's":  {wire.NotAllowed, []any{start0, &wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: 100}}},
		"channel-max above ours":  {wire.NotAllowed, []any{start0, &wire.ConnectionTuneOk{ChannelMax: channelMax + 1, FrameMax: frameMax}}},
		"an unknown virtual host": {wire.NotAllowed, []any{start0, tuned, &wire.ConnectionOpen{VirtualHost: "none"}}},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, address := start(t)
			nc, err := net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer nc.Close()
			_ = nc.SetDeadline(time.Now().Add(10 * time.Second))
			r := &raw{t: t, conn: nc}
			r.send([]byte(wire.Preamble))
			expectRaw[wire.ConnectionStart](r)
			for i, m := range c.sent {
				r.method(0, m)
				if i == 0 && len(c.sent) > 1 {
					expectRaw[wire.ConnectionTune](r)
				}
			}
			if m := expectRaw[wire.ConnectionClose](r); m.ReplyCode != c.code {
				t.Errorf("closed with %d %s, want %d", m.ReplyCode, m.ReplyText, c.code)
			}
		})
	}
	t.Run("another protocol", func(t *testing.T) {
		_, _, address := start(t)
		nc, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		_ = nc.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := io.WriteString(nc, "AMQP\x00\x01\x00\x00"); err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(nc); err != nil || string(got) != wire.Preamble {
			t.Errorf("got %q, %v", got, err)
		}
	})
}

// Clients take connection.close within the handshake for a refusal, and do not try again. Bunny also sends what its program publishes while it
// connects again. So other faults only close the socket.
func TestInterruptedHandshakeIsNoRefusal(t *testing.T) {
	steps := []func(r *raw){
		func(r *raw) {
			r.send([]byte(wire.Preamble))
			expectRaw[wire.ConnectionStart](r)
		},
		func(r *raw) {
			r.method(0, &wire.ConnectionStartOk{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")})
			expectRaw[wire.ConnectionTune](r)
		},
		func(r *raw) { r.method(0, &wire.ConnectionTuneOk{ChannelMax: 10, FrameMax: frameMax}) },
	}
	for name, interrupt := range map[string]func(*Server, *raw){
		"a publish":             func(_ *Server, r *raw) { r.send(wire.AppendPublish(nil, 1, "", "q", false)) },
		"a method out of order": func(_ *Server, r *raw) { r.method(0, &wire.ConnectionCloseOk{}) },
		"a malformed frame":     func(_ *Server, r *raw) { r.send([]byte{wire.FrameMethod, 0, 0, 0, 0, 0, 1, 0, 0}) },
		"the broker stops":      func(s *Server, r *raw) { go s.Close(r.t.Context()) },
	} {
		for done := 1; done <= len(steps); done++ {
			t.Run(fmt.Sprint(name, " after step ", done), func(t *testing.T) {
				inTime(t, func(t *testing.T, s *Server, _ *memoryQueues, nc net.Conn) {
					r := &raw{t: t, conn: nc}
					for _, step := range steps[:done] {
						step(r)
					}
					interrupt(s, r)
					if f, err := r.next(); !errors.Is(err, io.EOF) {
						t.Errorf("got %q, %v, want the end of the connection", f.Payload, err)
					}
				})
			})
		}
	}
}

// inTime runs a server and one connection to it in simulated time.
func inTime(t *testing.T, test func(t *testing.T, s *Server, m *memoryQueues, nc net.Conn)) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemory()
		s, err := New(Options{Queues: m})
		if err != nil {
			t.Fatal(err)
		}
		here, there := net.Pipe()
		go s.ServeConn(there, "AMQP", auth.Identity{})
		test(t, s, m, here)
		_ = here.Close()
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// ends is how long it takes until the broker closes the connection, and how many heartbeats come until then.
func (r *raw) ends() (after time.Duration, heartbeats int) {
	began := time.Now()
	for {
		f, err := r.next()
		if err != nil {
			return time.Since(began), heartbeats
		}
		if f.Kind == wire.FrameHeartbeat {
			heartbeats++
		}
	}
}

func TestSilentClients(t *testing.T) {
	t.Run("heartbeats", func(t *testing.T) {
		inTime(t, func(t *testing.T, _ *Server, _ *memoryQueues, nc net.Conn) {
			r := connect(t, nc, 10*time.Second)
			for range 10 { // as long as the client sends heartbeats, it is there
				time.Sleep(9 * time.Second)
				go r.send(wire.AppendHeartbeat(nil))
				synctest.Wait()
			}
			after, heartbeats := r.ends()
			if after < 15*time.Second || after > 25*time.Second || heartbeats < 3 {
				t.Errorf("closed after %v and %d heartbeats", after, heartbeats)
			}
		})
	})
	t.Run("half a frame", func(t *testing.T) {
		inTime(t, func(t *testing.T, _ *Server, _ *memoryQueues, nc net.Conn) {
			r := connect(t, nc, 0)
			time.Sleep(24 * time.Hour) // without heartbeats a client may be silent for long
			r.method(1, &wire.ChannelFlow{Active: true})
			expectRaw[wire.ChannelFlowOk](r)
			r.send([]byte{wire.FrameMethod, 0, 1, 0, 0})
			if after, _ := r.ends(); after > 3*time.Minute {
				t.Errorf("closed after %v", after)
			}
		})
	})
	t.Run("half a handshake", func(t *testing.T) {
		inTime(t, func(t *testing.T, _ *Server, _ *memoryQueues, nc net.Conn) {
			r := &raw{t: t, conn: nc}
			r.send([]byte("AMQP"))
			if after, _ := r.ends(); after != amqpconn.HandshakeTime {
				t.Errorf("closed after %v", after)
			}
		})
	})
}

// A client may pause within a frame that is larger than the buffer of an idle connection.
func TestPauseWithinFrame(t *testing.T) {
	inTime(t, func(t *testing.T, s *Server, m *memoryQueues, nc net.Conn) {
		m.queues["q"] = &memoryQueue{}
		r := connect(t, nc, 0)
		synctest.Wait()
		s.mu.Lock()
		for c := range s.conns {
			c.FrameMax = frameMax
		}
		s.mu.Unlock()
		b := wire.AppendContent(wire.AppendPublish(nil, 1, "", "q", false), 1, nil, make([]byte, 100_000), frameMax)
		r.send(b[:50_000])
		time.Sleep(heartbeat + heartbeat/4) // long enough for the broker to give back the large buffer
		r.send(b[50_000:])
		synctest.Wait()
		if got := m.queues["q"].ready; len(got) != 1 || len(got[0].message.Body) != 100_000 {
			t.Errorf("%d messages came", len(got))
		}
	})
}

// A message that a client keeps for too long goes back, and its consumer ends. The client may still settle the message.
func TestOverdue(t *testing.T) {
	inTime(t, func(t *testing.T, _ *Server, m *memoryQueues, nc net.Conn) {
		r := connect(t, nc, 0)
		r.method(1, &wire.QueueDeclare{Queue: "q"})
		expectRaw[wire.QueueDeclareOk](r)
		m.queues["q"].ready = []memoryMessage{{message: messageOf(nil)}}
		r.method(1, &wire.BasicConsume{Queue: "q", ConsumerTag: "tag"})
		expectRaw[wire.BasicConsumeOk](r)
		began := time.Now()
		d := expectRaw[wire.BasicDeliver](r)
		if _, err := r.next(); err != nil {
			t.Fatal(err)
		}
		if c := expectRaw[wire.BasicCancel](r); c.ConsumerTag != "tag" || time.Since(began) < consumerTimeout || time.Since(began) > consumerTimeout+time.Minute {
			t.Errorf("%q was cancelled after %v", c.ConsumerTag, time.Since(began))
		}
		synctest.Wait()
		r.method(1, &wire.BasicAck{DeliveryTag: d.DeliveryTag})
		r.method(1, &wire.BasicGet{Queue: "q"})
		if d := expectRaw[wire.BasicGetOk](r); !d.Redelivered {
			t.Errorf("%+v", d)
		}
		if _, err := r.next(); err != nil {
			t.Fatal(err)
		}
	})
}

// A client that takes nothing has the broker keep little for it, whatever it asks for, and is cut off in the end.
func TestClientThatNeverReads(t *testing.T) {
	inTime(t, func(t *testing.T, s *Server, m *memoryQueues, nc net.Conn) {
		r := connect(t, nc, 0)
		r.method(1, &wire.QueueDeclare{Queue: "q"})
		expectRaw[wire.QueueDeclareOk](r)
		body := make([]byte, 1000)
		for range 10_000 {
			m.queues["q"].ready = append(m.queues["q"].ready, memoryMessage{message: messageOf(body)})
		}
		r.method(1, &wire.BasicConsume{Queue: "q", NoAck: true})
		go func() { // until the broker reads no further
			for {
				if _, err := nc.Write(wire.AppendMethod(nil, 1, &wire.ChannelFlow{Active: true})); err != nil {
					return
				}
			}
		}()
		synctest.Wait()
		s.mu.Lock()
		for c := range s.conns {
			c.Mu.Lock()
			if len(c.Out) > amqpconn.MaxOut+100 || len(m.queues["q"].ready) < 9_000 {
				t.Errorf("%d bytes of answers wait, and %d messages are left in the queue", len(c.Out), len(m.queues["q"].ready))
			}
			c.Mu.Unlock()
		}
		s.mu.Unlock()
		began := time.Now()
		for s.ConnectionCount() > 0 {
			time.Sleep(time.Minute)
		}
		if after := time.Since(began); after < amqpconn.StallTime || after > amqpconn.StallTime+5*time.Minute {
			t.Errorf("closed after %v", after)
		}
	})
}

// A client that publishes and does not read its confirms is read no further until it does.
func TestConfirmsThatNobodyReads(t *testing.T) {
	inTime(t, func(t *testing.T, s *Server, m *memoryQueues, nc net.Conn) {
		m.queues["q"] = &memoryQueue{}
		r := connect(t, nc, 0)
		r.method(1, &wire.ConfirmSelect{})
		expectRaw[wire.ConfirmSelectOk](r)
		const rounds, atOnce = amqpconn.MaxUnread/1000 + 50, 1000
		var b []byte
		for range atOnce {
			b = wire.AppendContent(wire.AppendPublish(b, 1, "", "q", false), 1, nil, nil, frameMax)
		}
		sent := 0
		go func() {
			for ; sent < rounds; sent++ {
				r.send(b)
			}
		}()
		synctest.Wait()
		if sent == rounds || len(m.queues["q"].ready) < amqpconn.MaxUnread {
			t.Errorf("the broker has read %d messages", len(m.queues["q"].ready))
		}
		for last := uint64(0); last < rounds*atOnce; {
			last = max(last, expectRaw[wire.BasicAck](r).DeliveryTag)
		}
	})
}

// What a client gets without acknowledgements does not return when it cancels its consumer before it has read everything.
func TestCancelWithoutAcks(t *testing.T) {
	s, m, _ := start(t)
	m.queues["q"] = &memoryQueue{ready: []memoryMessage{{message: messageOf(make([]byte, 1<<20))}}}
	ours, theirs := net.Pipe()
	defer ours.Close()
	go s.ServeConn(theirs, "AMQP", auth.Identity{})
	r := connect(t, ours, 0)
	r.method(1, &wire.BasicConsume{Queue: "q", ConsumerTag: "c", NoAck: true})
	expectRaw[wire.BasicConsumeOk](r)
	until(t, func() bool { return len(m.queues["q"].ready) == 0 }, m)
	r.method(1, &wire.BasicCancel{ConsumerTag: "c"})
	r.method(1, &wire.QueueDeclare{Queue: "after"}) // waits for the method before
	until(t, func() bool { return m.queues["after"] != nil }, m)
	m.mu.Lock()
	back := len(m.queues["q"].ready)
	m.mu.Unlock()
	if back > 0 {
		t.Error("the message is in the queue again")
	}
	expectRaw[wire.BasicDeliver](r)
}

// A message that the writer has in hand while its consumer is cancelled is the client's, and does not return.
func TestCancelWhileTaking(t *testing.T) {
	s, m, _ := start(t)
	m.queues["q"] = &memoryQueue{ready: []memoryMessage{{message: messageOf([]byte("once"))}}}
	taken, goOn := make(chan struct{}), make(chan struct{})
	var once sync.Once
	m.onTake = func() { once.Do(func() { close(taken); <-goOn }) }
	ours, theirs := net.Pipe()
	defer ours.Close()
	go s.ServeConn(theirs, "AMQP", auth.Identity{})
	r := connect(t, ours, 0)
	go func() { _, _ = io.Copy(io.Discard, ours) }() // consume-ok may be written alone
	r.method(1, &wire.BasicConsume{Queue: "q", ConsumerTag: "c"})
	receive(t, taken)
	r.method(1, &wire.BasicCancel{ConsumerTag: "c"})
	r.method(1, &wire.QueueDeclare{Queue: "after"}) // waits for the method before
	until(t, func() bool { return m.queues["after"] != nil }, m)
	m.mu.Lock()
	back := len(m.queues["q"].ready)
	m.mu.Unlock()
	close(goOn)
	if back > 0 {
		t.Error("the message is in the queue again")
	}
}
