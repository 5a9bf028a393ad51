package console

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestVisitsShareTheSchemaGate(t *testing.T) {
	c := New(Options{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // No visit waits.
	first, second, third := &visit{c: c, ctx: ctx}, &visit{c: c, ctx: ctx}, &visit{c: c, ctx: ctx}
	nothing := func() error { return nil }
	if err := first.convert(func() error { return second.convert(nothing) }); !errors.Is(err, errSchemasBusy) {
		t.Errorf("two conversions at once: %v", err)
	}
	testkit.Must(t, second.convert(nothing))
	if err := third.convert(nothing); !errors.Is(err, errSchemasBusy) {
		t.Errorf("three visits with schemas: %v", err)
	}
	first.leavePlace()
	testkit.Must(t, third.convert(nothing))
}

func TestPlainRecordsNeedNoRegistry(t *testing.T) {
	d := &decoder{v: &visit{c: New(Options{}), ctx: t.Context()}}
	for _, value := range []string{"", "text", `{"a":1}`, "\x00\x00\x00\x00\x00\x00\x00\x07", "\x00\x01"} {
		p := payload{data: []byte(value)}
		d.show(new(Content), p, listedBytes)
		if string(d.text(p)) != value || d.serde != nil || d.v.hasPlace {
			t.Errorf("%q was decoded", value)
		}
	}
}

// Every line has its own number, and the lines that are neither removed nor added are equal in both texts.
func TestDiffAccountsForEveryLine(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var before, after []string
		rarity := 2 + random.IntN(60)
		for range random.IntN(400) {
			line := strconv.Itoa(random.IntN(20))
			if random.IntN(rarity) > 0 {
				before = append(before, line)
			}
			if random.IntN(rarity) > 0 {
				after = append(after, line)
			}
		}
		var d SubjectDiff
		d.compare(before, after)
		for _, l := range slices.Backward(d.Lines) {
			switch {
			case l.From > 0 && before[l.From-1] != l.Text, l.To > 0 && after[l.To-1] != l.Text:
				t.Fatalf("%+v has a wrong number", l)
			case l.Kind == "removed":
				before = slices.Delete(before, l.From-1, l.From)
			case l.Kind == "added":
				after = slices.Delete(after, l.To-1, l.To)
			}
		}
		if !slices.Equal(before, after) {
			t.Fatalf("unchanged lines: %v and %v", before, after)
		}
	}
}

func TestDiffIsBounded(t *testing.T) {
	const lines = 200_000
	for _, width := range []int{1, 1000} {
		var d SubjectDiff
		d.compare(slices.Repeat([]string{strings.Repeat("a", width)}, lines), slices.Repeat([]string{"b"}, lines))
		if !d.Cut || d.Added != lines || len(d.Lines) > maxDiffLines || d.bytes > maxDiffBytes {
			t.Errorf("width %d: %d added, %d lines with %d bytes", width, d.Added, len(d.Lines), d.bytes)
		}
	}
	nested := SchemaVersion{Text: strings.Repeat("[", 99) + strings.Repeat("0,", lines) + "0" + strings.Repeat("]", 99)}
	if n := len(nested.comparedText()); n > maxIndentedBytes+100 {
		t.Errorf("the indented text has %d bytes", n)
	}
}
