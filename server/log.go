package server

import (
	"io"
	"log/slog"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/logtail"
)

// NewLogger returns the broker's logger, which writes to w in the configured format, and a tail that keeps recent lines
// for the HTTP API. Every line names the broker, because the logs of many brokers are read together. All components
// start at the configured level (internal/loglevel).
func NewLogger(b *config.Broker, w io.Writer) (*slog.Logger, *logtail.Tail) {
	var level slog.Level
	_ = level.UnmarshalText([]byte(b.LogLevel())) // already validated
	levels := loglevel.New(level)
	o := &slog.HandlerOptions{ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) > 0 {
			return a
		}
		switch a.Key {
		case "error": // log all errors under the key "err", which makes searching easier
			a.Key = "err"
		case slog.LevelKey:
			if l, ok := a.Value.Any().(slog.Level); ok && l < slog.LevelDebug {
				a.Value = slog.StringValue("TRACE")
			}
		}
		return a
	}}
	tail := &logtail.Tail{}
	both := io.MultiWriter(tail, w)
	var h slog.Handler = slog.NewTextHandler(both, o)
	if b.LogFormat() == "json" {
		h = slog.NewJSONHandler(both, o)
	}
	logger := slog.New(levels.Handler(tail.Handler(h))).With("broker", b.NodeID())
	for _, e := range b.Ignored() {
		if e.Kept {
			logger.Warn("a part of a setting has no effect", "setting", e.Name, "err", e)
			continue
		}
		logger.Warn("a setting is no longer valid, so its default applies", "setting", e.Name, "err", e)
	}
	for _, name := range b.Unused() {
		logger.Info("a Kafka setting has no effect in Balsa", "setting", name)
	}
	return logger, tail
}
