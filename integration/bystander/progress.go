package bystander

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
)

// AwaitProgress lets each bystander send several windows of further messages, and waits until these and all earlier
// ones are acknowledged and read. If ctx ends first, the error describes the bystanders that are behind.
func (s *Scenario) AwaitProgress(ctx context.Context, windows int) error {
	for _, b := range s.bystanders {
		b.mu.Lock()
		b.goal = b.sent + windows*b.window
		b.mu.Unlock()
	}
	return s.awaitGoals(ctx)
}

// Finish stops the producers of the bystanders, and waits until all of their messages are acknowledged and read.
func (s *Scenario) Finish(ctx context.Context) error {
	for _, b := range s.bystanders {
		b.mu.Lock()
		b.stopped = true
		b.goal = b.sent
		b.mu.Unlock()
	}
	return s.awaitGoals(ctx)
}

func (s *Scenario) awaitGoals(ctx context.Context) error {
	return s.within(ctx, func() error {
		for _, b := range s.bystanders {
			for !b.reachedGoal() {
				if err := retry.Sleep(s.ctx, 20*time.Millisecond); err != nil {
					return errors.New("not every bystander has made progress")
				}
			}
		}
		return nil
	})
}

func (b *bystander) reachedGoal() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id := range b.inFlight {
		if id < b.goal {
			return false
		}
	}
	return b.sent >= b.goal
}

// stall describes the bystander if it is behind its goal or has waited for a while. Otherwise it returns nil.
func (b *bystander) stall() error {
	reached := b.reachedGoal()
	b.mu.Lock()
	defer b.mu.Unlock()
	waited := b.waitedLocked()
	if reached && waited < 2*time.Second {
		return nil
	}

	var unacknowledged, unread int
	for _, f := range b.inFlight {
		if !f.acknowledged {
			unacknowledged++
		} else {
			unread++
		}
	}
	return fmt.Errorf("%s (a %s) has waited %v: %d messages are unacknowledged, %d are acknowledged but unread, "+
		"and %d of its goal are unsent", b.clients.name, b.destination.kind, waited.Round(time.Millisecond),
		unacknowledged, unread, max(b.goal-b.sent, 0))
}

// waitedLocked returns the age of the oldest message in flight.
func (b *bystander) waitedLocked() (longest time.Duration) {
	for _, f := range b.inFlight {
		longest = max(longest, time.Since(f.sent))
	}
	return longest
}

// A Sample is what one bystander has done since the previous sample.
type Sample struct {
	Bystander string
	// Messages counts those that were acknowledged and read.
	Messages int
	// LongestWait is the longest time from sending a message until it was both acknowledged and read. It includes the
	// messages that are still in flight.
	LongestWait time.Duration
}

// Sample returns a sample of each bystander, always in the same order.
func (s *Scenario) Sample() (samples []Sample) {
	for _, b := range s.bystanders {
		b.mu.Lock()
		samples = append(samples, Sample{b.clients.name, b.completed, max(b.longest, b.waitedLocked())})
		b.completed, b.longest = 0, 0
		b.mu.Unlock()
	}
	return samples
}
