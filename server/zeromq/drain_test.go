package zeromq_test

import (
	"bytes"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
	"github.com/balsa-broker/balsa/server/servertest"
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

// throttledSender returns a sender whose next message waits for longer than the test. The queue q has its first one.
func (e endpoint) throttledSender() *zmtptest.Peer {
	e.run("quota set producer_byte_rate=1 --user alice")
	sender := e.dial("PUSH")
	sender.Send(strings.Repeat("x", 64<<10))
	e.awaitQueue("q", 1, 0)
	return sender
}

func TestGracefulStopStoresWhatWaitsForAQuota(t *testing.T) {
	t.Parallel()
	settings := loopback.Broker(t)
	maps.Copy(settings, staticSettings(t, "log.dirs="+t.TempDir()))
	e := wrap(t, servertest.Start(t, settings)).bind("--queue q --as alice")
	sender := e.throttledSender()
	sender.SendBytes(bytes.Repeat(zmtptest.Encode("waiting"), 3000))
	sender.Close()
	e.Stop()

	wrap(t, servertest.Start(t, settings)).awaitQueue("q", 3001, 0)
}

func TestStatusCountsASenderThatIsCutOff(t *testing.T) {
	e := start(t).bind("--queue q")
	complete, partial := e.dial("PUSH"), e.dial("PUSH")
	complete.Send("whole")
	partial.SendBytes(zmtptest.Encode("the first half")[:8])
	e.run("connection close --protocol zeromq --yes")

	e.await("the peers are gone", func(s api.Endpoint) bool { return s.Peers == 0 })
	e.awaitDropped(1, "unread messages")
	e.awaitQueue("q", 1, 0)
}

func TestRepeatedBindEndsOnlyTheConnectionsThatItConcerns(t *testing.T) {
	e := startSecured(t).bind("--queue q --as alice")
	sender, client := e.dial("PUSH"), e.dial("REQ")
	worker := e.dialWith(asAlice("REP"))

	e.run("zeromq bind " + e.name + " --queue q --as alice --confirm")
	client.AwaitEnd()
	sender.Ping()
	client = e.dialWith(asAlice("REQ"))

	e.run("zeromq bind " + e.name + " --queue q --as bob --confirm")
	sender.AwaitEnd()
	e.refuses(zmtptest.Options{Type: "PUSH"}, `user "bob" lacks`)
	client.Send("", "task")
	client.Expect("", "stored")
	takeRequest(t, worker, "task")
}

func TestReconnectedSenderWaitsForItsOldConnection(t *testing.T) {
	e := start(t).bind("--queue q")
	old := e.dial("PUSH")
	e.run("connection close --protocol zeromq --yes")
	_, err := io.ReadAll(old)
	testkit.Must(t, err)

	// The old peer does not disconnect, so the new handshake ends only when the broker has given up on it.
	e.dial("PUSH").Ping()
	_, _ = old.Write(zmtptest.Encode("late")) // The broker has closed the connection by now.
	testkit.Must(t, old.Close())
	e.await("the old peer is gone", func(s api.Endpoint) bool { return s.Peers == 1 })
	e.awaitQueue("q", 0, 0)
}
