package logtail

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
)

// The newest lines are kept in order, up to a limit in bytes.
func TestKeepsTheNewestLines(t *testing.T) {
	tail := &Tail{MaxBytes: 100}
	for i := range 1000 {
		fmt.Fprintf(tail, "line %d\n", i)
	}
	var b bytes.Buffer
	if _, err := tail.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(b.String()), "\n")
	if b.Len() > 100 || len(lines) < 10 {
		t.Fatalf("%d lines, %d bytes", len(lines), b.Len())
	}
	for i, l := range lines {
		if want := fmt.Sprintf("line %d", 1000-len(lines)+i); l != want {
			t.Errorf("%q, want %q", l, want)
		}
	}
}

// A line longer than the limit is truncated.
func TestLongLines(t *testing.T) {
	tail := &Tail{}
	if n, err := tail.Write(bytes.Repeat([]byte("x"), 1<<20)); n != 1<<20 || err != nil {
		t.Fatal(n, err)
	}
	if n, _ := tail.WriteTo(io.Discard); n > maxLine+10 {
		t.Fatal(n)
	}
}

func TestCountsByLevel(t *testing.T) {
	tail := &Tail{}
	log := slog.New(tail.Handler(slog.NewTextHandler(tail, nil)))
	log.Debug("not written")
	log.Info("one")
	log.With("a", 1).Warn("two")
	log.WithGroup("g").Error("three", "b", 2)
	var b strings.Builder
	_, _ = tail.WriteTo(&b)
	if tail.Warnings() != 1 || tail.Errors() != 1 || strings.Count(b.String(), "\n") != 3 || !strings.Contains(b.String(), "g.b=2") {
		t.Errorf("%d warnings, %d errors:\n%s", tail.Warnings(), tail.Errors(), b.String())
	}
}
