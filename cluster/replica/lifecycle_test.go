package replica

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/partition"
)

var (
	errWrite   = errors.New("a write has failed")
	errUnclean = &partition.Unclean{}
	// Failures happen at past, and their pauses are over at later.
	past  = time.Unix(1000, 0)
	later = past.Add(time.Hour)
)

// after returns the state of a replica without a directory after events that it must accept.
func after(t *testing.T, events ...event) (l lifecycle) {
	t.Helper()
	for _, e := range events {
		var ok bool
		if l, ok = l.next(e); !ok {
			t.Fatalf("the phase %v has refused %#v, want it accepted", l.phase, e)
		}
	}
	return l
}

// Each column is an event, and each cell the phase that follows it. A dash means that the event is refused.
func TestEveryEventInEveryPhase(t *testing.T) {
	start := startOpen{now: later, current: true}
	events := []event{
		classify{rest: RestStored},
		start,
		startLoad{},
		startRestore{current: true},
		startRecovery{term: 1, now: later},
		startClose{},
		join{},
		unloaded{},
		endOpen{},
		endClose{err: errWrite},
		endRecovery{},
		report{later},
	}
	opened := func(err error, more ...event) lifecycle {
		return after(t, append([]event{classify{}, start, endOpen{err: err, now: past}}, more...)...)
	}
	rests := func(kind RestKind) lifecycle { return after(t, classify{rest: kind}) }

	for _, c := range []struct {
		from lifecycle
		want string
	}{
		{after(t), "resting - - - rewriting - - fresh - - - -"},
		{rests(RestNone), "- opening - - rewriting - - fresh - - - -"},
		{rests(RestStored), "- - opening - rewriting - - fresh - - - -"},
		{rests(RestJoining), "- - opening - rewriting - fresh fresh - - - -"},
		{rests(RestRestoring), "- - - rewriting rewriting - - fresh - - - -"},
		{after(t, classify{}, start), "- - - - - - - opening open - - -"},
		{opened(nil), "- - - - rewriting closing - fresh - - - -"},
		{opened(nil, startClose{}), "- - - - - - - closing - failed - -"},
		{opened(errWrite), "- opening - - rewriting - - failed - - - -"},
		{opened(partition.ErrCorrupt), "- - - - rewriting - - failed - - - failed"},
		{opened(errUnclean), "- - - - rewriting - - failed - - - -"},
		{opened(errUnclean, startRecovery{term: 1, now: later}), "- - - - - - - rewriting - - fresh -"},
		{opened(nil, listed(false), startRemove{}), "- - - - - - - removing - - - -"},
	} {
		var got []string
		for _, e := range events {
			cell := "-"
			if next, ok := c.from.next(e); ok {
				cell = next.phase.String()
			}
			got = append(got, cell)
		}
		if row := strings.Join(got, " "); row != c.want {
			t.Errorf("the events in the state %+v lead to\n%s, want\n%s", c.from, row, c.want)
		}
	}
}

// walker follows what the table does for the events that it applies.
type walker struct {
	lifecycle
	hasPartition bool
	operation    string // the type of the event that has started the running operation
}

// possible returns the events that the table may apply next.
func (w walker) possible() []event {
	events := []event{listed(true), listed(false), join{}, startClose{}, startRemove{}, report{later}, explain("why")}
	for kind := range RestRestoring + 1 {
		events = append(events, classify{rest: kind})
	}
	for _, current := range []bool{false, true} {
		events = append(events, startOpen{past, current}, startOpen{later, current}, startLoad{current})
		events = append(events, startRestore{current}, startRecovery{1, later})
	}

	switch unloads := w.hasPartition || w.rest != RestNone; {
	case w.phase == opening:
		for _, err := range []error{nil, errWrite, errUnclean, partition.ErrCorrupt, partition.ErrChosen} {
			events = append(events, endOpen{err: err, now: past})
		}
	case w.operation == "replica.startRestore":
		events = append(events, endRestore{true}, endRestore{false})
	case unloads:
		events = append(events, unloaded{})
	case w.phase == closing:
		events = append(events, endClose{err: errWrite, now: past}, endClose{err: partition.ErrCorrupt, now: past})
	case w.phase == rewriting:
		for _, err := range []error{nil, errWrite, partition.ErrLogChanged} {
			events = append(events, endRecovery{term: 1, err: err, now: past})
		}
	}
	return events
}

// broken names the rule that an accepted event breaks, or is "".
func (w walker) broken(e event) string {
	switch e := e.(type) {
	case startOpen:
		if !w.found && !e.current {
			return "rule 1: stale metadata creates no replica"
		}
		if e.now.Before(w.retryAt) {
			return "rule 8: a failed replica is opened again only after a pause"
		}
	case startRestore:
		if !e.current {
			return "rule 1: stale metadata restores no replica"
		}
	}
	if starts := strings.HasPrefix(fmt.Sprintf("%T", e), "replica.start"); starts && w.operation != "" {
		return "one operation runs at a time"
	}
	return ""
}

// The test visits every state that the table can reach. The invariants include safety rule 13: an unclean replica is
// not opened.
func TestEveryReachableStateIsValid(t *testing.T) {
	key := func(w walker) string {
		return fmt.Sprint(w.phase, w.rest, w.classified, w.unwanted, w.found, w.old, w.refused, w.cause, w.waits,
			w.retryAt.After(past), w.hasPartition, w.operation)
	}
	todo := []walker{{}, {found: true}}
	seen, phases := map[string]bool{}, map[phase]bool{}

	for ; len(todo) > 0; todo = todo[1:] {
		from := todo[0]
		phases[from.phase] = true
		for _, e := range from.possible() {
			next, ok := from.next(e)
			if !ok {
				continue
			}

			to := walker{next, from.hasPartition, from.operation}
			switch e := e.(type) {
			case endOpen:
				to.hasPartition = e.err == nil
			case unloaded:
				to.hasPartition = false
			}
			if to.isIdle() {
				to.operation = ""
			} else if from.isIdle() {
				to.operation = fmt.Sprintf("%T", e)
			}

			if rule := from.broken(e) + to.violation(to.hasPartition); rule != "" {
				t.Fatalf("%#v leads from %+v to %+v, want that %s", e, from, to, rule)
			}
			if !seen[key(to)] {
				seen[key(to)] = true
				todo = append(todo, to)
			}
		}
	}
	if len(phases) != int(removing)+1 {
		t.Errorf("the walk has reached the phases %v, want all", phases)
	}
}

// A replica whose store fails now and then is not kept closed for long though its disk is fine.
func TestStoreFailuresArePassing(t *testing.T) {
	var l lifecycle
	for i, c := range []struct{ worked, away time.Duration }{
		{time.Hour, 5 * time.Second},
		{2 * time.Minute, 5 * time.Second},
		{2 * time.Minute, 5 * time.Second},
		{time.Second, 10 * time.Second},
		{time.Second, 20 * time.Second},
		{time.Second, 30 * time.Second},
		{time.Second, 30 * time.Second},
		{2 * time.Minute, 5 * time.Second},
	} {
		l.phase = closing
		l, _ = l.next(endClose{err: errWrite, now: past, ran: c.worked})
		if away := l.retryAt.Sub(past); away != c.away {
			t.Errorf("failure %d, after %v: away for %v, want %v", i, c.worked, away, c.away)
		}
	}
}
