package clitest

import (
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/balsa-broker/balsa/cli"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
)

// front is a proxy for a broker, like a published port or a load balancer. While the broker is away, it accepts
// connections and closes them.
type front struct {
	t        *testing.T
	listener net.Listener
	behind   string

	mu     sync.Mutex // guards what follows
	away   bool
	closed int // connections since the broker went away
	open   map[net.Conn]bool
}

// frontedBroker starts a broker that clients know by the address of its front.
func frontedBroker(t *testing.T) (*front, commands) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	f := &front{t: t, listener: l, open: map[net.Conn]bool{}}
	t.Cleanup(func() { _ = l.Close(); f.leave() })
	f.behind = testBroker(t, map[string]string{"advertised.listeners": "PLAINTEXT://" + l.Addr().String()})
	go f.serve()
	return f, commands{t, l.Addr().String()}
}

func (f *front) serve() {
	for {
		client, err := f.listener.Accept()
		if err != nil {
			return
		}
		f.mu.Lock()
		away := f.away
		if away {
			f.closed++
		}
		f.mu.Unlock()
		if away {
			go func() {
				_, _ = client.Read(make([]byte, 1<<10)) // else the client gets a reset, not an end
				_ = client.Close()
			}()
			continue
		}
		broker, err := net.Dial("tcp", f.behind)
		if err != nil {
			_ = client.Close()
			continue
		}
		f.mu.Lock()
		f.open[client], f.open[broker] = true, true
		f.mu.Unlock()
		for _, pair := range [][2]net.Conn{{client, broker}, {broker, client}} {
			go func() {
				_, _ = io.Copy(pair[0], pair[1])
				_, _ = pair[0].Close(), pair[1].Close()
			}()
		}
	}
}

func (f *front) leave() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.away, f.closed = true, 0
	for c := range f.open {
		_ = c.Close()
	}
	clear(f.open)
}

func (f *front) comeBack() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.away = false
}

func (f *front) refused() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.closed
}

// A producer and a consumer resume when the broker returns, although a proxy accepted and closed their connections in
// the meantime.
func TestClientsOutliveABrokerBehindAPort(t *testing.T) {
	t.Parallel()
	f, c := frontedBroker(t)
	c.must("topic create t -p 1")
	var consumed, consumeErr testkit.Buffer
	consumerEnded := make(chan int, 1)
	go func() {
		consumerEnded <- cli.Run(t.Context(), []string{"balsa", "consume", "t", "--count", "2", "--follow", "--brokers", c.addr}, strings.NewReader(""), &consumed, &consumeErr)
	}()
	in, lines := io.Pipe()
	var said testkit.Buffer
	producerEnded := make(chan int, 1)
	go func() {
		code := cli.Run(t.Context(), []string{"balsa", "produce", "t", "--timeout", "1m", "--brokers", c.addr}, in, io.Discard, &said)
		_ = in.Close() // whoever writes now learns that nobody reads
		producerEnded <- code
	}()
	if _, err := io.WriteString(lines, "one\n"); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "the first record", func() bool { return consumed.String() == "one\n" })
	f.leave()
	if _, err := io.WriteString(lines, "two\n"); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "clients that try again", func() bool { return f.refused() > 10 })
	f.comeBack()
	_ = lines.Close()
	if code := <-producerEnded; code != 0 {
		t.Errorf("produce: exit code %d: %s", code, said.String())
	}
	if code := <-consumerEnded; code != 0 || consumed.String() != "one\ntwo\n" {
		t.Errorf("consume: exit code %d, %q: %s", code, consumed.String(), consumeErr.String())
	}
}

// The producer fails after its timeout if the broker does not return.
func TestProduceEndsWhenTheBrokerIsGone(t *testing.T) {
	t.Parallel()
	f, c := frontedBroker(t)
	c.must("topic create t -p 1")
	in, lines := io.Pipe()
	defer func() { _ = lines.Close() }()
	var said testkit.Buffer
	ended := make(chan int, 1)
	go func() {
		args := []string{"balsa", "produce", "t", "--timeout", shortTimeout, "--brokers", c.addr}
		ended <- cli.Run(t.Context(), args, in, io.Discard, &said)
	}()
	if _, err := io.WriteString(lines, "one\n"); err != nil {
		t.Fatal(err)
	}
	testkit.Until(t, "the first record", func() bool { return c.must("consume t") == "one\n" })
	f.leave()
	if _, err := io.WriteString(lines, "two\n"); err != nil {
		t.Fatal(err)
	}
	if code := <-ended; code != base.ExitUnreachable || !strings.Contains(said.String(), "(1 record acknowledged)") {
		t.Errorf("exit code %d: %s", code, said.String())
	}
	if !strings.Contains(said.String(), "1 record may or may not be stored") {
		t.Errorf("the unknown outcome is not named: %s", said.String())
	}
}

func TestPortWithoutABrokerIsNotBlamedOnSecurity(t *testing.T) {
	t.Parallel()
	f, c := frontedBroker(t)
	f.leave()
	login := writeFile(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b")
	for _, flags := range []string{"", " --ca-file " + testAuthority(t, "ca").file, " --client-config " + login} {
		for _, command := range []string{"topic list", "queue list", "get jobs"} {
			c.fails(command+flags, base.ExitUnreachable, "the port accepts connections and closes them")
		}
	}
}

func TestUnreachableAdvertisedAddressIsNamed(t *testing.T) {
	t.Parallel()
	advertised := loopback.Fixed(t)
	address := testBroker(t, map[string]string{
		"advertised.listeners": "PLAINTEXT://" + advertised, "balsa.create.topics": "t",
	})
	for _, command := range []string{"produce t", "consume t", "consume t --group g", "topic create u", "group list"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			code, _, stderr := commands{t, address}.runWith("one\n", command+" --timeout "+shortTimeout)
			if code == base.ExitOK || !strings.Contains(stderr, "advertises the address "+advertised) ||
				!strings.Contains(stderr, "advertised.listeners") {
				t.Errorf("exit code %d: %s", code, stderr)
			}
		})
	}
}
