package gateway

import (
	"cmp"
	"context"

	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file has what a session does while the broker is nearly out of memory.

// AdmitState refuses unless the client may create long-lived state, such as a channel. The methods that add consumers
// or temporary queues call it themselves. The cause of the refusal is memory.ErrExhausted.
func (s *Session) AdmitState() error {
	if s.client.Identity.Operator {
		return nil
	}
	if err := s.g.o.Memory.AdmitState(cmp.Or(s.client.Connection, s.client.Identity.Host)); err != nil {
		return refusal.Wrap(refusal.Full, err)
	}
	return nil
}

// pace slows the client's writes. A front end that stores from its frames does that for whole requests.
func (w *Writer) pace(ctx context.Context, size int) error {
	if w.s.traits.storesFromFrames || !w.trickle.Due(w.s.g.o.Memory, size) {
		return nil
	}
	if w.input != nil {
		w.input.Pause(true)
		defer w.input.Pause(false)
	}
	return w.trickle.Wait(ctx)
}
