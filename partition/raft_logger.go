package partition

import (
	"context"
	"log/slog"
)

// demotedHandler lowers Raft's log messages by three levels, from error to debug. When a broker is down, every group
// with a replica on it logs errors several times a second. The partition itself logs the important events, such as
// corruption and restarts.
type demotedHandler struct{ slog.Handler }

const demotion = slog.LevelError - slog.LevelDebug

func (q demotedHandler) Enabled(ctx context.Context, l slog.Level) bool {
	return q.Handler.Enabled(ctx, l-demotion)
}

func (q demotedHandler) Handle(ctx context.Context, r slog.Record) error {
	r.Level -= demotion
	return q.Handler.Handle(ctx, r)
}

func (q demotedHandler) WithAttrs(a []slog.Attr) slog.Handler {
	return demotedHandler{q.Handler.WithAttrs(a)}
}

func (q demotedHandler) WithGroup(n string) slog.Handler {
	return demotedHandler{q.Handler.WithGroup(n)}
}
