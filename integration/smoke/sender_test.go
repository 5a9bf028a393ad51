//go:build integration

package smoke

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// A sender sends numbered messages, one at a time, until it is stopped or its test ends.
type sender struct {
	t       *testing.T
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu           sync.Mutex // guards the fields below
	acknowledged []string
	lastErr      error
}

func startSender(t *testing.T, prefix string, send sendFunc) *sender {
	ctx, cancel := context.WithCancel(t.Context())
	s := &sender{t: t, cancel: cancel}
	t.Cleanup(func() { s.stop() })

	s.running.Go(func() {
		// The pause keeps the load small beside other tests.
		for i := 0; retry.Sleep(ctx, 5*time.Millisecond) == nil; i++ {
			body := fmt.Sprint(prefix, " ", i)
			err := send(body)

			s.mu.Lock()
			s.lastErr = err
			if err == nil {
				s.acknowledged = append(s.acknowledged, body)
			}
			s.mu.Unlock()
		}
	})
	return s
}

func (s *sender) progress() (acknowledged int, lastErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.acknowledged), s.lastErr
}

// awaitProgress waits until messagesPerStep more messages are acknowledged.
func (s *sender) awaitProgress(what string) {
	before, _ := s.progress()
	testkit.UntilOK(s.t, what, func() error {
		now, lastErr := s.progress()
		if now < before+messagesPerStep {
			return fmt.Errorf("%d messages were acknowledged; the last error is %w", now-before, lastErr)
		}
		return nil
	})
}

// stop waits for the last send, and returns the bodies of the acknowledged messages.
func (s *sender) stop() []string {
	s.cancel()
	s.running.Wait()
	return s.acknowledged
}
