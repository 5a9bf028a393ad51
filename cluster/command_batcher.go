package cluster

import (
	"context"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// commandBatcher proposes the commands of concurrent callers together. Each entry of the controller's log costs every
// broker a sync and a new image.
type commandBatcher struct {
	ctx    context.Context
	change func(context.Context, ...meta.Command) []error
	runs   shared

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
	_ = b.runs.do(b.flush) // each command has its own result
	return <-result
}

func (b *commandBatcher) flush() error {
	b.mu.Lock()
	commands, results := b.commands, b.results
	b.commands, b.results = nil, nil
	b.mu.Unlock()
	ctx, cancel := context.WithTimeout(b.ctx, memberTimeout)
	defer cancel()
	for i, err := range b.change(ctx, commands...) {
		results[i] <- err
	}
	return nil
}
