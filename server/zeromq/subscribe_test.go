package zeromq_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/protocol/zmtp"
	"github.com/balsa-broker/balsa/protocol/zmtp/zmtptest"
)

// subscribe returns a SUB socket whose subscription to all messages is in effect.
func (e endpoint) subscribe() *zmtptest.Peer {
	e.t.Helper()
	subscriber := e.dial("SUB")
	subscriber.SendCommand(zmtp.Subscribe, "")
	subscriber.Ping()
	return subscriber
}

func TestSubscriptionsAreASetOfPrefixes(t *testing.T) {
	e := start(t).bind("--stream events")
	e.run("produce events < abc, before the connection")
	subscriber, publisher := e.dial("XSUB"), e.dial("PUB")
	publisher.Expect("\x01")
	for _, prefix := range []string{"a", "ab", "b", "b", "c"} {
		subscriber.SendCommand(zmtp.Subscribe, prefix)
	}
	subscriber.SendCommand(zmtp.Cancel, "b")
	for _, m := range []string{"\x00c", "\x00unknown", "\x01d", "\x02e", ""} {
		subscriber.Send(m)
	}
	subscriber.Ping()
	for _, frames := range []string{"abc", "b", "c", "e", "x a", "d1 value"} {
		publisher.Send(strings.Fields(frames)...)
	}
	subscriber.Expect("abc")
	subscriber.Expect("d1", "value")
}

func TestStatusNamesALaggingSubscriber(t *testing.T) {
	e := start(t).bind("--stream events")
	stuck, publisher := e.subscribe(), e.dial("PUSH")
	e.subscribe()
	if out := e.run("zeromq status"); strings.Contains(out, "lagging") {
		t.Errorf("without a holdup, the status is %q, want no lagging subscriber", out)
	}

	// The subscriber is on the board twice, and the publisher does not count.
	board := &e.Services().Node.Memory().Holdups
	for _, peer := range []*zmtptest.Peer{stuck, publisher} {
		name := peer.LocalAddr().String() + " -> " + peer.RemoteAddr().String()
		board.AddSource(func() []holdup.Entry {
			return []holdup.Entry{
				{Client: name, Reason: holdup.NotReading, Since: time.Now().Add(-time.Minute)},
				{Client: name, Reason: holdup.Memory, Since: time.Now().Add(-time.Second)},
			}
		})
	}
	want := "has 1 lagging subscriber: " + stuck.LocalAddr().String() + " has not been reading for 1m"
	if out := e.run("zeromq status"); !strings.Contains(out, want) {
		t.Errorf("the status is %q, want it to contain %q", out, want)
	}
}

func TestSlowSubscriberLagsWithoutGaps(t *testing.T) {
	e := start(t).bind("--stream events")
	slow, fast, sender := e.subscribe(), e.subscribe(), e.dial("PUSH")
	const messages = 1500
	body := strings.Repeat("x", 8<<10) // The total exceeds the TCP buffers.
	for i := range messages {
		sender.Send(strconv.Itoa(i), body)
	}
	for _, subscriber := range []*zmtptest.Peer{fast, slow} {
		for i := range messages {
			subscriber.Expect(strconv.Itoa(i), body)
		}
	}
}
