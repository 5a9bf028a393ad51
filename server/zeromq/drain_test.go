package zeromq_test

import (
	"io"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
)

// A client repeats its unanswered messages, so storing them would cause duplicates at each restart.
func TestDrainingConnectionStoresOnlyWhatItAnswers(t *testing.T) {
	e := start(t).bind("--queue q --confirm")
	dealer := e.dial("DEALER")
	dealer.Send("answered")
	dealer.Expect("stored")
	e.run("connection close --protocol zeromq --yes")
	_, err := io.Copy(io.Discard, dealer.Conn)
	testkit.Must(t, err)
	_, _ = dealer.Write(zmtptest.Encode("in transit")) // A slow machine may have ended the drain.
	testkit.Must(t, dealer.Close())
	e.await("the peer is gone", func(s api.Endpoint) bool { return s.Peers == 0 })
	e.awaitQueue("q", 1, 0)
}
