package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func short(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), hangs)
	t.Cleanup(cancel)
	return ctx
}

// proxy forwards to a broker, and can cut, freeze or reset its connections.
type proxy struct {
	l      net.Listener
	target string
	frozen atomic.Bool
	wg     sync.WaitGroup
	mu     sync.Mutex
	conns  []net.Conn
}

func newProxy(t *testing.T, n *network, target string) *proxy {
	t.Helper()
	l := n.listen()
	p := &proxy{l: l, target: target}
	p.wg.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			out, err := n.dial(context.Background(), target)
			if err != nil {
				_ = in.Close()
				continue
			}
			p.mu.Lock()
			p.conns = append(p.conns, in, out)
			p.mu.Unlock()
			p.wg.Go(func() { p.copy(out, in) })
			p.wg.Go(func() { p.copy(in, out) })
		}
	})
	t.Cleanup(func() { _ = l.Close(); p.reset(); p.wg.Wait() })
	return p
}

func (p *proxy) copy(to, from net.Conn) {
	defer to.Close()
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		if p.frozen.Load() {
			continue // swallowed
		}
		if _, err := to.Write(b[:n]); err != nil {
			return
		}
	}
}

func (p *proxy) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		if tcp, ok := c.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0)
		}
		_ = c.Close()
	}
	p.conns = nil
}

func TestLargeAnswerWaitsUntilTheDataConnectionIsRegistered(t *testing.T) {
	n := newNetwork(t)
	a, b := n.mux(1, nil), n.mux(2, nil)
	const size = 1 << 20
	b.Handle(7, func(context.Context, int32, []byte) ([]byte, error) { return make([]byte, size), nil })
	a.Connect(2)
	var data *conn
	testkit.Until(t, "the data connection", func() bool {
		b.mu.RLock()
		defer b.mu.RUnlock()
		for c := range b.inbound {
			if c.class == classData && c.peer.lane == 0 {
				data = c
			}
		}
		return data != nil
	})
	b.leave(data)
	time.AfterFunc(100*time.Millisecond, func() { b.enter(data) })
	if _, err := a.Call(short(t), 2, 7, nil); err != nil || a.Stats().Received["control"] > size {
		t.Errorf("%v, received: %v", err, a.Stats().Received)
	}
}

// A large answer comes by the data connection, also to a small question, unless the caller is a broker of before that.
func TestLargeAnswersTakeTheDataConnection(t *testing.T) {
	n := newNetwork(t)
	a, b := n.mux(1, nil), n.mux(2, nil)
	const calls, size = 20, 1 << 20
	b.Handle(7, func(_ context.Context, _ int32, p []byte) ([]byte, error) { return bytes.Repeat(p, size), nil })
	var wg sync.WaitGroup
	for i := range calls { // at once: the answers find their calls
		wg.Go(func() {
			if got, err := a.Call(short(t), 2, 7, []byte{byte(i)}); err != nil || len(got) != size || got[0] != byte(i) || got[size-1] != byte(i) {
				t.Errorf("call %d: %d bytes, %v", i, len(got), err)
			}
			if got, err := a.Call(short(t), 2, 7, nil); err != nil || len(got) != 0 {
				t.Errorf("a small answer: %d bytes, %v", len(got), err)
			}
		})
	}
	wg.Wait()
	if r := a.Stats().Received; r["data"] < calls*size || r["control"] > size {
		t.Errorf("received: %v", r)
	}
	p, err := a.peer(2)
	if err != nil {
		t.Fatal(err)
	}
	c := p.connected().control
	w := make(waiter, 1)
	id, err := c.register(&request{expect: frameCallAnswer, timeout: time.Minute, done: w.done})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.send(header{typ: frameCall, kind: 7, id: id}, []byte{0, 0, 0, 0, 'x'}); err != nil {
		t.Fatal(err)
	}
	if r := <-w; r.err != nil || len(r.body) != size {
		t.Errorf("an older caller: %d bytes, %v", len(r.body), r.err)
	}
	if r := a.Stats().Received; r["control"] < size {
		t.Errorf("received by an older caller: %v", r)
	}
}

func TestCalls(t *testing.T) {
	n := newNetwork(t)
	a, b := n.mux(1, nil), n.mux(2, func(o *Options) { o.MaxConcurrentCall = 8 })
	b.Handle(7, func(_ context.Context, from int32, p []byte) ([]byte, error) {
		return append(fmt.Appendf(nil, "from %d: ", from), p...), nil
	})
	b.Handle(8, func(context.Context, int32, []byte) ([]byte, error) { return nil, errors.New("no such topic") })
	b.Handle(9, func(ctx context.Context, _ int32, _ []byte) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	got, err := a.Call(short(t), 2, 7, []byte("hello"))
	if err != nil || string(got) != "from 1: hello" {
		t.Fatalf("%q %v", got, err)
	}
	big := bytes.Repeat([]byte("x"), 5<<20)
	got, err = a.Call(short(t), 2, 7, big)
	if err != nil || !bytes.Equal(got[8:], big) {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	// What was sent is counted when the write returns: the answer may be here before.
	testkit.Until(t, "all is counted", func() bool {
		s := a.Stats()
		return s.Sent["data"] >= uint64(len(big)) && s.Sent["control"] > 0
	})
	if s, r := a.Stats(), b.Stats(); r.Received["data"] < uint64(len(big)) || s.Sent["snapshot"] != 0 || s.Connected != 1 {
		t.Errorf("%+v %+v", s, r)
	}
	if got, err = b.Call(short(t), 2, 7, []byte("me")); err != nil || string(got) != "from 2: me" {
		t.Fatalf("local call: %q %v", got, err)
	}
	var remote *RemoteError
	if _, err = a.Call(short(t), 2, 8, nil); !errors.As(err, &remote) || remote.Node != 2 || remote.Msg != "no such topic" {
		t.Fatal(err)
	}
	if _, err = a.Call(short(t), 2, 99, nil); !errors.Is(err, ErrNoHandler) {
		t.Fatal(err)
	}
	if _, err = a.Call(short(t), 5, 7, nil); !errors.Is(err, ErrUnreachable) {
		t.Fatal(err)
	}
	if _, err = a.Call(short(t), 2, 7, make([]byte, a.o.MaxCallBytes+1)); !errors.Is(err, ErrTooLarge) {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if _, err = a.Call(ctx, 2, 9, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	// More calls than the other side carries out at a time are refused.
	ctx, cancel = context.WithCancel(context.Background())
	var wg sync.WaitGroup
	var refused atomic.Int32
	for range 20 {
		wg.Go(func() {
			if _, err := a.Call(ctx, 2, 9, nil); errors.Is(err, ErrOverloaded) {
				refused.Add(1)
			}
		})
	}
	testkit.Until(t, "calls are refused", func() bool { return refused.Load() >= 11 })
	cancel()
	wg.Wait()
}

func TestNotify(t *testing.T) {
	n := newNetwork(t)
	a, b := n.mux(1, nil), n.mux(2, nil)
	var mu sync.Mutex
	var got []string
	b.Handle(7, func(_ context.Context, from int32, p []byte) ([]byte, error) {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, fmt.Sprint(from, string(p)))
		return nil, nil
	})
	// The first ones wait for the connection.
	for i := range 100 {
		a.Notify(2, 7, fmt.Appendf(nil, "%d", i))
	}
	count := func() int { mu.Lock(); defer mu.Unlock(); return len(got) }
	testkit.Until(t, "all arrive", func() bool { return count() == 100 })
	for i, s := range got {
		if s != fmt.Sprintf("1%d", i) {
			t.Fatalf("notification %d is %s", i, s)
		}
	}
	b.Notify(2, 7, []byte("self"))
	testkit.Until(t, "the own one arrives", func() bool { return count() == 101 })
	a.Notify(5, 7, nil) // no receiver: dropped
	a.Notify(2, 8, nil) // no handler: dropped
	_, err := a.Call(short(t), 2, 7, nil)
	testkit.Must(t, err)
}

// events collects a Mux's PeerEvents.
type events chan PeerEvent

func (e events) next(t *testing.T) PeerEvent {
	t.Helper()
	select {
	case ev := <-e:
		return ev
	case <-time.After(hangs):
		t.Fatal("no event")
		panic("")
	}
}

func TestPeerDiesAndComesBack(t *testing.T) {
	n := newNetwork(t)
	ev := make(events, 100)
	a := n.mux(1, func(o *Options) { o.OnPeer = func(e PeerEvent) { ev <- e } })
	b := n.mux(2, nil)
	b.Handle(9, func(ctx context.Context, _ int32, _ []byte) ([]byte, error) { <-ctx.Done(); return nil, ctx.Err() })
	e, err := a.Register(1, 1, &modelLog{})
	testkit.Must(t, err)
	_, err = b.Register(2, 2, &modelLog{}) // nobody answers there
	testkit.Must(t, err)
	errs := make(chan error, 3)
	go func() { _, err := a.Call(context.Background(), 2, 9, nil); errs <- err }()
	go func() {
		errs <- e.RequestVote("", "2/2", &raft.RequestVoteRequest{RPCHeader: header3(), Term: 1}, &raft.RequestVoteResponse{})
	}()
	go func() {
		errs <- e.AppendEntries("", "2/2", &raft.AppendEntriesRequest{RPCHeader: header3(), Term: 1, Entries: entries(1, 1, "x")}, &raft.AppendEntriesResponse{})
	}()
	if got := ev.next(t); !got.Up || got.Node != 2 {
		t.Fatalf("%+v", got)
	}
	testkit.Until(t, "all are under way", func() bool {
		b.mu.RLock()
		defer b.mu.RUnlock()
		return len(b.calls) == 1 && len(b.endpoints[2].consumer) == 2
	})
	begin := time.Now()
	// Close's first step, and its effect on a handler: that is not an answer.
	b.cancel()
	testkit.Until(t, "the handler ends", func() bool { return len(b.calls) == 0 })
	for i := range 3 {
		// Raft's two requests are refused first. A vote request that lost its connection instead would be repeated.
		if i == 2 {
			testkit.Must(t, b.Close())
		}
		if err := <-errs; !errors.Is(err, ErrDisconnected) && !errors.Is(err, ErrClosed) {
			t.Fatalf("a request of a dead broker ended with %v", err)
		}
	}
	got := ev.next(t)
	if got.Up || !got.Refused || got.Ended || got.Node != 2 || a.Connected(2) {
		t.Fatalf("%+v", got)
	}
	if got := ev.next(t); got.Up || !got.Ended { // only a refused dial tells a dead process from a connection that was reset
		t.Fatalf("%+v", got)
	}
	t.Logf("noticed in %v", time.Since(begin))
	if _, err := a.Call(short(t), 2, 9, nil); !errors.Is(err, ErrUnreachable) {
		t.Fatal(err)
	}
	n.mux(2, nil).Handle(9, func(context.Context, int32, []byte) ([]byte, error) { return []byte("back"), nil })
	if got := ev.next(t); !got.Up {
		t.Fatalf("%+v", got)
	}
	out, err := a.Call(short(t), 2, 9, nil)
	if err != nil || string(out) != "back" || !a.Connected(2) {
		t.Fatalf("%q %v", out, err)
	}
	if s := a.Stats(); s.Lost != 1 || s.DialFailures == 0 {
		t.Errorf("%+v", s)
	}
}

// A peer that was never there is reported, too, and waiting heartbeats get through when it comes.
func TestWaitForPeer(t *testing.T) {
	n := newNetwork(t)
	n.addrs[2] = "127.0.0.1:1" // a port that is never assigned
	ev := make(events, 100)
	a := n.mux(1, func(o *Options) { o.OnPeer = func(e PeerEvent) { ev <- e } })
	e, err := a.Register(1, 1, &modelLog{})
	testkit.Must(t, err)
	done := make(chan error, 1)
	go func() {
		err := ErrUnknownReplica // the broker may be found before it has the replica
		for errors.Is(err, ErrUnknownReplica) {
			err = e.AppendEntries("", "2/2", &raft.AppendEntriesRequest{RPCHeader: header3(), Term: 1}, &raft.AppendEntriesResponse{})
		}
		done <- err
	}()
	if got := ev.next(t); got.Up || !got.Refused {
		t.Fatalf("%+v", got)
	}
	b := n.mux(2, nil)
	f, err := b.Register(2, 2, &modelLog{})
	testkit.Must(t, err)
	rpc := <-f.Consumer()
	rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
	testkit.Must(t, <-done)
}

func TestSilenceIsNoticed(t *testing.T) { synctest.Test(t, testSilenceIsNoticed) }

func testSilenceIsNoticed(t *testing.T) {
	n := newPipes(t)
	quick := func(o *Options) { o.PingInterval, o.SilenceTimeout = 100*time.Millisecond, 700*time.Millisecond }
	b := n.mux(2, quick)
	px := newProxy(t, n, b.o.Listener.Addr().String())
	n.addrs[2] = px.l.Addr().String()
	ev := make(events, 100)
	a := n.mux(1, func(o *Options) {
		quick(o)
		o.OnPeer = func(e PeerEvent) { ev <- e }
		o.HandshakeTimeout = 100 * time.Millisecond
	})
	b.Handle(9, func(context.Context, int32, []byte) ([]byte, error) { return nil, nil })
	_, err := a.Call(short(t), 2, 9, nil)
	testkit.Must(t, err)
	if got := ev.next(t); !got.Up {
		t.Fatalf("%+v", got)
	}
	px.frozen.Store(true)
	if got := ev.next(t); got.Up || got.Refused || !errors.Is(got.Err, errSilence) {
		t.Fatalf("%+v", got)
	}
	px.frozen.Store(false)
	for {
		if got := ev.next(t); got.Up {
			break
		}
	}
}

func TestResetIsNoSilence(t *testing.T) {
	n := newNetwork(t)
	px := newProxy(t, n, n.mux(2, nil).o.Listener.Addr().String())
	n.addrs[2] = px.l.Addr().String()
	ev := make(events, 100)
	n.mux(1, func(o *Options) { o.OnPeer = func(e PeerEvent) { ev <- e } }).Connect(2)
	if got := ev.next(t); !got.Up {
		t.Fatalf("%+v", got)
	}
	px.reset()
	if got := ev.next(t); got.Up || !got.Refused {
		t.Fatalf("%+v", got)
	}
	if got := ev.next(t); !got.Up {
		t.Fatalf("%+v", got)
	}
}

func TestHandshakeRefusals(t *testing.T) {
	n := newNetwork(t)
	id := "c1"
	var mu sync.Mutex
	cluster := func() string { mu.Lock(); defer mu.Unlock(); return id }
	a := n.mux(1, func(o *Options) { o.ClusterID = cluster })
	refused := func(m *Mux, node int32, words ...string) {
		t.Helper()
		_, err := m.Call(short(t), node, 1, nil)
		if !errors.Is(err, ErrRefused) {
			t.Fatalf("not refused: %v", err)
		}
		for _, w := range words {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%q is not in %q", w, err)
			}
		}
	}
	other := n.mux(2, func(o *Options) { o.ClusterID = func() string { return "c2" } })
	refused(other, 1, "cluster c1", "cluster c2", "broker 1", "broker 2")
	refused(a, 2, "cluster c1", "cluster c2")
	testkit.Must(t, other.Close())

	// The cluster ID is unknown before the bootstrap. If both sides know it, they must agree.
	fresh := ""
	b := n.mux(2, func(o *Options) {
		o.ClusterID = func() string { mu.Lock(); defer mu.Unlock(); return fresh }
		o.PingInterval = 20 * time.Millisecond
	})
	b.Handle(1, func(context.Context, int32, []byte) ([]byte, error) { return nil, nil })
	testkit.Until(t, "it answers", func() bool { _, err := a.Call(short(t), 2, 1, nil); return err == nil }) // the old address may still be dialled
	mu.Lock()
	fresh = "c3"
	mu.Unlock()
	testkit.Until(t, "the clusters part", func() bool { return !a.Connected(2) })
	refused(a, 2, "cluster c1", "cluster c3")
	mu.Lock()
	fresh = "c1"
	mu.Unlock()
	testkit.Until(t, "they join", func() bool {
		_, err := b.Call(short(t), 1, 99, nil) // answered: a has entered b's connection, and knows the node id by it
		return errors.Is(err, ErrNoHandler) && a.Connected(2)
	})

	// Another disk under the same node id.
	c := n.mux(5, func(o *Options) { o.Node = 2; o.Incarnation = 0xbeef })
	refused(c, 1, "node id 2", "1002", "beef")
	// The same disk, back after a loss of power before the others have given up its old connection.
	back := n.mux(9, func(o *Options) { o.Node = 2; o.Incarnation = 0x1002 })
	refused(back, 1, "another process of node id 2", "1002")
	// Our own node id.
	d := n.mux(6, func(o *Options) { o.Node = 1; o.Incarnation = 0xdead })
	n.mu.Lock() // refused brokers keep dialing
	n.addrs[7], n.addrs[8] = a.o.Listener.Addr().String(), a.o.Listener.Addr().String()
	n.mu.Unlock()
	refused(d, 7, "node id 1", "1001", "dead")
	// The address of another broker.
	refused(b, 8, "8", "1")
}

func TestForeignBytesAreRefused(t *testing.T) {
	n := newNetwork(t)
	a := n.mux(1, func(o *Options) { o.HandshakeTimeout = 200 * time.Millisecond; o.MaxConns = 4 })
	for _, s := range []string{"GET / HTTP/1.1\r\n\r\n", "\x00\x00\x00\x40" + strings.Repeat("x", 64), "\x7f\xff\xff\xff", "", "\x00\x00\x00\x30"} {
		nc, err := net.Dial("tcp", a.o.Listener.Addr().String())
		testkit.Must(t, err)
		_, _ = nc.Write([]byte(s))
		_ = nc.SetDeadline(time.Now().Add(hangs))
		if _, err := io.Copy(io.Discard, nc); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("%q: the connection stays", s)
		}
		_ = nc.Close()
	}
	// A frame above its limit, after a good handshake.
	a = n.mux(1, nil)
	testkit.Until(t, "a reason is given", func() bool { // none is when the writer stands still for 300 ms
		nc, err := net.Dial("tcp", a.o.Listener.Addr().String())
		testkit.Must(t, err)
		defer nc.Close()
		_, err = nc.Write(appendHello(nil, hello{
			low: 1, high: 9, class: classControl, features: requiredFeatures, window: largestWindow,
			node: 3, want: 1, session: 5, cluster: "c1",
		}))
		testkit.Must(t, err)
		h, err := readHello(nc)
		if err != nil || h.high != 0 || h.low != 1 {
			t.Fatalf("a dialler of later versions: %+v %v", h, err)
		}
		_, err = nc.Write(appendHeader(nil, header{typ: frameHeartbeat, length: 1 << 30}))
		testkit.Must(t, err)
		_ = nc.SetDeadline(time.Now().Add(hangs))
		rest, _ := io.ReadAll(nc)
		return bytes.Contains(rest, []byte("malformed"))
	})
}

func TestAddress(t *testing.T) {
	a := Address(2, 41)
	node, id, err := ParseAddress(a)
	if a != "2/41" || err != nil || node != 2 || id != 41 {
		t.Fatal(a, node, id, err)
	}
	a = Address(1, 1<<63|5)
	if _, id, err = ParseAddress(a); err != nil || id != 1<<63|5 {
		t.Fatal(a, id, err)
	}
	for _, bad := range []raft.ServerAddress{"", "1", "1/", "/1", "-1/2", "1/2/3", "4294967296/1"} {
		if _, _, err := ParseAddress(bad); err == nil {
			t.Errorf("%q has a meaning", bad)
		}
	}
}

func echo(_ context.Context, _ int32, p []byte) ([]byte, error) { return p, nil }

// If a name has several addresses, one that refuses the connection does not end the attempt. localhost usually also
// resolves to ::1, where nothing listens.
func TestDialTriesEveryAddressOfAName(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	nc, err := dialTCP(time.Minute)(t.Context(), net.JoinHostPort("localhost", port))
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
}
