package router

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Successive versions of an exchange share their tables. Each must keep routing by its own bindings, and the tables
// must be empty again when the bindings are gone.
func TestOlderTablesAreNotChanged(t *testing.T) {
	random := rand.New(rand.NewPCG(9, 10))
	text := func(words ...string) string {
		parts := make([]string, random.IntN(3))
		for i := range parts {
			parts[i] = words[random.IntN(len(words))]
		}
		return strings.Join(parts, ".")
	}
	for _, kind := range []string{"direct", "topic"} {
		w := newWorld(t)
		w.exchange("x", kind, nil)
		source := meta.QueueName{VHost: "/", Name: "x"}
		check := func(w *world) {
			key := text("a", "b")
			var want []string
			for b := range w.img.Exchange("/", "x").Bindings.All() {
				if b.Key == key || (kind == "topic" && fits(split(b.Key), split(key))) {
					want = append(want, w.img.TopicByID(b.Topic).Name)
				}
			}
			slices.Sort(want)
			if got := w.route("x", key, nil); got != strings.Join(slices.Compact(want), " ") {
				t.Fatalf("%s, key %q: %q, want %q", kind, key, got, want)
			}
		}
		var history []world
		step := func(c meta.Command) {
			w.apply(c)
			if random.IntN(3) == 0 {
				history = append(history, world{t: t, img: w.img})
				check(w)
				check(&history[random.IntN(len(history))])
			}
		}
		for range 500 {
			b := meta.Binding{Topic: w.queue(fmt.Sprint("q", random.IntN(3*maxFew))), Key: text("a", "b", "*", "#")}
			step(meta.Bind{Source: source, Binding: b})
		}
		all := slices.Collect(w.img.Exchange("/", "x").Bindings.All())
		for _, i := range random.Perm(len(all)) {
			step(meta.Unbind{Source: source, Binding: *all[i]})
		}
		c := w.img.Exchange("/", "x").Compiled(compile).(*exchange)
		if c.version == 0 || c.patterns != nil || c.byKey.Len() > 0 {
			t.Errorf("%s: version %d of the tables has %+v and %d keys", kind, c.version, c.patterns, c.byKey.Len())
		}
	}
}

func TestCostOfABindingDoesNotGrowWithTheExchange(t *testing.T) {
	// cost returns the bytes that a new binding and the first message after it allocate. Half of the bindings
	// share a key.
	cost := func(exchange string, bindings int) uint64 {
		w := newWorld(t)
		bind := func(i int) meta.Command {
			b := meta.Binding{Topic: w.queue("q"), Key: fmt.Sprint("user.", i)}
			if i%2 == 0 {
				b.Key, b.Arguments = "all", encoded1(map[string]any{"n": int32(i)})
			}
			return meta.Bind{Source: meta.QueueName{VHost: "/", Name: exchange}, Binding: b}
		}
		commands := make([]meta.Command, bindings)
		for i := range commands {
			commands[i] = bind(i)
		}
		w.apply(commands...)
		w.route(exchange, "user.1", nil)
		const steps = 200
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := bindings; i < bindings+steps; i++ {
			w.apply(bind(i))
			if got := w.route(exchange, fmt.Sprint("user.", i), nil); (got == "q") != (i%2 == 1) {
				t.Fatalf("binding %d routes to %q", i, got)
			}
		}
		runtime.ReadMemStats(&after)
		return (after.TotalAlloc - before.TotalAlloc) / steps
	}
	for _, exchange := range []string{"amq.direct", "amq.topic"} {
		if few, many := cost(exchange, 400), cost(exchange, 20_000); many > 2*few {
			t.Errorf("%s: %d bytes among 400 bindings, and %d among 20,000", exchange, few, many)
		}
	}
}
