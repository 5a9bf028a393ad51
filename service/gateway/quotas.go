package gateway

import (
	"context"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// recheckPause is how often a paused client is checked again, so that the removal of its quota takes effect.
const recheckPause = time.Second

// OverQuota is the cause of a refusal of the kind refusal.Throttled.
type OverQuota struct {
	Quota string
	Pause time.Duration
}

func (e *OverQuota) Error() string {
	return fmt.Sprintf("the client is over its quota %s; try again in %v", e.Quota, e.Pause.Round(time.Millisecond))
}

// awaitQuota waits until a quota asks for no further pause, or refuses a request that cannot wait for so long.
func (s *Session) awaitQuota(ctx context.Context, name string, remaining func() time.Duration) error {
	var waited time.Duration
	for pause := remaining(); pause > 0; pause = remaining() {
		tooLong := s.traits.patience > 0 && waited+pause > s.traits.patience
		if tooLong || (s.traits.refusesChanges && name == meta.QuotaMutationRate) {
			return refusal.Wrap(refusal.Throttled, &OverQuota{Quota: name, Pause: pause})
		}

		step := min(pause, recheckPause)
		select {
		case <-time.After(step):
			waited += step
		case <-s.client.Draining:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Discarded charges the producer quota for messages that the client has sent, but that will never reach a Writer.
func (s *Session) Discarded(bytes int) {
	if bytes > 0 {
		s.writes.Store(true)
		s.produced.Charge(bytes)
	}
}

// awaitChangeQuota counts partitions that the client is about to create or delete, once controller_mutation_rate allows
// it. As in Kafka, one change may overdraw the quota, and the next one pays for it.
func (s *Session) awaitChangeQuota(ctx context.Context, partitions int) error {
	if partitions == 0 || s.client.Identity.Principal == "" { // The broker itself has no principal.
		return nil
	}
	return s.awaitQuota(ctx, meta.QuotaMutationRate, func() time.Duration {
		mutations := s.g.o.Quotas.Mutations(s.quotaClient(), !s.administers)
		if mutations.Take(partitions) {
			return 0
		}
		return max(mutations.Throttle(), time.Millisecond)
	})
}
