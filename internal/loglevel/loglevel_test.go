package loglevel

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"testing"
)

func TestLevelsOfParts(t *testing.T) {
	var out bytes.Buffer
	levels := New(slog.LevelInfo)
	root := slog.New(levels.Handler(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelError}))).With("broker", 1)
	raft, group := For(root, Raft), For(root.With("id", 7), Group)
	shows := func(l *slog.Logger, level slog.Level, want bool) {
		t.Helper()
		out.Reset()
		l.Log(t.Context(), level, "message")
		if got := strings.Contains(out.String(), "broker=1"); got != want {
			t.Errorf("level %v: %q", level, out.String())
		}
	}
	shows(raft, slog.LevelInfo, true)
	shows(raft, slog.LevelDebug, false)
	if !levels.Set(Raft, "DEBUG") || levels.Get(Raft) != "DEBUG" || levels.Get(Group) != "INFO" {
		t.Error(levels.Get(Raft), levels.Get(Group))
	}
	shows(raft, slog.LevelDebug, true)
	shows(group, slog.LevelDebug, false)
	// Loggers without their own level follow the root, including one that is reset.
	levels.Set(Root, "WARN")
	shows(raft, slog.LevelDebug, true)
	shows(group, slog.LevelInfo, false)
	shows(root, slog.LevelInfo, false)
	if !levels.Reset(Raft) || levels.Get(Raft) != "WARN" {
		t.Error(levels.Get(Raft))
	}
	shows(raft, slog.LevelInfo, false)
	levels.Set(Raft, "TRACE")
	shows(raft, slog.LevelDebug-12, true) // an inner error of one partition's Raft
	shows(group, slog.LevelWarn, true)
	out.Reset()
	group.Warn("message")
	if !strings.Contains(out.String(), "id=7") {
		t.Error(out.String())
	}
	for _, bad := range []bool{levels.Set("none", "INFO"), levels.Set(Raft, "info"), levels.Reset(Root), levels.Reset("none"), levels.Get("none") != ""} {
		if bad {
			t.Error("a wrong name is taken")
		}
	}
	if Of(raft) != levels || Of(slog.New(slog.DiscardHandler)) != nil {
		t.Error("Of")
	}
	if plain := slog.New(slog.DiscardHandler); For(plain, Raft) != plain {
		t.Error("a logger without levels was changed")
	}
	if !slices.IsSorted(Names()) || NameOf(slog.LevelInfo+1) != "INFO" || NameOf(-100) != "TRACE" || NameOf(100) != "FATAL" {
		t.Error("names")
	}
}

func TestCostsNothingWhenOff(t *testing.T) {
	l := For(slog.New(New(slog.LevelInfo).Handler(slog.DiscardHandler)), Storage)
	ctx := t.Context()
	if n := testing.AllocsPerRun(100, func() { l.DebugContext(ctx, "message") }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
