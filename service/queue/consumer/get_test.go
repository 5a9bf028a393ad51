package consumer_test

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
)

// The acknowledgement of the last get of a polling loop is committed although no get follows it.
func TestLastAcknowledgementOfAPollingLoopIsCommitted(t *testing.T) {
	testbed.Simulate(t, testLastAcknowledgementOfAPollingLoopIsCommitted)
}

func testLastAcknowledgementOfAPollingLoopIsCommitted(t *testing.T) {
	s := OneBroker(t, meta.BalsaLevel)
	LedQueue(t, s, "work")
	PublishNumbered(t, s, "work", 1, 20, "")
	for range 20 {
		d, c, _, err := s.Get(t.Context(), "/", "work", "")
		testkit.Must(t, err)
		c.Settle(queue.Acked, d.Number)
	}
	AwaitDrained(t, s, "work")
}
