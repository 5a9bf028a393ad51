package router

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// The index must find what a comparison with every binding finds, while bindings come and go.
func TestHeadersIndexFindsEveryMatch(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	values := []any{nil, "a", "b", int32(1), 1.0, true, math.NaN()}
	table := func() fieldtable.Table {
		fields := fieldtable.Table{}
		for range random.IntN(4) {
			fields[fmt.Sprint("h", random.IntN(3))] = values[random.IntN(len(values))]
		}
		return fields
	}
	w := newWorld(t)
	w.exchange("x", "headers", nil)
	bindings := func() []*meta.Binding { return slices.Collect(w.img.Exchange("/", "x").Bindings.All()) }
	unbind := func(b *meta.Binding) {
		w.apply(meta.Unbind{Source: meta.QueueName{VHost: "/", Name: "x"}, Binding: *b})
	}

	for i := range 600 {
		arguments := table()
		arguments[matchArgument] = []string{"all", "any"}[random.IntN(2)]
		w.bind("x", fmt.Sprint("q", i), "", arguments)
		if i%3 == 0 {
			all := bindings()
			unbind(all[random.IntN(len(all))])
		}

		headers, plainHeaders := table(), map[string]any{}
		for name, value := range headers {
			plainHeaders[name] = plain(value)
		}
		var want []string
		for _, b := range bindings() {
			if newMatcher(readArguments(b.Arguments)).fits(plainHeaders) {
				want = append(want, w.img.TopicByID(b.Topic).Name)
			}
		}
		slices.Sort(want)
		if got := w.route("x", "", headers); got != strings.Join(want, " ") {
			t.Fatalf("the headers %v were routed to %q, want %q", headers, got, want)
		}
	}

	for _, b := range bindings() {
		unbind(b)
		Compile(w.img)
	}
	if c := w.img.Exchange("/", "x").Compiled(compile).(*exchange); c.byField.Len() > 0 || !c.all.empty() {
		t.Errorf("without bindings, the index has %d fields, want none", c.byField.Len())
	}
}

func TestHeadersIndexAvoidsTheFieldThatAllBindingsShare(t *testing.T) {
	w := newWorld(t)
	w.exchange("x", "headers", nil)
	for i := range 200 {
		w.bind("x", "q", "", fieldtable.Table{"kind": "order", "tenant": int32(i)})
	}
	c := w.img.Exchange("/", "x").Compiled(compile).(*exchange)
	for f, l := range c.byField.All() {
		if l.len() > 1 {
			t.Errorf("a message with %v is compared with %d bindings, want 1", f, l.len())
		}
	}
}
