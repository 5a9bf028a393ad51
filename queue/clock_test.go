package queue

import (
	"testing"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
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
	if err := send(t, s, "", "q", "early", wire.Properties{Headers: fieldtable.Table{message.HeaderDeliverAt: at}}); err != nil {
		t.Fatal(err)
	}
	lacks(t, s, "q")
}

// A leader with a wrong clock keeps the cluster's time when it no longer hears the other brokers. A frame with its own time could be committed when
// they are back.
func TestLeaderThatIsCutOffKeepsTheClustersTime(t *testing.T) {
	brokers := testClusterWith(t, 3, func() time.Time { return time.Now().Add(time.Hour) })
	wrong := brokers[2]
	right := func() bool { return time.Until(wrong.node.MedianTime().Latest).Abs() < time.Minute }
	until(t, "the clocks are compared", right)
	brokers[0].kill()
	brokers[1].kill()
	until(t, "it is alone", func() bool { return !wrong.node.Alive(1) && !wrong.node.Alive(2) })
	if now, _ := wrong.clock(); !right() || time.Until(time.UnixMilli(now)).Abs() > time.Minute {
		t.Errorf("its time is %v", time.UnixMilli(now))
	}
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
