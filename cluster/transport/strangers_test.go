package transport

import (
	"crypto/tls"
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

// A client that tries TLS at the cluster port is logged, but is not reported as a broker with a problem.
func TestStrangerIsNoBroker(t *testing.T) {
	for name, ca := range map[string]*authority{"plaintext": nil, "encrypted": newAuthority(t, "ca")} {
		t.Run(name, func(t *testing.T) {
			n := newNetwork(t)
			n.ca = ca
			var log said
			a := n.mux(1, func(o *Options) { o.Logger = log.logger() })

			address, _ := n.resolve(1)
			if nc, err := tls.Dial("tcp", address, &tls.Config{}); err == nil {
				nc.Close()
				t.Fatal("the TLS handshake of a stranger succeeded; want an error")
			}

			testkit.Until(t, "the refusal is logged", func() bool { return log.count("refused") > 0 })
			if got := a.Insecure(); len(got) > 0 {
				t.Errorf("after a stranger's connection, the refused brokers are %v; want none", got)
			}
		})
	}
}
