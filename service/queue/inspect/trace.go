package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/service/queue/leader"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/topology"
)

// Tracing needs no extra stored data, because the log determines the state of a ledger. The leader restores a second
// ledger from a checkpoint, replays the log, and checks the message's state after each entry. If two checkpoints show
// the same state, nothing happened to the message between them, and that part of the log is skipped.

// History is what happened to a message, the oldest event first.
type History struct {
	Events   []api.TraceEvent `json:"events"`
	Complete bool             `json:"complete"` // false if a limit ended the trace, so that later events are missing
}

// A trace ends when it reaches one of these limits.
const (
	maxEvents = 1000
	traceTime = 6 * time.Second
)

// tracer replays the ledger of one partition for one message.
type tracer struct {
	at      *localPartition
	replica *leader.Replica // nil until a checkpoint was restored
	index   uint64          // the last entry applied to replica
	tracker ledger.Tracker
	clock   int64 // the latest time seen in the log, in Unix ms
	end     time.Time
	History
}

func (at *localPartition) trace(ctx context.Context, offset int64) (*History, error) {
	if err := at.checkTraceFits(); err != nil {
		return nil, err
	}
	if err := at.s.acquireSlot(ctx); err != nil {
		return nil, err
	}
	defer at.s.releaseSlot()
	t := &tracer{at: at, tracker: ledger.Tracker{Offset: offset}, end: time.Now().Add(traceTime)}
	t.Events = []api.TraceEvent{}
	err := t.run(ctx)
	if err != nil && offset < at.log.LogStart() {
		return &t.History, nil // retention has deleted the message meanwhile
	}
	return &t.History, err
}

// checkTraceFits refuses a trace whose copies of the ledger do not fit into the broker's memory. A trace holds two, and
// two traces can run at once.
func (at *localPartition) checkTraceFits() error {
	var size int64
	if at.leadership != nil {
		at.leadership.View(func(state *ledger.Ledger) { size = state.Memory() })
	}
	if 4*size > at.s.Memory.Buffers() {
		return refusal.Errorf(refusal.Unavailable,
			"'%s' has too many delayed, prioritized or unacknowledged messages for a trace within the broker's memory",
			topology.Name(at.topic))
	}
	return nil
}

func (t *tracer) run(ctx context.Context) error {
	checkpoints := t.at.log.Checkpoints()
	for {
		checkpoints = checkpoints[t.skip(checkpoints):]
		if t.replica == nil && !slices.Equal(checkpoints, t.at.log.Checkpoints()) {
			return partition.ErrOffsetOutOfRange // the log start has moved, and the caller retries
		}
		if t.replica == nil {
			return refusal.Errorf(refusal.Unavailable, "the leader of '%s' has no checkpoint from before this message",
				topology.Name(t.at.topic))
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

// skip advances to the last checkpoint at which the message is still in its current state, and returns the number of
// checkpoints passed. A binary search works because a message never returns to an earlier state: its delivery count
// only grows.
func (t *tracer) skip(checkpoints []uint64) int {
	return sort.Search(len(checkpoints), func(i int) bool {
		replica := leader.NewReplay(t.at.s.leaders, t.at.topic, t.at.key.Partition)
		state, err := t.at.log.LedgerAt(checkpoints[i])
		if err != nil || replica.Restore(state) != nil {
			return true // the checkpoint is deleted or damaged, so replay the log instead
		}
		tracker := t.tracker
		if tracker.Update(replica.Ledger()) {
			return true
		}
		t.replica, t.index, t.tracker, t.clock = replica, checkpoints[i], tracker, max(t.clock, replica.Ledger().Time())
		return false
	})
}

// replay applies the log up to an entry, or until the message is settled.
func (t *tracer) replay(ctx context.Context, upTo uint64) error {
	var entries int64
	var failed error
	err := t.at.log.ReplayLedger(t.index, upTo, func(e segment.Entry, frame []byte) bool {
		if failed, _ = t.replica.Apply(e, frame).(error); failed != nil {
			failed = refusal.Errorf(refusal.Unavailable, "entry %d of '%s' cannot be replayed: %v", e.Index,
				topology.Name(t.at.topic), failed)
			return false
		}
		state, before := t.replica.Ledger(), t.tracker
		t.clock = max(t.clock, state.Time())
		if e.Type == segment.Batch {
			t.clock = max(t.clock, record.Batch(e.Header).MaxTimestamp())
		}
		if t.tracker.Update(state) {
			t.Events = appendEvents(t.Events,
				transition{t.clock, before.Location, t.tracker.Location, before.Cause(frame), state})
		}
		if entries++; entries%1024 == 0 && (ctx.Err() != nil || t.exhausted()) {
			return false
		}
		return t.tracker.Location.State != ledger.StateSettled && len(t.Events) < maxEvents
	})
	t.index = upTo
	t.at.s.Totals.Replayed.Add(entries)
	return errors.Join(err, failed, ctx.Err())
}

func holderOf(c ledger.Consumer) *api.TraceConsumer {
	return &api.TraceConsumer{Broker: c.Broker, Session: c.Number, ID: c.ID}
}

// history gets the events of a message from the leader, and the names of its consumers from their gateways.
func (s *Inspector) history(ctx context.Context, key meta.PartitionKey, offset int64) (*History, error) {
	a, err := s.runStep(ctx, key, stepRequest{Trace: &offset})
	if err != nil {
		return nil, err
	}
	if a.History == nil {
		return nil, clusterwire.ErrMalformed
	}
	byBroker := map[int32][]*api.TraceConsumer{}
	for _, e := range a.History.Events {
		if h := e.Consumer; h != nil && s.Node.Alive(h.Broker) {
			byBroker[h.Broker] = append(byBroker[h.Broker], h)
		}
	}
	var wg sync.WaitGroup
	for broker, holders := range byBroker {
		wg.Go(func() { s.askNames(ctx, broker, key, holders) })
	}
	wg.Wait()
	return a.History, nil
}

// namesTime is how long a trace waits for the consumer names from one broker.
const namesTime = 2 * time.Second

// askNames fills in the client details of one broker's consumers. If the broker does not answer, they stay empty.
func (s *Inspector) askNames(ctx context.Context, broker int32, key meta.PartitionKey, holders []*api.TraceConsumer) {
	ctx, cancel := context.WithTimeout(ctx, namesTime)
	defer cancel()
	var q stepRequest
	for _, h := range holders {
		q.Names = append(q.Names, *h)
	}
	request, _ := json.Marshal(q) // cannot fail for numbers and strings
	answer, err := s.Node.Call(ctx, broker, clusterwire.KindLookup, rpc.Request(key, request...))
	var a stepResponse
	if err != nil || json.Unmarshal(answer, &a) != nil || len(a.Names) != len(holders) {
		return
	}
	for i, h := range holders {
		h.ConsumerInfo = a.Names[i]
	}
}
