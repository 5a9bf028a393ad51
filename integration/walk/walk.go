// Package walk runs the seeded model tests that use real processes. A walk is a sequence of randomly drawn actions. The
// package draws them, prints the steps of a walk that fails, and fails a test whose walks have proved nothing.
package walk

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var (
	firstSeed = flag.Uint64("walk.seed", 1, "the seed of the first walk of a model test")
	walks     = flag.Int("walk.count", hands, "the number of walks of a model test, which have consecutive seeds")
	length    = flag.Int("walk.length", 0, "the number of actions of a walk; 0 plays only its share of the first deck")
	together  = flag.Int("walk.parallel", 10, "the number of walks that run together")
	skipped   = flag.String("walk.skip", "", "the names of actions that are not drawn, separated by commas")
	verbose   = flag.Bool("walk.steps", false, "also print the steps of the walks that pass")
)

const (
	// hands is the number of consecutive seeds that share their first deck, so that together they draw every action.
	hands = 3
	// maxExtension limits the further attempts with which the last walk tries to bring about the required events.
	maxExtension = 60
)

// Action is something that a walk can draw.
type Action struct {
	Name   string
	Weight int
	// Do returns false, and changes nothing, if the action is not possible in the present state.
	Do func() bool
}

// Walk is the subtest of one seed. Only that subtest's goroutine may use it.
type Walk struct {
	*testing.T
	*rand.Rand
	seed  uint64
	tally *tally
	began time.Time
	steps []string
}

// tally is what the walks of one test have seen together.
type tally struct {
	required map[string]string

	mu         sync.Mutex     // guards the fields below
	actions    map[string]int // how often each action was possible when it was drawn
	events     map[string]int
	unfinished int // the walks that have not taken their usual number of steps
}

func newTally(required map[string]string, walks int) *tally {
	return &tally{required: required, actions: map[string]int{}, events: map[string]int{}, unfinished: walks}
}

func (t *tally) addAction(name string, count int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.actions[name] += count
}

func table(counts map[string]int) string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&text, "%6d  %s\n", counts[name], name)
	}
	return text.String()
}

func (t *tally) missing(events []string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(events), func(event string) bool { return t.events[event] > 0 })
}

// missingRequired returns the required events that have not happened. None is required if actions are skipped.
func (t *tally) missingRequired() []string {
	if *skipped != "" {
		return nil
	}
	return t.missing(slices.Sorted(maps.Keys(t.required)))
}

// finish reports whether the caller is the last walk to finish.
func (t *tally) finish() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unfinished--
	return t.unfinished == 0
}

// Run calls f for each seed. The test fails unless each required event is passed to Saw by at least one walk. The
// map gives each event the name of an action that may bring it about.
func Run(t *testing.T, required map[string]string, f func(*Walk)) {
	all := newTally(required, *walks)
	slots := make(chan struct{}, *together) // Walks mostly wait, so they count as one parallel test.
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
	t.Logf("actions:\n%s\nevents:\n%s", table(all.actions), table(all.events))
	// Walks are unfinished if they have failed, or if -run has not selected them.
	if missing := all.missingRequired(); len(missing) > 0 && all.unfinished == 0 {
		t.Errorf("the walks prove too little, because these events never happened: %q", missing)
	}
}

// Script runs a fixed sequence of a model's actions. The seed decides only their details.
func Script(t *testing.T, f func(*Walk)) { run(t, *firstSeed, newTally(nil, 0), f) }

func run(t *testing.T, seed uint64, all *tally, f func(*Walk)) {
	w := &Walk{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), seed: seed, tally: all, began: time.Now()}
	defer func() {
		if t.Failed() || *verbose {
			t.Logf("the steps of -walk.seed=%d -walk.count=1 -walk.length=%d:\n%s",
				seed, *length, strings.Join(w.steps, "\n"))
		}
	}()
	f(w)
}

// Take performs the actions of a walk, and calls check after each. The last walk of a test continues while a required
// event is missing, because the outcome of an action, and so the rest of a walk, can depend on timing.
func (w *Walk) Take(actions []Action, check func()) {
	deck := w.NewDeck(actions)
	deck.deal()
	for range cmp.Or(*length, len(deck.left)) {
		deck.Play()
		check()
	}
	if !w.tally.finish() {
		return
	}
	for attempt := range maxExtension {
		event, ok := Pick(w, w.tally.missingRequired())
		if !ok {
			return
		}
		i := slices.IndexFunc(actions, func(a Action) bool { return a.Name == w.tally.required[event] })
		if attempt%3 == 2 || !w.do(actions[i]) { // The event may need another state.
			deck.Play()
		}
		check()
	}
}

func (w *Walk) do(a Action) bool {
	if !a.Do() {
		return false
	}
	w.Step("-- done: %s", a.Name)
	w.tally.addAction(a.Name, 1)
	return true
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
		if !slices.Contains(strings.Split(*skipped, ","), a.Name) {
			d.all = append(d.all, slices.Repeat([]Action{a}, a.Weight)...)
		}
		w.tally.addAction(a.Name, 0)
	}
	return d
}

// deal makes the deck begin with the walk's share of all actions.
func (d *Deck) deal() {
	group, hand := (d.w.seed-1)/hands, int((d.w.seed-1)%hands)
	for i, place := range rand.New(rand.NewPCG(group, 1)).Perm(len(d.all)) {
		if place%hands == hand {
			d.left = append(d.left, d.all[i])
		}
	}
}

// Play performs one action. It refills the deck if none of the remaining actions is possible.
func (d *Deck) Play() {
	for range 2 {
		for _, i := range d.w.Perm(len(d.left)) {
			if d.w.do(d.left[i]) {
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
