package transport

import (
	"net"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// Whoever only holds connections does not keep brokers out.
func TestStrangersTakeAllConnections(t *testing.T) {
	n := newNetwork(t)
	a := n.mux(1, func(o *Options) { o.HandshakeTimeout, o.MaxConns = time.Hour, 8 })
	a.Handle(7, echo)
	address, _ := n.resolve(1)
	for range 20 {
		nc, err := net.Dial("tcp", address)
		testkit.Must(t, err)
		defer nc.Close()
	}
	if _, err := n.mux(2, nil).Call(short(t), 1, 7, []byte("x")); err != nil {
		t.Error(err)
	}
}
