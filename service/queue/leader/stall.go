package leader

import (
	"errors"
	"time"

	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/rules"
)

// stallWarningPause limits how often a queue logs that a message waits.
const stallWarningPause = time.Hour

// stall is why a message cannot be dead-lettered or forwarded. A queue reports only the latest. Each waiting message is
// tried every republishRetry, so another one takes its place when it ends.
type stall struct {
	message *republication
	reason  string
}

// noteStall records the error of an attempt that will be repeated.
func (c *republication) noteStall(err error) {
	b := &c.l.republisher
	b.stall.Store(&stall{c, err.Error()})
	if t := c.l.s.Node.Image().TopicByID(c.l.key.Topic); t != nil {
		c.l.s.Memory.Holdups.Note(t.Holdup(holdup.NotForwarded))
	}

	// Only these errors certainly need an operator. A full target, for example, is ordinary back-pressure.
	// A dead-letter queue is invalid if it would exceed a limit on partitions.
	if !errors.Is(err, rpc.ErrTooLarge) && !errors.Is(err, rules.ErrNoKey) && refusal.KindOf(err) != refusal.Invalid {
		return
	}
	if last := b.warnedOfStall.Load(); last == nil || time.Since(*last) > stallWarningPause {
		b.warnedOfStall.Store(new(time.Now()))
		c.l.s.Log.Warn("A dead-lettered or forwarded message waits until the settings of its target allow it",
			"queue", c.l.queue, "offset", c.delivery.Offset, "bytes", c.size, "err", err)
	}
}

func (c *republication) endStall() {
	if s := c.l.republisher.stall.Load(); s != nil && s.message == c {
		c.l.republisher.stall.CompareAndSwap(s, nil)
	}
}
