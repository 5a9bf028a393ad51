package tlsconn

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/certs"
)

// configs returns the configurations of a server and of a client that trusts it.
func configs(t testing.TB) (server, client *tls.Config) {
	t.Helper()
	ca, err := certs.NewAuthority("CA", time.Now().Add(-time.Hour), time.Now().Add(2*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	b, err := ca.Issue(pkix.Name{CommonName: "server"}, []string{"server"}, time.Now().Add(-time.Hour), time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(b, b)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate)
	return &tls.Config{Certificates: []tls.Certificate{pair}, DynamicRecordSizingDisabled: true, SessionTicketsDisabled: true}, &tls.Config{RootCAs: roots, ServerName: "server"}
}

// sockets are the two ends of a TCP connection.
func sockets(t testing.TB) (server, client *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	s, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = s.Close(), c.Close() })
	return s.(*net.TCPConn), c.(*net.TCPConn)
}

// Writes of all sizes from several goroutines arrive intact.
func TestWrite(t *testing.T) {
	sc, cc := configs(t)
	s, c := sockets(t)
	w, r := Server(s, sc), Client(c, cc)
	random := rand.New(rand.NewPCG(1, 2))
	const writers, writes = 3, 60
	var all sync.WaitGroup
	want := map[byte]int{}
	for i := range byte(writers) {
		var sizes []int
		for range writes {
			sizes = append(sizes, []int{1, 100, recordBytes, recordBytes + 1, 70_000, 300_000, 700_000}[random.IntN(7)])
			want[i] += sizes[len(sizes)-1]
		}
		all.Go(func() {
			for _, n := range sizes {
				if sent, err := w.Write(bytes.Repeat([]byte{i}, n)); sent != n || err != nil {
					t.Errorf("%d of %d bytes, %v", sent, n, err)
				}
			}
		})
	}
	go func() { all.Wait(); _ = w.Close() }()
	got := map[byte]int{}
	buf := make([]byte, 100_000)
	for {
		n, err := r.Read(buf)
		for _, b := range buf[:n] {
			got[b]++
		}
		if errors.Is(err, io.EOF) { // any other error would mean an unclean close
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

// counter counts the calls that would be system calls.
type counter struct {
	net.Conn
	writes atomic.Int32
}

func (c *counter) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

func TestWriteGathers(t *testing.T) {
	sc, cc := configs(t)
	s, c := sockets(t)
	below := &counter{Conn: s}
	w, r := Server(below, sc), Client(c, cc)
	go func() { _, _ = io.Copy(io.Discard, r) }()
	if err := w.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := below.writes.Load()
	if _, err := w.Write(make([]byte, 1<<20)); err != nil {
		t.Fatal(err)
	}
	if n := below.writes.Load() - before; n != 64/gatherRecords {
		t.Errorf("%d writes for 1 MiB", n)
	}
}

// A client that does not read blocks neither Close nor, after a failed write, anything else.
func TestCloseDoesNotWait(t *testing.T) {
	sc, cc := configs(t)
	s, c := sockets(t)
	w, r := Server(s, sc), Client(c, cc)
	go func() { _ = r.HandshakeContext(t.Context()) }()
	if err := w.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	_ = w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
	var err error
	for err == nil { // until the sockets are full
		_, err = w.Write(make([]byte, 1<<20))
	}
	_ = w.SetWriteDeadline(time.Time{})
	if _, err := w.Write([]byte{1}); err == nil {
		t.Error("after a part of a record another one was sent")
	}
	began := time.Now()
	_ = w.Close()
	if took := time.Since(began); took > 5*time.Second { // as crypto/tls does
		t.Errorf("Close took %s", took)
	}
}

// OpenSSL rejects a certificate with an unencrypted alert.
func TestPlainAlert(t *testing.T) {
	sc, _ := configs(t)
	s, c := sockets(t)
	go func() {
		// crypto/tls produces the ClientHello, and the test writes the reply to the server's response.
		first, second := net.Pipe()
		defer second.Close()
		go func() { _ = tls.Client(first, &tls.Config{ServerName: "server"}).Handshake() }()
		hello := make([]byte, 8<<10)
		n, _ := second.Read(hello)
		_, _ = c.Write(hello[:n])
		_, _ = c.Read(hello)
		_, _ = c.Write([]byte{0x14, 3, 3, 0, 1, 1, recordAlert, 3, 3, 0, 2, 2, 48})
	}()
	err := Server(s, sc).HandshakeContext(t.Context())
	if alert, ok := errors.AsType[tls.AlertError](err); !ok || alert != 48 {
		t.Errorf("%v, want the alert for an unknown authority", err)
	}
}
