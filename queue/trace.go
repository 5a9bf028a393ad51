package queue

import (
	"context"
	"errors"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/segment"
)

// Nothing is stored for a trace. A ledger is a function of the log, so the leader makes a second one from a checkpoint, applies the log to it again, and
// looks after each entry where the message is. Between two checkpoints that have the message at the same place nothing happened to it: that part of
// the log is not read.

// History is what happened to a message, the oldest event first.
type History struct {
	Events   []api.TraceEvent `json:"events"`
	Complete bool             `json:"complete"` // otherwise a limit has ended the trace, and later events are missing
}

// A trace ends when it has so many events, or has replayed for so long.
const (
	maxEvents = 1000
	traceTime = 6 * time.Second
)

// tracer replays the ledger of one partition for one message.
type tracer struct {
	at      *site
	replica *machine // nil until a checkpoint was restored
	index   uint64   // the last entry that it has applied
	tracker ledger.Tracker
	clock   int64 // the latest time that the log has told, in ms since 1970
	end     time.Time
	History
}

func (at *site) trace(ctx context.Context, offset int64) (*History, error) {
	if err := at.s.lookups.enter(ctx); err != nil {
		return nil, err
	}
	defer at.s.lookups.leave()
	t := &tracer{at: at, tracker: ledger.Tracker{Offset: offset}, end: time.Now().Add(traceTime)}
	t.Events = []api.TraceEvent{}
	err := t.run(ctx)
	if err != nil && offset < at.log.LogStart() {
		return &t.History, nil // retention has deleted the message meanwhile
	}
	return &t.History, err
}

func (t *tracer) run(ctx context.Context) error {
	checkpoints := t.at.log.Checkpoints()
	for {
		checkpoints = checkpoints[t.skip(checkpoints):]
		if t.replica == nil && !slices.Equal(checkpoints, t.at.log.Checkpoints()) {
			return partition.ErrOffsetOutOfRange // the log begins later now: the broker that asked asks again
		}
		if t.replica == nil {
			return refusal.Errorf(refusal.Unavailable, "the leader of '%s' has no checkpoint from before this message", name(t.at.topic))
		}
		upTo := uint64(math.MaxUint64)
		if len(checkpoints) > 0 {
			upTo, checkpoints = checkpoints[0], checkpoints[1:]
		}
		if err := t.replay(ctx, upTo); err != nil {
			return err
		}
		settled := t.tracker.Location.State == ledger.StateSettled
		if settled || t.exhausted() || upTo == math.MaxUint64 {
			t.Complete = settled || !t.exhausted()
			return nil
		}
	}
}

func (t *tracer) exhausted() bool { return len(t.Events) >= maxEvents || time.Now().After(t.end) }

// skip goes on to the last of some checkpoints at which the message is still where it is now. It returns how many of them it has left behind. A message
// never comes back to a place: its count of deliveries only grows.
func (t *tracer) skip(checkpoints []uint64) int {
	return sort.Search(len(checkpoints), func(i int) bool {
		replica := newMachine(t.at.s, t.at.topic, t.at.key.Partition)
		state, err := t.at.log.LedgerAt(checkpoints[i])
		if err != nil || replica.Restore(state) != nil {
			return true // it was removed meanwhile, or is damaged: the log between the others tells the same
		}
		tracker := t.tracker
		if tracker.Update(replica.ledger) {
			return true
		}
		t.replica, t.index, t.tracker, t.clock = replica, checkpoints[i], tracker, max(t.clock, replica.ledger.Time())
		return false
	})
}

// replay applies the log up to an entry, or until the message is settled.
func (t *tracer) replay(ctx context.Context, upTo uint64) error {
	var entries int64
	var failed error
	err := t.at.log.ReplayLedger(t.index, upTo, func(e segment.Entry, frame []byte) bool {
		if failed, _ = t.replica.Apply(e, frame).(error); failed != nil {
			failed = refusal.Errorf(refusal.Unavailable, "entry %d of '%s' cannot be replayed: %v", e.Index, name(t.at.topic), failed)
			return false
		}
		book, before := t.replica.ledger, t.tracker
		t.clock = max(t.clock, book.Time())
		if e.Type == segment.Batch {
			t.clock = max(t.clock, record.Batch(e.Header).MaxTimestamp())
		}
		if t.tracker.Update(book) {
			t.Events = appendEvents(t.Events, move{t.clock, before.Location, t.tracker.Location, before.Cause(frame), book})
		}
		if entries++; entries%1024 == 0 && (ctx.Err() != nil || t.exhausted()) {
			return false
		}
		return t.tracker.Location.State != ledger.StateSettled && len(t.Events) < maxEvents
	})
	t.index = upTo
	t.at.s.lookups.replayed.Add(entries)
	return errors.Join(err, failed, ctx.Err())
}
