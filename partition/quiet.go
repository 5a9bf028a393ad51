package partition

import (
	"context"
	"log/slog"
)

// demotedHandler lowers Raft's log messages by three levels, from error to debug. When a broker is down, every group
// with a replica on it logs errors several times a second. The partition itself logs the important events, such as
// corruption and restarts.
type quiet struct{ slog.Handler }

const quieter = slog.LevelError - slog.LevelDebug

func (q quiet) Enabled(ctx context.Context, l slog.Level) bool {
	return q.Handler.Enabled(ctx, l-quieter)
}

func (q quiet) Handle(ctx context.Context, r slog.Record) error {
	r.Level -= quieter
	return q.Handler.Handle(ctx, r)
}

func (q quiet) WithAttrs(a []slog.Attr) slog.Handler { return quiet{q.Handler.WithAttrs(a)} }
func (q quiet) WithGroup(n string) slog.Handler      { return quiet{q.Handler.WithGroup(n)} }
