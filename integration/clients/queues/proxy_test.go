package queues

import (
	"fmt"
	"io"
	"net"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// proxy is a way to a server whose connections can be cut. It stands for a broker where the tests cannot kill one:
// against another server, and in a team.
type proxy struct {
	listener net.Listener
	to       string

	mu    sync.Mutex
	conns []net.Conn
	dead  bool
}

func newProxy(t testing.TB, url string) *proxy {
	t.Helper()
	uri, err := amqp.ParseURI(url)
	testkit.Must(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	p := &proxy{listener: l, to: fmt.Sprintf("%s:%d", uri.Host, uri.Port)}
	t.Cleanup(p.kill)
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			go p.join(in)
		}
	}()
	return p
}

func (p *proxy) join(in net.Conn) {
	out, err := net.Dial("tcp", p.to)
	p.mu.Lock()
	if err != nil || p.dead {
		_ = in.Close()
	}
	if err == nil {
		p.conns = append(p.conns, in, out)
	}
	p.mu.Unlock()
	if err != nil {
		return
	}
	go func() { _, _ = io.Copy(in, out); _ = in.Close() }()
	_, _ = io.Copy(out, in)
	_ = out.Close()
}

// kill ends all connections. Nobody can connect any more.
func (p *proxy) kill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dead = true
	_ = p.listener.Close()
	for _, c := range p.conns {
		_ = c.Close()
	}
}
