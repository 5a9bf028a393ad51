package remotetest

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/segment/remote"
)

// Fault describes what happens to one call. The zero value lets it succeed.
type Fault struct {
	// Delay passes before the call reaches the store.
	Delay time.Duration
	// Hang makes the call wait until its context ends.
	Hang bool
	// Err is returned instead of the store's result, for example remote.ErrFull.
	Err error
	// Applied makes a Put or Delete take effect in spite of Hang or Err: only the response is lost.
	Applied bool
	// Late makes a Put or Delete take effect this long after it has failed with Hang or Err.
	Late time.Duration
}

// Faulty wraps a store, counts its calls and injects faults.
type Faulty struct {
	store remote.Store

	mu    sync.Mutex // guards the fields below
	hook  func(op remote.Op, name string) Fault
	calls map[remote.Op]int
}

// NewFaulty returns a wrapper of store that injects no faults yet.
func NewFaulty(store remote.Store) *Faulty {
	return &Faulty{store: store, calls: map[remote.Op]int{}}
}

// SetHook installs the function that chooses the fault of each call; nil removes it. The hook is called concurrently
// and with no lock held, and may block.
func (f *Faulty) SetHook(hook func(op remote.Op, name string) Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hook = hook
}

// Set gives every call the same fault.
func (f *Faulty) Set(fault Fault) { f.SetHook(func(remote.Op, string) Fault { return fault }) }

// Calls returns how many calls of one kind have started.
func (f *Faulty) Calls(op remote.Op) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.calls[op]
}

// Put implements remote.Store.
func (f *Faulty) Put(ctx context.Context, name string, body remote.Body) error {
	fault := f.choose(remote.OpPut, name)
	if fault.Late > 0 { // the body cannot be read after Put has returned
		content := make([]byte, body.Size)
		if _, err := io.ReadFull(body.Open(), content); err != nil {
			return err
		}
		body = remote.Bytes(content)
	}
	return fault.apply(ctx, func(ctx context.Context) error { return f.store.Put(ctx, name, body) })
}

// Delete implements remote.Store.
func (f *Faulty) Delete(ctx context.Context, name string) error {
	return f.choose(remote.OpDelete, name).apply(ctx, func(ctx context.Context) error { return f.store.Delete(ctx, name) })
}

// Get implements remote.Store.
func (f *Faulty) Get(ctx context.Context, name string, offset int64, p []byte) error {
	return f.choose(remote.OpGet, name).forRead().apply(ctx, func(ctx context.Context) error {
		return f.store.Get(ctx, name, offset, p)
	})
}

// List implements remote.Store.
func (f *Faulty) List(ctx context.Context, prefix string, visit func(remote.Object) error) error {
	return f.choose(remote.OpList, prefix).forRead().apply(ctx, func(ctx context.Context) error {
		return f.store.List(ctx, prefix, visit)
	})
}

func (f *Faulty) choose(op remote.Op, name string) Fault {
	f.mu.Lock()
	f.calls[op]++
	hook := f.hook
	f.mu.Unlock()
	if hook == nil {
		return Fault{}
	}
	return hook(op, name)
}

func (f Fault) forRead() Fault {
	f.Applied, f.Late = false, 0
	return f
}

func (f Fault) apply(ctx context.Context, call func(context.Context) error) error {
	if f.Delay > 0 {
		select {
		case <-time.After(f.Delay):
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if !f.Hang && f.Err == nil {
		return call(ctx)
	}
	if f.Late > 0 {
		defer time.AfterFunc(f.Late, func() { _ = call(context.WithoutCancel(ctx)) })
	} else if f.Applied {
		_ = call(ctx)
	}
	if f.Hang {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	return f.Err
}
