// Package walk runs the seeded model tests that use real processes. A walk is a sequence of randomly drawn actions. The
// package draws them, prints the steps of a walk that fails, and fails a test whose walks have proved nothing.
package walk

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	firstSeed = flag.Uint64("walk.seed", 1, "the seed of the first walk of a model test")
	walks     = flag.Int("walk.count", 3, "the number of walks of a model test, which have consecutive seeds")
	verbose   = flag.Bool("walk.steps", false, "also print the steps of the walks that pass")
)

const (
	// concurrent is the number of walks that run together. They mostly wait, so they count as one parallel test.
	concurrent = 4
	// maxExtension limits the length of the last walk, as a multiple of the usual length.
	maxExtension = 5
)

// Action is something that a walk can draw.
type Action struct {
	Weight int
	// Do returns false, and changes nothing, if the action is not possible in the present state.
	Do func() bool
}

// Walk is the subtest of one seed. Only that subtest's goroutine may use it.
type Walk struct {
	*testing.T
	*rand.Rand
	tally *tally
	began time.Time
	steps []string
}

// tally is what the walks of one test have seen together.
type tally struct {
	required []string

	mu         sync.Mutex // guards the fields below
	events     map[string]int
	unfinished int // the walks that have not taken their usual number of steps
}

func (t *tally) missing(events []string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(events), func(event string) bool { return t.events[event] > 0 })
}

// finish reports whether the caller is the last walk to finish.
func (t *tally) finish() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unfinished--
	return t.unfinished == 0
}

// Run calls f for each seed. The test fails unless each required event is passed to Saw by at least one walk.
func Run(t *testing.T, required []string, f func(*Walk)) {
	all := &tally{required: required, events: map[string]int{}, unfinished: *walks}
	slots := make(chan struct{}, concurrent)
	var running sync.WaitGroup
	for i := range uint64(*walks) {
		seed := *firstSeed + i
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { run(t, seed, all, f) })
		})
	}
	running.Wait()
	t.Logf("events: %v", all.events)
	// Walks are unfinished if they have failed, or if -run has not selected them.
	if missing := all.missing(required); len(missing) > 0 && all.unfinished == 0 {
		t.Errorf("the walks prove too little, because these events never happened: %q", missing)
	}
}

// Script runs a fixed sequence of a model's actions. The seed decides only their details.
func Script(t *testing.T, f func(*Walk)) { run(t, *firstSeed, &tally{events: map[string]int{}}, f) }

func run(t *testing.T, seed uint64, all *tally, f func(*Walk)) {
	w := &Walk{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), tally: all, began: time.Now()}
	defer func() {
		if t.Failed() || *verbose {
			t.Logf("the steps of -walk.seed=%d -walk.count=1:\n%s", seed, strings.Join(w.steps, "\n"))
		}
	}()
	f(w)
}

// Take performs a number of actions. The last walk of a test continues while a required event is missing, because the
// outcome of an action, and so the rest of a walk, can depend on timing.
func (w *Walk) Take(steps int, actions []Action) {
	deck := w.NewDeck(actions)
	for range steps {
		deck.Play()
	}
	if !w.tally.finish() {
		return
	}
	for n := steps; n < maxExtension*steps && len(w.tally.missing(w.tally.required)) > 0; n++ {
		deck.Play()
	}
}

// Deck draws actions without replacement, so that a short walk has the rare ones too.
type Deck struct {
	w         *Walk
	all, left []Action
}

// NewDeck returns a deck that has each action as often as its weight says. One of them must always be possible.
func (w *Walk) NewDeck(actions []Action) *Deck {
	d := &Deck{w: w}
	for _, a := range actions {
		d.all = append(d.all, slices.Repeat([]Action{a}, a.Weight)...)
	}
	return d
}

// Play performs one action. It refills the deck if none of the remaining actions is possible.
func (d *Deck) Play() {
	for range 2 {
		for _, i := range d.w.Perm(len(d.left)) {
			if d.left[i].Do() {
				d.left = slices.Delete(d.left, i, i+1)
				return
			}
		}
		d.left = slices.Clone(d.all)
	}
	d.w.Fatal("no action is possible")
}

// Step adds a line to the steps that a failure prints.
func (w *Walk) Step(format string, args ...any) {
	text := strings.ReplaceAll(strings.TrimSpace(fmt.Sprintf(format, args...)), "\n", "\n          | ")
	w.steps = append(w.steps, fmt.Sprintf("%6.1fs %s", time.Since(w.began).Seconds(), text))
}

// Saw counts an event.
func (w *Walk) Saw(event string) {
	w.tally.mu.Lock()
	defer w.tally.mu.Unlock()
	w.tally.events[event]++
}

// MustHaveSeen fails a script unless the events have happened.
func (w *Walk) MustHaveSeen(events ...string) {
	w.Helper()
	if missing := w.tally.missing(events); len(missing) > 0 {
		w.Fatalf("these events never happened: %q", missing)
	}
}

// OneIn returns true with a probability of 1/n.
func (w *Walk) OneIn(n int) bool { return w.IntN(n) == 0 }

// Pick draws one of the elements. It returns false if there is none.
func Pick[E any](w *Walk, from []E) (picked E, ok bool) {
	if len(from) == 0 {
		return picked, false
	}
	return from[w.IntN(len(from))], true
}
