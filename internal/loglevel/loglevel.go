// Package loglevel gives each component of a broker a logger whose level can be changed at run time. A component
// follows the root level until its own level is set. A suppressed message costs one atomic load.
package loglevel

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
)

// Names of the loggers.
const (
	Root       = "root" // everything that has no other logger
	AMQP       = "amqp"
	Broker     = "broker"
	Cluster    = "cluster"
	Controller = "controller"
	Gossip     = "gossip"
	Group      = "group"
	HTTP       = "http"
	Partition  = "partition"
	Raft       = "raft" // messages of hashicorp/raft, for partitions and the controller
	RocketMQ   = "rocketmq"
	Storage    = "storage"
	Txn        = "txn"
)

// Names lists the loggers, sorted.
func Names() []string {
	names := []string{Root, AMQP, Broker, Cluster, Controller, Gossip, Group, HTTP, Partition, Raft, RocketMQ, Storage, Txn}
	slices.Sort(names)
	return names
}

type namedLevel struct {
	name  string
	level slog.Level
}

// levels are Kafka's log levels in ascending order. TRACE is far below DEBUG so that it includes Raft's per-partition
// messages.
var levels = []namedLevel{{"TRACE", -20}, {"DEBUG", slog.LevelDebug}, {"INFO", slog.LevelInfo}, {"WARN", slog.LevelWarn}, {"ERROR", slog.LevelError}, {"FATAL", slog.LevelError + 4}}

// LevelNames lists the levels, sorted by name.
func LevelNames() []string {
	var out []string
	for _, l := range levels {
		out = append(out, l.name)
	}
	slices.Sort(out)
	return out
}

// NameOf is the name of the highest level that is not above l.
func NameOf(l slog.Level) string {
	for _, known := range slices.Backward(levels) {
		if l >= known.level {
			return known.name
		}
	}
	return levels[0].name
}

// Levels holds the log levels of one broker. It is safe for concurrent use.
type Levels struct {
	mu    sync.Mutex // serialises changes
	parts map[string]*part
}

type part struct {
	inForce atomic.Int64
	own     bool // guarded by Levels.mu
}

// New returns Levels in which every logger starts at the given level.
func New(root slog.Level) *Levels {
	l := &Levels{parts: map[string]*part{}}
	for _, name := range Names() {
		l.parts[name] = &part{}
		l.parts[name].inForce.Store(int64(root))
	}
	return l
}

// Get returns the name of a logger's effective level, or "" for an unknown logger.
func (l *Levels) Get(logger string) string {
	p := l.parts[logger]
	if p == nil {
		return ""
	}
	return NameOf(slog.Level(p.inForce.Load()))
}

// Set sets a logger's level by name. It returns false if the logger or the level is unknown.
func (l *Levels) Set(logger, level string) bool {
	i := slices.IndexFunc(levels, func(known namedLevel) bool { return known.name == level })
	if i < 0 {
		return false
	}
	return l.change(logger, true, int64(levels[i].level))
}

// Reset makes a logger follow the root level again. It returns false for the root logger and for an unknown one.
func (l *Levels) Reset(logger string) bool {
	return logger != Root && l.change(logger, false, l.parts[Root].inForce.Load())
}

func (l *Levels) change(logger string, own bool, level int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.parts[logger]
	if p == nil {
		return false
	}
	p.own = own
	p.inForce.Store(level)
	if logger == Root {
		for _, p := range l.parts {
			if !p.own {
				p.inForce.Store(level)
			}
		}
	}
	return true
}

// Handler returns the root logger's handler. It passes enabled messages to h, regardless of h's own level.
func (l *Levels) Handler(h slog.Handler) slog.Handler { return handler{h, l, l.parts[Root]} }

// For returns the named component's logger, with the attributes of logger. If logger does not use Levels, it is
// returned unchanged.
func For(logger *slog.Logger, name string) *slog.Logger {
	if logger == nil {
		return nil
	}
	h, ok := logger.Handler().(handler)
	if !ok || h.levels.parts[name] == nil {
		return logger
	}
	h.part = h.levels.parts[name]
	return slog.New(h)
}

// Of returns the Levels that control logger, or nil if its level is fixed.
func Of(logger *slog.Logger) *Levels {
	if h, ok := logger.Handler().(handler); ok {
		return h.levels
	}
	return nil
}

type handler struct {
	slog.Handler
	levels *Levels
	part   *part
}

func (h handler) Enabled(_ context.Context, l slog.Level) bool {
	return int64(l) >= h.part.inForce.Load()
}

func (h handler) WithAttrs(a []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(a), h.levels, h.part}
}

func (h handler) WithGroup(n string) slog.Handler {
	return handler{h.Handler.WithGroup(n), h.levels, h.part}
}
