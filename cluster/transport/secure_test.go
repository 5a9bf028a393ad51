package transport

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/certs"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/tlsconn"
)

// authority signs the certificates of a test.
type authority struct {
	*certs.Authority
	pool *x509.CertPool
}

func newAuthority(t testing.TB, name string) *authority {
	t.Helper()
	a, err := certs.NewAuthority(name, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	testkit.Must(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(a.Certificate)
	return &authority{a, pool}
}

// issue makes a certificate that is valid until now and for d. Without hosts it is a client's.
func (a *authority) issue(t testing.TB, d time.Duration, hosts ...string) tls.Certificate {
	t.Helper()
	pem, err := a.Issue(pkix.Name{CommonName: "alice"}, hosts, time.Now().Add(-time.Hour), time.Now().Add(d))
	testkit.Must(t, err)
	pair, err := tls.X509KeyPair(pem, pem)
	testkit.Must(t, err)
	return pair
}

// secure makes a broker encrypt, and require that of others.
func (a *authority) secure(o *Options, own tls.Certificate) {
	o.ServerTLS = func() *tls.Config {
		return &tls.Config{Certificates: []tls.Certificate{own}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: a.pool}
	}
	o.ClientTLS = func() *tls.Config { return &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: a.pool} }
	o.RequireTLS = true
}

// said keeps what a broker logs.
type said struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *said) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *said) count(text string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(s.b.String(), text)
}

func (s *said) logger() *slog.Logger { return slog.New(slog.NewTextHandler(s, nil)) }

// Brokers with adjacent values of balsa.cluster.security in this list connect in both directions. Others do not.
func TestNeighbouringRowsConnect(t *testing.T) {
	ca := newAuthority(t, "ca")
	rows := []string{"plaintext", "accept", "send", "require"}
	row := func(i int) func(*Options) {
		return func(o *Options) {
			o.RequireTLS = i == 3
			if i < 2 {
				o.ClientTLS = nil
			}
			if i < 1 {
				o.ServerTLS = nil
			}
		}
	}
	for i := range rows {
		for k := i; k < len(rows); k++ {
			t.Run(rows[i]+" and "+rows[k], func(t *testing.T) {
				n := newNetwork(t)
				n.ca = ca
				a, b := n.mux(1, row(i)), n.mux(2, row(k))
				echo := func(_ context.Context, _ int32, p []byte) ([]byte, error) { return p, nil }
				a.Handle(7, echo)
				b.Handle(7, echo)
				for _, call := range []struct {
					from *Mux
					to   int32
				}{{a, 2}, {b, 1}} {
					_, err := call.from.Call(short(t), call.to, 7, []byte("x"))
					if neighbours := k-i < 2; neighbours && err != nil {
						t.Errorf("broker %d: %v", call.to, err)
					}
				}
				if k-i < 2 {
					return
				}
				// One of the two directions fails, and both sides say what to do.
				p, err := b.peer(1)
				testkit.Must(t, err)
				q, err := a.peer(2)
				testkit.Must(t, err)
				if p.connected() != nil && q.connected() != nil {
					t.Error("they understand each other")
				}
				if len(a.Insecure())+len(b.Insecure()) == 0 {
					t.Error("nobody says what is wrong")
				}
			})
		}
	}
}

// A broker with an invalid certificate is rejected. It is running, so it is not considered gone, and both sides log the
// problem once.
func TestWrongCertificates(t *testing.T) {
	ca, other := newAuthority(t, "ca"), newAuthority(t, "other ca")
	for _, c := range []struct {
		name        string
		shown       func(t *testing.T, self string) tls.Certificate
		here, there string // what the right broker and the wrong one say
	}{
		{"another authority", func(t *testing.T, self string) tls.Certificate { return other.issue(t, time.Minute, self) }, "an authority that ssl.truststore.location here does not contain", "refuses the certificate of this broker"},
		{"expired", func(t *testing.T, self string) tls.Certificate { return ca.issue(t, -time.Minute, self) }, "is valid from", "refuses the certificate of this broker"},
		{"another host", func(t *testing.T, _ string) tls.Certificate { return ca.issue(t, time.Minute, "broker-9") }, "the host at which this broker reaches it", "the certificate of broker 2 is for broker-9"},
		{"a client's", func(t *testing.T, _ string) tls.Certificate { return ca.issue(t, time.Minute) }, "the host at which this broker reaches it", "is for no host (CN=alice)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNetwork(t)
			var here, there said
			var mu sync.Mutex
			var events []PeerEvent
			n.ca = ca
			a := n.mux(1, func(o *Options) {
				o.Logger, o.HandshakeTimeout = here.logger(), 200*time.Millisecond
				o.OnPeer = func(e PeerEvent) {
					mu.Lock()
					defer mu.Unlock()
					events = append(events, e)
				}
			})
			b := n.mux(2, func(o *Options) {
				ca.secure(o, c.shown(t, o.Listener.Addr().(*net.TCPAddr).IP.String()))
				o.Logger = there.logger()
			})
			b.Connect(1)
			a.Connect(2)
			testkit.Until(t, "both say what is wrong", func() bool { return here.count(c.here) > 0 && there.count(c.there) > 0 })
			for range 5 {
				if _, err := b.Call(short(t), 1, 7, nil); err == nil || !strings.Contains(err.Error(), "refuse") {
					t.Errorf("called with %v", err)
				}
			}
			testkit.Until(t, "the status names the broker", func() bool { return a.Insecure()["broker 2"] != "" })
			mu.Lock()
			defer mu.Unlock()
			for _, e := range events {
				if e.Up || e.Refused || e.Ended {
					t.Errorf("taken for gone, or for right: %+v", e)
				}
			}
			if here.count(c.here) > 2 || there.count(c.there) > 2 {
				t.Errorf("refused: %v; said:\n%s\n%s", a.Insecure(), here.b.String(), there.b.String())
			}
		})
	}
}

// A new broker dials before the others know its address. It is accepted as soon as they do.
func TestAddressComesLater(t *testing.T) {
	n := newNetwork(t)
	n.ca = newAuthority(t, "ca")
	asked := make(chan struct{})
	var once sync.Once
	known := make(chan struct{})
	a := n.mux(1, func(o *Options) {
		o.Resolve = func(node int32) (string, bool) {
			once.Do(func() { close(asked) })
			select {
			case <-known:
				return n.resolve(node)
			default:
				return "", false
			}
		}
	})
	a.Handle(7, func(_ context.Context, _ int32, p []byte) ([]byte, error) { return p, nil })
	b := n.mux(2, nil)
	b.Connect(1)
	<-asked
	close(known)
	if _, err := b.Call(short(t), 1, 7, nil); err != nil {
		t.Fatal(err)
	}
	if r := a.Insecure(); len(r) > 0 {
		t.Errorf("refused before: %v", r)
	}
}

// A broker that dies is noticed through TLS as through plain text: its connections end, and its port refuses.
func TestDeathThroughTLS(t *testing.T) {
	n := newNetwork(t)
	n.ca = newAuthority(t, "ca")
	events := make(chan PeerEvent, 100)
	a := n.mux(1, func(o *Options) { o.OnPeer = func(e PeerEvent) { events <- e } })
	b := n.mux(2, nil)
	a.Connect(2)
	if e := <-events; !e.Up {
		t.Fatalf("%+v", e)
	}
	_ = b.Close()
	if e := <-events; !e.Refused {
		t.Errorf("%+v", e)
	}
}

// countingConn counts system calls.
type countingConn struct {
	net.Conn
	writes int
}

func (c *countingConn) Write(b []byte) (int, error) { c.writes++; return c.Conn.Write(b) }

// What is written together arrives as it was, whatever the sizes, in few system calls.
func TestGatheredWrites(t *testing.T) {
	ca := newAuthority(t, "ca")
	here, there := net.Pipe()
	counted := &countingConn{Conn: here}
	config := &tls.Config{Certificates: []tls.Certificate{ca.issue(t, time.Minute, "b")}, RootCAs: ca.pool, ServerName: "b", DynamicRecordSizingDisabled: true}
	from := newEncrypted(counted, bytes.NewReader(nil), config, tlsconn.Client)
	to := newEncrypted(there, bytes.NewReader(nil), config, tlsconn.Server)
	got := make(chan []byte, 1)
	go func() {
		b, _ := io.ReadAll(to)
		got <- b
	}()
	testkit.Must(t, from.Handshake())
	counted.writes = 0
	var list net.Buffers
	var want []byte
	for _, size := range []int{1, 0, 100, 8 << 10, 9 << 10, recordBytes, recordBytes + 1, 1 << 20, 5, 700 << 10, 3} {
		b := make([]byte, size)
		_, _ = rand.Read(b)
		list, want = append(list, b), append(want, b...)
	}
	n, err := from.writeAll(list)
	if err != nil || n != int64(len(want)) {
		t.Fatalf("%d of %d bytes, %v", n, len(want), err)
	}
	if most := len(list) + len(want)/(256<<10); counted.writes > most {
		t.Errorf("%d system calls, want %d at most", counted.writes, most)
	}
	if n, err := from.Write(want); err != nil || n != len(want) {
		t.Fatalf("%d of %d bytes, %v", n, len(want), err)
	}
	_ = from.Close()
	if b := <-got; !bytes.Equal(b, append(want, want...)) {
		t.Errorf("%d bytes came, want %d", len(b), 2*len(want))
	}
}

// A Raft request passes through TLS intact, even one that is split into several parts.
func TestEntriesThroughTLS(t *testing.T) {
	n := newNetwork(t)
	n.ca = newAuthority(t, "ca")
	l, err := n.mux(1, nil).Register(1, 1, &modelLog{})
	testkit.Must(t, err)
	f, err := n.mux(2, nil).Register(2, 2, &modelLog{})
	testkit.Must(t, err)
	answerAll(t, f)
	q := &raft.AppendEntriesRequest{RPCHeader: header3(), Term: 1, PrevLogEntry: 1, PrevLogTerm: 1}
	for i := range uint64(20) {
		q.Entries = append(q.Entries, &raft.Log{Index: 2 + i, Term: 1, Data: make([]byte, 300<<10)})
	}
	var resp raft.AppendEntriesResponse
	if err := l.AppendEntries("", "2/2", q, &resp); err != nil || !resp.Success || resp.LastLog != 21 {
		t.Errorf("%+v, %v", resp, err)
	}
}
