// Package logtail keeps the most recent log lines in memory and counts warnings and errors, so that a broker can show
// its log to users who cannot read the file.
package logtail

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
)

// Tail is an additional writer for the log, and wraps the log's handler to count messages. The zero value is ready to
// use, and it is safe for concurrent use.
type Tail struct {
	MaxBytes int // limit on the retained lines; default 256 KiB

	mu    sync.Mutex
	lines [][]byte // oldest first
	size  int

	warnings, errors atomic.Uint64
}

const (
	defaultBytes = 256 << 10
	maxLine      = 8 << 10
)

// Write stores one log message. It never returns an error, so that it cannot make logging fail.
func (t *Tail) Write(line []byte) (int, error) {
	kept := append([]byte(nil), line[:min(len(line), maxLine)]...)
	if len(kept) < len(line) {
		kept = append(kept, " ...\n"...)
	}
	limit := t.MaxBytes
	if limit <= 0 {
		limit = defaultBytes
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lines, t.size = append(t.lines, kept), t.size+len(kept)
	gone := 0
	for ; t.size > limit && gone < len(t.lines); gone++ {
		t.size -= len(t.lines[gone])
		t.lines[gone] = nil
	}
	t.lines = t.lines[gone:]
	return len(line), nil
}

// WriteTo writes the kept lines, oldest first.
func (t *Tail) WriteTo(w io.Writer) (n int64, err error) {
	t.mu.Lock()
	lines := append([][]byte(nil), t.lines...) // stored lines are immutable
	t.mu.Unlock()
	for _, l := range lines {
		k, err := w.Write(l)
		if n += int64(k); err != nil {
			return n, err
		}
	}
	return n, nil
}

// Warnings and Errors count messages of these levels since the start.
func (t *Tail) Warnings() uint64 { return t.warnings.Load() }
func (t *Tail) Errors() uint64   { return t.errors.Load() }

// Handler wraps h so that warnings and errors are counted.
func (t *Tail) Handler(h slog.Handler) slog.Handler { return handler{h, t} }

type handler struct {
	slog.Handler
	t *Tail
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	switch {
	case r.Level >= slog.LevelError:
		h.t.errors.Add(1)
	case r.Level >= slog.LevelWarn:
		h.t.warnings.Add(1)
	}
	return h.Handler.Handle(ctx, r)
}

func (h handler) WithAttrs(a []slog.Attr) slog.Handler { return handler{h.Handler.WithAttrs(a), h.t} }

func (h handler) WithGroup(n string) slog.Handler { return handler{h.Handler.WithGroup(n), h.t} }
