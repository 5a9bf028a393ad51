package moves

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/internal/work"
)

// commandBatcher proposes the commands of concurrent callers together. Each entry of the controller's log costs every
// broker a sync and a new image.
type commandBatcher struct {
	ctx     context.Context
	change  func(context.Context, ...meta.Command) []error
	runs    work.Batch
	current atomic.Pointer[time.Time] // when the last committed batch was proposed

	mu       sync.Mutex // guards the fields below
	commands []meta.Command
	results  []chan error
}

// propose returns when this broker's image includes the command, or when the command has failed.
func (b *commandBatcher) propose(c meta.Command) error {
	result := make(chan error, 1)
	b.mu.Lock()
	b.commands, b.results = append(b.commands, c), append(b.results, result)
	b.mu.Unlock()
	_ = b.runs.Do(b.flush) // each command has its own result
	return <-result
}

// committedAfter reports whether a command that was proposed after a time has been applied here. This broker's image
// then has everything that any broker had at that time.
func (b *commandBatcher) committedAfter(t time.Time) bool {
	began := b.current.Load()
	return began != nil && began.After(t)
}

func (b *commandBatcher) flush() error {
	b.mu.Lock()
	commands, results := b.commands, b.results
	b.commands, b.results = nil, nil
	b.mu.Unlock()
	ctx, cancel := context.WithTimeout(b.ctx, timing.ChangeTimeout)
	defer cancel()
	began := time.Now()
	errs := b.change(ctx, commands...)
	if slices.Contains(errs, nil) {
		b.current.Store(&began)
	}
	for i, err := range errs {
		results[i] <- err
	}
	return nil
}
