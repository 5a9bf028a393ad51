package leader

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// A queue waits for the schema registry, so that its messages keep their order. If the registry does not respond within
// registryWait, the queue does not wait again for registryPause, so that its other work continues.
const (
	registryWait  = time.Second
	registryPause = 5 * time.Second
)

// checkForwarded validates a message whose targets were not known when it was published. An error that wraps
// errNoTarget causes the message to be dead-lettered, and any other error a retry.
func (l *Leadership) checkForwarded(to []router.Target, m *message.Message) error {
	if !slices.ContainsFunc(to, func(t router.Target) bool { return t.Topic.Schema.Validates() }) {
		return nil
	}
	ctx, cancel := context.WithTimeout(l.ctx, registryWait)
	defer cancel()
	failed := l.republisher.registryFailed.Load()
	paused := failed != nil && time.Since(*failed) < registryPause
	if paused {
		cancel()
	}

	// A target that refuses the message for another reason has not validated it, and waits for the next attempt.
	for i := range to {
		err := l.s.publisher.Check(ctx, &to[i], m, 0)
		if _, rejected := errors.AsType[*validate.Rejection](err); rejected {
			if !l.republisher.warnedOfSchema.Swap(true) {
				l.s.Log.Warn("A message is dead-lettered instead of forwarded", "queue", l.name().Name, "err", err)
			}
			return errors.Join(errNoTarget, err)
		}
		if errors.Is(err, validate.ErrUnavailable) {
			if !paused {
				l.republisher.registryFailed.Store(new(time.Now()))
			}
			return err
		}
		to[i].Refused = err
	}
	return nil
}

func holdsRegistry(t router.Target) bool { return t.Topic.HoldsRegistry() }
