package moves

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// This file has a broker's answers to the SleepMover of any broker. Each call covers many replicas, which share their
// syncs. The result has one text for each: the reason for a refusal, or "". An older broker does not know the calls.

var (
	methodPrepare = sleepMethod("prepare") // create a new replica, or check that a voter could vote
	methodVote    = sleepMethod("vote")
	methodStore   = sleepMethod("store")  // append one configuration
	methodFinish  = sleepMethod("finish") // sleep at the end of the change
)

type sleepCall = calls.Method[sleepRequest, []string]

func sleepMethod(name string) sleepCall {
	return sleepCall{Kind: wire.KindMoveAsleep, Name: name, Envelope: calls.Standard}
}

type sleepRequest struct {
	Version uint64       `json:"version,omitempty"` // of the metadata that the receiver needs
	Orders  []sleepOrder `json:"orders"`
}

// sleepOrder is the part of a request that concerns one replica.
type sleepOrder struct {
	Replica uint64 `json:"replica"`

	// For methodPrepare and methodVote.
	Change    *partition.VoterChange `json:"change,omitempty"`
	Epoch     int32                  `json:"epoch,omitempty"` // of the partition in the metadata
	Log       *partition.LogCopy     `json:"log,omitempty"`   // for a new replica
	Throttled bool                   `json:"throttled,omitempty"`

	// For methodStore and methodFinish.
	Term uint64 `json:"term,omitempty"`
	Step int    `json:"step,omitempty"`
}

// holdTime is how long a replica waits for a change and its report. It then wakes, unless the change is complete.
const holdTime = 12 * time.Second

var (
	errNoReplica = errors.New("the replica is not open")
	errThrottled = errors.New("the throttle does not admit the log at once")
)

// Serve makes the broker answer the SleepMovers of all brokers.
func (m *SleepMover) Serve(r calls.Receiver) {
	handler := func(method sleepCall, f func(*partition.Sleep, sleepOrder) error) calls.Handler {
		return method.Handler(func(_ context.Context, req sleepRequest) ([]string, error) {
			return m.answer(req, func(r *replica.Local, o sleepOrder) error {
				p := r.Partition()
				if p == nil {
					return errNoReplica
				}
				defer m.Sleeper.Changed(r) // the sleeper announces a new point, and could not change the role meanwhile
				return f(p.Sleep(), o)
			}), nil
		})
	}
	calls.Serve(r,
		methodPrepare.Handler(m.answerPrepare),
		handler(methodVote, vote),
		handler(methodStore, func(s *partition.Sleep, o sleepOrder) error { return s.StoreStep(o.Term, o.Step) }),
		handler(methodFinish, func(s *partition.Sleep, o sleepOrder) error { return s.FinishChange(o.Term) }))
}

func vote(s *partition.Sleep, o sleepOrder) error {
	if err := o.Change.Check(); err != nil {
		return err
	}
	return s.Vote(o.Change)
}

// answer carries out all orders of a request concurrently.
func (m *SleepMover) answer(req sleepRequest, f func(*replica.Local, sleepOrder) error) []string {
	refusals := make([]string, len(req.Orders))
	var running errgroup.Group
	running.SetLimit(maxSleepBatch)
	for i, o := range req.Orders {
		running.Go(func() error {
			err := errNoReplica
			if r, ok := m.Replicas.Get(o.Replica); ok {
				err = f(r, o)
			}
			if err != nil {
				refusals[i] = err.Error()
			}
			return nil
		})
	}
	_ = running.Wait() // each order has its own result
	return refusals
}

func (m *SleepMover) answerPrepare(ctx context.Context, req sleepRequest) ([]string, error) {
	// A broker with a new disk is asked as soon as it has registered, before it has listed its replicas.
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if err := m.Metadata.AwaitVersion(ctx, req.Version); err != nil {
		return nil, err
	}
	for !m.Replicas.Current.Load() {
		if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
			return nil, err
		}
	}

	// The sleeper examines the replicas again when their holds have ended.
	until := time.Now().Add(holdTime)
	ids := make([]uint64, len(req.Orders))
	for i, o := range req.Orders {
		ids[i] = o.Replica
	}
	time.AfterFunc(holdTime+time.Millisecond, func() { m.release(ids, until) })

	return m.answer(req, func(r *replica.Local, o sleepOrder) error {
		r.Hold.Store(&replica.Hold{Epoch: o.Epoch, Until: until})
		return m.prepare(ctx, r, o)
	}), nil
}

// release ends the holds that last until a given time.
func (m *SleepMover) release(ids []uint64, until time.Time) {
	for _, id := range ids {
		r, ok := m.Replicas.Get(id)
		if !ok {
			continue
		}
		if h := r.Hold.Load(); h != nil && h.Until.Equal(until) && r.Hold.CompareAndSwap(h, nil) {
			m.Sleeper.Changed(r)
		}
	}
}

// prepare returns nil if a replica is ready to vote. It changes nothing on a voter, so a refusal costs no election.
func (m *SleepMover) prepare(ctx context.Context, r *replica.Local, o sleepOrder) error {
	if err := o.Change.Check(); err != nil {
		return err
	}
	if o.Log != nil {
		if o.Throttled && !m.Throttler.follower.admit(ctx, o.Log.Size()) {
			return errThrottled
		}
		m.Replicas.LoadJoining(r, m.Sleeper.CopyOpener(o.Change.From, o.Log))
	}
	p := m.Replicas.Load(r)
	if p == nil {
		return errNoReplica
	}
	return p.Sleep().CanVote(o.Change)
}
