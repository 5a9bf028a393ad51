package sender

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/internal/work"
)

const (
	// WindowRecords is the most records that are in flight. It also keeps the longest list for --resume within the
	// 128 KiB that Linux allows for an argument.
	WindowRecords = 20_000
	windowBytes   = 16 << 20
	// linger is how long a window that is not full waits for more input.
	linger = 5 * time.Millisecond
)

// readAhead fills the next window while the current one is being sent.
type readAhead struct {
	wanted selection
	pace   *rate.Limiter // nil if the rate is unlimited
	name   func(recordio.Place) string

	begun, full, taken chan struct{} // signal these states of the window
	previous           []entry       // what take returned last

	mu     sync.Mutex // guards window, size and end
	window []entry
	size   int
	end    error // why nothing follows the window
}

func newReadAhead(wanted selection, pace *rate.Limiter, name func(recordio.Place) string) *readAhead {
	return &readAhead{
		wanted: wanted, pace: pace, name: name,
		begun: make(chan struct{}, 1), full: make(chan struct{}, 1), taken: make(chan struct{}, 1),
	}
}

// newPace returns a limiter for a number of records per second, or nil for 0. Its burst of 10 ms makes up for late
// timers, and is all that a pause in the input can save up.
func newPace(perSecond float64) *rate.Limiter {
	if perSecond == 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(perSecond), int(min(perSecond/100, 1e6))+1)
}

func (r *readAhead) run(ctx context.Context, source recordio.Source, in io.Reader) {
	var reached recordio.Place
	err := source.Open(base.Interruptible(ctx, in))
	if err == nil {
		reached, err = r.read(ctx, source)
	}
	if errors.Is(err, io.EOF) && max(reached.Line, 1) < r.wanted.rest.Line {
		err = base.Usagef("--resume: the input ends before %s", r.name(r.wanted.rest))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.end = err
	work.Signal(r.begun)
}

// read adds the wanted items to the window. It returns the place after the last item, and io.EOF or another error.
func (r *readAhead) read(ctx context.Context, source recordio.Source) (reached recordio.Place, err error) {
	for skipped := false; ctx.Err() == nil; {
		item, err := source.Next()
		if err != nil {
			return reached, fmt.Errorf("%s: %w", r.name(item.At), err)
		}
		reached = item.After
		if !r.wanted.has(item.At) {
			skipped = true
			continue
		}
		if r.pace != nil {
			if err := r.pace.Wait(ctx); err != nil {
				return reached, err
			}
		}
		if full := r.add(entry{Item: item, afterGap: skipped}); full {
			select {
			case <-r.taken:
			case <-ctx.Done():
			}
		}
		skipped = false
	}
	return reached, context.Cause(ctx)
}

func (r *readAhead) add(e entry) (full bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.window = append(r.window, e)
	size := len(e.Text)
	if e.Record != nil {
		size = max(size, len(e.Record.Key)+len(e.Record.Value))
	}
	r.size += size
	if len(r.window) == 1 {
		work.Signal(r.begun)
	}
	if r.isFull() {
		work.Signal(r.full)
	}
	return r.isFull()
}

func (r *readAhead) isFull() bool { return len(r.window) >= WindowRecords || r.size >= windowBytes }

// take waits for a window, which is valid until the next call. With the last window, it returns why the input ended.
func (r *readAhead) take(ctx context.Context) ([]entry, error) {
	select {
	case <-r.begun:
	case <-ctx.Done():
	}
	// The last window waits too. Ctrl-C also stops the program that writes our input, and the end of the input can
	// arrive just before the signal.
	select {
	case <-r.full:
	case <-time.After(linger):
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	clear(r.previous)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isFull() {
		work.Signal(r.taken)
	}
	r.previous, r.window, r.size = r.window, r.previous[:0], 0
	return r.previous, r.end
}
