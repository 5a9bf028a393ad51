package queue

import (
	"testing"
	"time"

	"github.com/balsa-broker/balsa/amqp/wire"
	"github.com/balsa-broker/balsa/queue/message"
)

// One of two living brokers has a clock that is ahead, by less than the limit of trust. The time of a ledger never goes back, so the earlier clock
// has to count.
func TestOneClockAheadEndsNoDelay(t *testing.T) {
	brokers := testClusterWith(t, 2, func() time.Time { return time.Now().Add(4 * time.Minute) })
	for _, b := range brokers {
		until(t, "the clocks are compared", func() bool { _, trusted := b.clock(); return trusted })
	}
	s := brokers[0].Service
	declareDurable(t, s, "q", nil)
	at := time.Now().Add(3 * time.Minute).UnixMilli()
	if err := send(t, s, "", "q", "early", wire.Properties{Headers: wire.Table{message.HeaderDeliverAt: at}}); err != nil {
		t.Fatal(err)
	}
	lacks(t, s, "q")
}

// A leader that hears no other broker has only its own clock. A frame with that time could be committed when the others are back.
func TestLeaderThatIsCutOffTrustsNoClock(t *testing.T) {
	brokers := testCluster(t, 3)
	key := testQueue(t, brokers[0], "q")
	leader := leaderOf(t, brokers, key)
	l := leader.leadOf(key)
	until(t, "the clock is trusted", func() bool { return l.frameTime() > 0 })
	for _, b := range brokers {
		if b != leader {
			b.kill()
		}
	}
	until(t, "the leader is alone", func() bool { _, distrust := leader.node.MedianTime(); return leader.alone() && distrust == nil })
	until(t, "its frames have no time", func() bool { return l.frameTime() == 0 })
}

// Two of three brokers agree. The third one goes by their time, so the delays of the queues that it leads still end.
func TestBrokerWithAWrongClockUsesTheMedian(t *testing.T) {
	for _, b := range testClusterWith(t, 3, func() time.Time { return time.Now().Add(time.Hour) }) {
		until(t, "it trusts the right time", func() bool {
			before := time.Now()
			now, trusted := b.clock()
			return trusted && time.UnixMilli(now).Sub(before).Abs() < time.Minute
		})
	}
}
