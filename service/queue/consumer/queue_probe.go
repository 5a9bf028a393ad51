package consumer

import (
	"context"
	"time"
)

// This file answers the drain of an empty queue from the leaders' status, which writes nothing to the log. An idle JMS
// consumer drains its link every second, and then grants the same credit again. The ledgers keep that credit meanwhile.
// Other clients drain in order to stop, so the credit is kept only for one that has restored it before.

const (
	// probeWait bounds a probe. The drain is then committed instead, which waits for a leader.
	probeWait = time.Second
	// regrantWait replaces surplusWait after a probe has found nothing.
	regrantWait = 250 * time.Millisecond
)

// drainProbe is the state of a drain that the ledgers do not know. The consumer's lock guards it.
type drainProbe struct {
	active bool // the last Grant was such a drain
	empty  bool // it is complete
	wanted bool // it was granted after the last lookup began
	asking bool // runProbe is running
}

// drainHabit is what a link has done after its last drain. The consumer's lock guards it. It is reset when the link
// stays without credit.
type drainHabit struct {
	drained  bool // the last credit was a drain
	restores bool // a drain was followed by a prefetch
}

func (h *drainHabit) note(credit int, drain bool) {
	if credit == 0 {
		return
	}
	if h.drained && !drain {
		h.restores = credit > 1 // A credit of 1 asks for a single message.
	}
	h.drained = drain
}

// mayProbeLocked reports whether no partition is known to have a message, has a command on its way, or has credit that
// must be withdrawn.
func (c *queueConsumer) mayProbeLocked() bool {
	idle := true
	c.eachAttached(func(p *partitionConsumer) {
		x := p.session
		idle = idle && x.ready == 0 && p.unsettled == 0 && len(x.commands) == 0 && len(x.settling) == 0 &&
			(c.habit.restores || p.credit.limit <= p.received)
	})
	return idle
}

func (c *queueConsumer) startProbeLocked() {
	c.probe.active = true
	c.probe.wanted = true
	if !c.probe.asking {
		c.probe.asking = true
		c.parts()[0].session.s.Go(c.runProbe)
	}
}

// runProbe completes the drain if the queue is empty, and otherwise passes it to the ledgers.
func (c *queueConsumer) runProbe() {
	c.mu.Lock()
	empty := false
	for c.probe.wanted {
		c.probe.wanted = false
		c.mu.Unlock()
		empty = c.isEmpty()
		c.mu.Lock()
	}
	c.probe.asking = false

	switch {
	case !c.probe.active: // a later Grant has replaced the drain
	case empty:
		c.probe.empty = true
	default:
		c.probe.active = false
		c.shareLocked(c.credit.Load(), true)
	}
	c.mu.Unlock()

	c.o.Wake()
}

// isEmpty reports whether the leaders confirm that no message is ready. None may be unacknowledged either, because it
// could be on its way to this link.
func (c *queueConsumer) isEmpty() bool {
	s := c.parts()[0].session.s
	ctx, cancel := context.WithTimeout(s.Ctx, probeWait)
	defer cancel()

	for _, p := range c.parts() {
		if st, err := s.rpc.Status(ctx, p.session.key); err != nil || st.Ready > 0 || st.Unacked > 0 {
			return false
		}
	}
	return true
}

// Available implements Link.
func (c *queueConsumer) Available(ctx context.Context) (messages int64, known bool) {
	for _, p := range c.parts() {
		st, err := p.session.s.rpc.Status(ctx, p.session.key)
		if err != nil {
			return 0, false
		}
		messages += st.Ready
	}

	c.eachAttached(func(p *partitionConsumer) { messages += int64(len(p.buffer)) })
	return messages, true
}
