package listener

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/pires/go-proxyproto"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

const textHeader = "PROXY TCP4 192.0.2.7 198.51.100.1 40000 9092\r\n"

func tcpAddress(text string) *net.TCPAddr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(text))
}

// binaryHeader returns a header of version 2 with an extension.
func binaryHeader(from, to string) string {
	h := proxyproto.HeaderProxyFromAddrs(2, tcpAddress(from), tcpAddress(to))
	_ = h.SetTLVs([]proxyproto.TLV{{Type: proxyproto.PP2_TYPE_AUTHORITY, Value: []byte("broker.example")}})
	return string(must(h.Format()))
}

// whoAmI is a protocol that answers each line with the client's host and the line.
func whoAmI() Protocol {
	return Protocol{Serve: func(c *Conn) {
		defer c.Close()
		for lines := bufio.NewScanner(c); lines.Scan(); {
			fmt.Fprintln(c, c.Identity.Host, lines.Text())
		}
	}}
}

func behindProxy(settings ...string) *Server {
	all := map[string]string{config.TrustedProxiesSetting: "127.0.0.0/8"}
	for i := 0; i < len(settings); i += 2 {
		all[settings[i]] = settings[i+1]
	}
	return newServer(all, 0)
}

func TestTrustedProxyMustNameItsClient(t *testing.T) {
	address := open(t, behindProxy(), "PLAINTEXT", whoAmI())
	v2, signature := binaryHeader("[2001:db8::7]:40000", "[2001:db8::1]:9092"), string(proxyproto.SIGV2)
	for name, c := range map[string]struct {
		parts []string
		want  string // empty if the connection must be closed
	}{
		"version 1":          {[]string{textHeader + "hello"}, "192.0.2.7 hello"},
		"version 1 in parts": {[]string{textHeader[:3], textHeader[3:20], textHeader[20:], "hello"}, "192.0.2.7 hello"},
		"version 2":          {[]string{v2 + "hello"}, "2001:db8::7 hello"},
		"version 2 in parts": {[]string{v2[:14], v2[14:30], v2[30:], "hello"}, "2001:db8::7 hello"},
		"unknown client":     {[]string{"PROXY UNKNOWN\r\nhello"}, "127.0.0.1 hello"},
		"health check":       {[]string{signature + "\x20\x00\x00\x00hello"}, "127.0.0.1 hello"},
		"a second header":    {[]string{textHeader + "PROXY TCP4 10.0.0.1"}, "192.0.2.7 PROXY TCP4 10.0.0.1"},
		"no header":          {[]string{"hello"}, ""},
		"no address":         {[]string{"PROXY TCP4 here there 1 2\r\nhello"}, ""},
		"an endless line":    {[]string{"PROXY " + strings.Repeat("x", 200)}, ""},
		"a huge header":      {[]string{signature + "\x21\x11\xff\xff"}, ""},
	} {
		if got := ask(t, dial(t, address), c.parts...); got != c.want {
			t.Errorf("%s: the answer is %q, want %q", name, got, c.want)
		}
	}
}

func TestHeaderOfAnUntrustedAddressIsOrdinaryInput(t *testing.T) {
	for _, trusted := range []string{"", "192.0.2.0/24"} {
		address := open(t, behindProxy(config.TrustedProxiesSetting, trusted), "PLAINTEXT", whoAmI())
		want := "127.0.0.1 " + strings.TrimSpace(textHeader)
		if got := ask(t, dial(t, address), textHeader); got != want {
			t.Errorf("with the proxies %q, the answer is %q, want %q", trusted, got, want)
		}
	}
}

func TestConnectionLimitAppliesToTheClientBehindAProxy(t *testing.T) {
	address := open(t, behindProxy("max.connections.per.ip", "1"), "PLAINTEXT", whoAmI())
	other := binaryHeader("192.0.2.8:40000", "198.51.100.1:9092")
	for i, c := range [][2]string{{textHeader, "192.0.2.7"}, {other, "192.0.2.8"}, {textHeader, ""}} {
		if got := ask(t, dial(t, address), c[0]); got != c[1] {
			t.Errorf("connection %d: the answer is %q, want %q", i, got, c[1])
		}
	}
}

func TestTLSBeginsAfterTheProxysHeader(t *testing.T) {
	keystore, trust := withCertificate(t)
	nc := dial(t, open(t, behindProxy("ssl.keystore.location", keystore), "SSL", whoAmI()))
	must(io.WriteString(nc, textHeader))
	if got, want := ask(t, tls.Client(nc, trust), "hello"), "192.0.2.7 hello"; got != want {
		t.Errorf("the answer is %q, want %q", got, want)
	}
}

func TestStalledHeadersDelayNobody(t *testing.T) {
	socket := must(net.Listen("tcp", "127.0.0.1:0"))
	port := behindProxy().Listen(socket, "PLAINTEXT", whoAmI())
	t.Cleanup(port.Close)
	var stalled []net.Conn
	for range 3 {
		nc := dial(t, socket.Addr().String())
		must(io.WriteString(nc, textHeader[:10]))
		stalled = append(stalled, nc)
	}

	// A later client is served while the first connection can still complete its header.
	if got := ask(t, dial(t, socket.Addr().String()), textHeader); got != "192.0.2.7" {
		t.Errorf("beside stalled headers, the answer is %q, want the client's address", got)
	}
	if got := ask(t, stalled[0], textHeader[10:]); got != "192.0.2.7" {
		t.Errorf("after a slow header, the answer is %q, want the client's address", got)
	}

	port.Close()
	if got := ask(t, stalled[1], textHeader[10:]); got != "" {
		t.Errorf("a closed port has answered %q, want a closed connection", got)
	}
}

func TestOldestStalledHeaderMakesRoom(t *testing.T) {
	socket := must(net.Listen("tcp", "127.0.0.1:0"))
	defer socket.Close()
	oldest, others := dial(t, socket.Addr().String()).(*net.TCPConn), dial(t, socket.Addr().String()).(*net.TCPConn)

	var g proxyGate
	forget := g.await(oldest)
	for range maxAwaitedHeaders {
		g.await(others)
	}
	forget()
	if _, err := oldest.Write([]byte("x")); !errors.Is(err, net.ErrClosed) || g.awaited.Len() != maxAwaitedHeaders {
		t.Errorf("a write to the oldest connection returned %v, and %d wait; want it closed, and %d",
			err, g.awaited.Len(), maxAwaitedHeaders)
	}
}

func TestProxiedConnectionKeepsItsSocket(t *testing.T) {
	address := open(t, behindProxy(), "PLAINTEXT", Protocol{Serve: func(c *Conn) {
		defer c.Close()
		_, _ = bufio.NewReader(c).ReadString('\n')
		if socket, ok := TCPSocket(c.Conn); ok {
			fmt.Fprintln(socket, c.Name())
		}
	}})
	if got, want := ask(t, dial(t, address), textHeader), "192.0.2.7:40000 -> 198.51.100.1:9092"; got != want {
		t.Errorf("the socket has answered %q, want %q", got, want)
	}
}

func TestLoopbackOfAnotherMachineIsNotLocal(t *testing.T) {
	for _, c := range [][3]string{
		{"127.0.0.1:5", "192.0.2.1:7", "192.0.2.1:7"},
		{"[::1]:5", "192.0.2.1:7", "192.0.2.1:7"},
		{"127.0.0.3:5", "127.0.0.1:7", "127.0.0.3:5"},
		{"192.0.2.9:5", "127.0.0.1:7", "192.0.2.9:5"},
	} {
		if got := asSeenHere(tcpAddress(c[0]), tcpAddress(c[1])).String(); got != c[2] {
			t.Errorf("the client %s of the balancer %s is %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestHTTPSeesTheClientBehindAProxy(t *testing.T) {
	socket := must(net.Listen("tcp", "127.0.0.1:0"))
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.RemoteAddr)
	})}
	server.SetKeepAlivesEnabled(false)
	front := HTTP{Server: server, Probe: func(*http.Request) bool { return false }}
	go func() { _ = behindProxy().RunHTTP(socket, front) }()
	defer server.Close()

	nc := dial(t, socket.Addr().String())
	must(io.WriteString(nc, textHeader+"GET / HTTP/1.0\r\n\r\n"))
	answer, err := io.ReadAll(nc)
	testkit.Must(t, err)
	if want := "192.0.2.7:40000"; !bytes.HasSuffix(answer, []byte(want)) {
		t.Errorf("the answer is %q, want the body %q", answer, want)
	}
}

// Invariant: a header is a prefix of the input, and nothing after it is consumed.
func FuzzReadProxyHeader(f *testing.F) {
	f.Add([]byte(textHeader + "rest"))
	f.Add([]byte(binaryHeader("192.0.2.8:40000", "198.51.100.1:9092") + "rest"))
	f.Fuzz(func(t *testing.T, input []byte) {
		r := bytes.NewReader(input)
		raw, err := readProxyHeader(r)
		if consumed := input[:len(input)-r.Len()]; err == nil && !bytes.Equal(raw, consumed) {
			t.Errorf("the header is %q, want the consumed bytes %q", raw, consumed)
		}
	})
}
