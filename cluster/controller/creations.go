package controller

import (
	"errors"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// creations keeps concurrent requests within the configured numbers of topics and partitions. Each broker has checked
// its request against an image that lacks the others. The leader therefore checks again before it appends, and counts
// the entries that it has not applied yet. Applying cannot do that, because the limits are not part of the log.
type creations struct {
	mu      sync.Mutex // guards pending, and orders the checks
	pending map[*[]meta.Command]struct{}
}

// hardLimits are the limits that applying enforces in any case.
var hardLimits = meta.Policy{MaxTopics: meta.HardMaxTopics, MaxPartitions: meta.HardMaxPartitions}

// screen returns the refusal of each command that the leader must not append. The caller calls done when the other
// commands have been applied, or will not be applied in this term.
func (c *Controller) screen(cmds []meta.Command) (refused meta.Outcomes, done func()) {
	refused = make(meta.Outcomes, len(cmds))
	if !slices.ContainsFunc(cmds, meta.Creates) {
		return refused, func() {}
	}
	limits := hardLimits
	if c.o.Limits != nil {
		limits = c.o.Limits()
	}

	// The image is read under the lock, so it includes each entry that is no longer pending.
	c.creating.mu.Lock()
	defer c.creating.mu.Unlock()
	totals := c.Image().Totals()
	for entry := range c.creating.pending {
		for _, cmd := range *entry {
			_ = totals.Add(cmd, hardLimits) // A command beyond these creates nothing.
		}
	}

	var accepted []meta.Command
	for i, cmd := range cmds {
		if refused[i] = c.deleted.check(cmd); refused[i] == nil && !errors.As(totals.Add(cmd, limits), &refused[i]) {
			accepted = append(accepted, cmd)
		}
	}
	if c.creating.pending == nil {
		c.creating.pending = map[*[]meta.Command]struct{}{}
	}
	c.creating.pending[&accepted] = struct{}{}
	return refused, func() {
		c.creating.mu.Lock()
		defer c.creating.mu.Unlock()
		delete(c.creating.pending, &accepted)
	}
}
