package base

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"
)

const (
	// namesPerWorker keeps a list of fewer than twice as many names in order, and spreads the cost of a login
	// over several names.
	namesPerWorker = 8
	maxWorkers     = 16
)

// Order says whether the objects that a command names may be changed concurrently.
type Order int

const (
	// InOrder changes one object after the other.
	InOrder Order = iota
	// AnyOrder lets the changes of a long list share their commits.
	AnyOrder
)

// EachName calls do for each of the command's arguments, and returns the results and errors in their order. The calls
// share the connections of WithAPI.
func EachName[T any](c *cli.Context, order Order, do func(name string) (T, error)) ([]T, []error) {
	names := c.Args().Slice()
	if a, err := ConnectorOf(c); err == nil { // The calls report an error.
		defer a.idle.keep()()
	}

	workers := min(max(len(names)/namesPerWorker, 1), maxWorkers)
	repeats := len(slices.Compact(slices.Sorted(slices.Values(names)))) < len(names)
	if order == InOrder || repeats {
		workers = 1
	}

	results, failures := make([]T, len(names)), make([]error, len(names))
	var calls errgroup.Group
	calls.SetLimit(workers)
	for i, name := range names {
		calls.Go(func() error {
			results[i], failures[i] = do(name)
			return nil
		})
	}
	_ = calls.Wait() // The errors are in failures.
	return results, failures
}

// idleClients keeps clients for later calls of WithAPI, because a connection and its login cost more than most
// requests. The zero value keeps none. It is safe for concurrent use.
type idleClients struct {
	mu      sync.Mutex // guards the fields below
	keeping bool
	list    []*kgo.Client
}

// keep begins to keep clients. The returned function ends that, and closes them.
func (p *idleClients) keep() (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keeping = true

	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.keeping = false
		for _, cl := range p.list {
			cl.Close()
		}
		p.list = nil
	}
}

// take returns a kept client, or else a new one.
func (p *idleClients) take(dial func() (*kgo.Client, error)) (*kgo.Client, error) {
	p.mu.Lock()
	if n := len(p.list); n > 0 {
		defer p.mu.Unlock()
		cl := p.list[n-1]
		p.list = p.list[:n-1]
		return cl, nil
	}
	p.mu.Unlock()
	return dial()
}

// put keeps or closes a client. After a failure it closes it, so that the next call looks for a working broker again.
func (p *idleClients) put(cl *kgo.Client, failed bool) {
	p.mu.Lock()
	keeps := p.keeping && !failed
	if keeps {
		p.list = append(p.list, cl)
	}
	p.mu.Unlock()
	if !keeps {
		cl.Close()
	}
}
