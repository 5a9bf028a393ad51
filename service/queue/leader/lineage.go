package leader

// When a queue gains partitions, keys move from an ancestor to a new partition, which must not overtake the ancestor's
// messages or accept their duplicates (rule Q25). Its leader therefore asks the ancestors before each admission. It
// holds a message whose key is still there as a delayed record, and releases it when the key is gone.

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

const (
	// Held is added to the due time of a record that waits for an ancestor. The sum stays below Undecided.
	Held = 1 << 60
	// staleProducers is how long Kafka producers may go on using the old partitions. They refresh their metadata every
	// five minutes by default.
	staleProducers = 10 * time.Minute
	// heldAtOnce limits the keys of one question.
	heldAtOnce = 10_000
	// The leader asks for held keys at the first interval while some are released, and else at up to the second.
	busyRelease, idleRelease = 5 * time.Millisecond, 250 * time.Millisecond
)

// errAncestor means that the next message must stay in the log, because an ancestor has not admitted its older ones or
// does not answer.
var errAncestor = errors.New("queue: an older partition is not ready")

// lineage is what a leader knows about its ancestors. Only the admitting goroutine uses the fields below releasing.
type lineage struct {
	releasing atomic.Bool // releaseHeld is running

	// The records below `below` were stored before the ancestors reported their ends. They can be admitted once the
	// ancestors have admitted theirs.
	below int64
	ends  map[int32]int64
	// last has the ends of the ancestors from after the last message for an old partition, or is nil.
	last map[int32]int64
}

// ancestors returns the partitions that this one may have to wait for.
func (l *Leadership) ancestors() []int32 {
	img := l.s.Node.Image()
	t := img.TopicByID(l.key.Topic)
	if l.key.Partition == 0 || t == nil || img.Feature(meta.FeatureBalsa) < meta.GrowthLevel {
		return nil
	}
	return t.Ancestors(l.key.Partition)
}

// ask puts a question to an ancestor.
func (l *Leadership) ask(ancestor int32, q rpc.Question) (rpc.Lineage, error) {
	a, err := l.s.rpc.AskLineage(l.ctx, meta.PartitionKey{Topic: l.key.Topic, Partition: ancestor}, q)
	if err != nil {
		return a, errors.Join(errAncestor, err)
	}
	return a, nil
}

// serveLineage answers the leader of a newer partition.
func (l *Leadership) serveLineage(ctx context.Context, q rpc.Question) ([]byte, error) {
	if q.Len() == 0 {
		if err := l.verify(ctx); err != nil {
			return nil, err
		}
		l.AwaitAdmitted(ctx)
	}

	a := rpc.Lineage{Has: make([]bool, 0, q.Len())}
	l.View(func(state *ledger.Ledger) {
		a.Start, a.Next, a.End = state.Start(), state.Next(), state.End()
		if !state.Admits() { // no record has a key or an ID
			a.Next = a.End
		}
		for _, key := range q.Keys {
			a.Has = append(a.Has, state.HasKey(key))
		}
		for _, id := range q.IDs {
			a.Has = append(a.Has, state.IsDuplicate(id.ID, id.At))
		}
	})
	return a.Append(nil), nil
}

// awaitAncestors returns the offset up to which records can be admitted, and the ancestors that must be consulted.
func (l *Leadership) awaitAncestors(limits *options.Queue, next, end int64) (below int64, _ []int32, _ error) {
	if limits.Ledger[ledger.OrderByKey] == 0 && limits.Ledger[ledger.DedupSize] == 0 {
		return end, nil, nil
	}
	x, independent := &l.lineage, false
	l.View(func(state *ledger.Ledger) { independent = state.Setting(ledger.Independent) != 0 })
	if independent {
		x.last = nil
		return end, nil, nil
	}
	ancestors := l.ancestors()
	if len(ancestors) == 0 {
		return end, nil, nil
	}

	// Keep earlier ends until they are reached, because an ancestor with a backlog never reaches its latest one.
	if next >= x.below {
		x.below, x.ends = end, map[int32]int64{}
	}
	isBehind, isDrained := false, x.last != nil
	for _, ancestor := range ancestors {
		a, err := l.ask(ancestor, rpc.Question{})
		if err != nil {
			return 0, nil, err
		}
		if _, known := x.ends[ancestor]; !known {
			x.ends[ancestor] = a.End
		}
		isBehind = isBehind || a.Next < x.ends[ancestor]
		isDrained = isDrained && a.Start >= x.last[ancestor]
	}
	if isBehind {
		return 0, nil, errAncestor
	}

	// Stop asking when the ancestors have settled all that they may have received for this partition.
	if isDrained {
		done := ledger.Command{Kind: ledger.Set, Setting: ledger.Independent, Value: 1}
		return end, nil, l.propose(&proposal{commands: []ledger.Command{done}})
	}
	window := time.Duration(limits.Ledger[ledger.DedupWindow]) * time.Millisecond
	if x.last == nil && time.Since(l.began) > staleProducers+window {
		x.last = x.ends
	}
	return x.below, ancestors, nil
}

// consultAncestors changes the admissions of a step: it holds the keys that an ancestor still has, and discards the
// duplicates of an ancestor's messages.
func (l *Leadership) consultAncestors(x *admitCommands, ancestors []int32) error {
	var q rpc.Question
	var keyed, identified []*ledger.Admission
	var keepsBelow int64
	l.View(func(state *ledger.Ledger) { keepsBelow = state.KeepsBelow() })
	for i := range x.commands {
		end := x.commands[i].First
		for k := range x.commands[i].Admitted {
			a := &x.commands[i].Admitted[k]
			offset := end
			end += int64(a.N)
			if a.Key != 0 {
				q.Keys, keyed = append(q.Keys, a.Key), append(keyed, a)
			}
			if a.ID != (ledger.ID{}) && offset >= keepsBelow {
				q.IDs, identified = append(q.IDs, rpc.TimedID{ID: a.ID, At: a.At}), append(identified, a)
			}
		}
	}
	has, err := l.anyAncestorHas(ancestors, q, l.lineage.ends)
	if err != nil {
		return err
	}

	for i, a := range keyed {
		if has[i] {
			a.Due = Held + min(a.Due, Held-1)
		}
	}
	for i, a := range identified {
		if has[len(keyed)+i] {
			x.duplicates += int64(a.N)
			*a = ledger.Admission{N: a.N, Discard: true}
		}
	}
	return nil
}

// anyAncestorHas combines the answers of the ancestors. Each must have admitted its records up to the given end.
func (l *Leadership) anyAncestorHas(ancestors []int32, q rpc.Question, ends map[int32]int64) ([]bool, error) {
	has := make([]bool, q.Len())
	if q.Len() == 0 {
		return has, nil
	}
	for _, ancestor := range ancestors {
		a, err := l.ask(ancestor, q)
		if err != nil {
			return nil, err
		}
		if a.Next < ends[ancestor] { // a deposed leader, or a rewind
			return nil, errAncestor
		}
		for i := range has {
			has[i] = has[i] || a.Has[i]
		}
	}
	return has, nil
}

// releaseIfNeeded starts releaseHeld if a record is held.
func (l *Leadership) releaseIfNeeded() {
	var due int64
	l.View(func(state *ledger.Ledger) { due = state.LastDue() })
	if due >= Held {
		l.startReleasing()
	}
}

// startReleasing starts releaseHeld unless it is running.
func (l *Leadership) startReleasing() {
	if !l.half && l.s.Serving() && !l.lineage.releasing.Swap(true) {
		l.s.Go(l.releaseHeld)
	}
}

// releaseHeld releases the held records whose keys the ancestors have settled, until none is held.
func (l *Leadership) releaseHeld() {
	var from ledger.Delayed
	for pause := busyRelease; ; {
		// Take the next held records, and begin again after the last.
		began := time.Now()
		var held []ledger.Delayed
		l.View(func(state *ledger.Ledger) {
			if held = state.DelayedFrom(max(from.Due, Held), from.Offset, heldAtOnce); len(held) == 0 {
				held = state.DelayedFrom(Held, 0, heldAtOnce)
			}
			if state.Standby() || len(held) == 0 {
				held = nil
				l.lineage.releasing.Store(false) // the next change of the ledger starts it again
			}
		})
		if len(held) == 0 {
			return
		}
		from = held[len(held)-1]
		from.Offset++

		// Ask less often while nothing changes, and spend at most half of the time on it.
		pause = min(2*pause, idleRelease)
		if l.release(held) {
			pause = busyRelease
		}
		if retry.Sleep(l.ctx, max(pause, time.Since(began))) != nil {
			return
		}
	}
}

// release gives those of the held records their own due times whose keys no ancestor has. It reports whether it has
// found any.
func (l *Leadership) release(held []ledger.Delayed) bool {
	var q rpc.Question
	for _, r := range held {
		q.Keys = append(q.Keys, r.Key)
	}
	ancestors := l.ancestors()
	has, err := l.anyAncestorHas(ancestors, q, nil)
	if err != nil || !slices.Contains(has, false) {
		return false
	}

	// A deposed leader may not have seen the key yet, so let the present ones confirm the answer.
	ends := map[int32]int64{}
	for _, ancestor := range ancestors {
		a, err := l.ask(ancestor, rpc.Question{})
		if err != nil {
			return false
		}
		ends[ancestor] = a.Next
	}
	if has, err = l.anyAncestorHas(ancestors, q, ends); err != nil {
		return false
	}

	var commands []ledger.Command
	for i, r := range held {
		if !has[i] {
			own := ledger.Command{Kind: ledger.Reschedule, First: r.Offset, Until: r.Due, Due: r.Due - Held}
			commands = append(commands, own)
		}
	}
	return len(commands) > 0 && l.propose(&proposal{commands: commands}) == nil
}

// hasLeft reports whether a message's key now belongs to a newer partition. Such a message must not be relocated,
// because that partition takes the offset of the ledger's start for proof that the message is settled.
func (l *Leadership) hasLeft(m *stored) bool {
	t := l.s.Node.Image().TopicByID(l.key.Topic)
	if t == nil || len(m.key) == 0 || !t.Queue.OrdersByKey() || len(t.Partitions) == int(t.Queue.Partitions()) {
		return false
	}
	return router.Partition(string(m.key), len(t.Partitions)) != l.key.Partition
}
