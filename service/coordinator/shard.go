package coordinator

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// Record is one record of an internal topic.
type Record struct{ Key, Value []byte } // Value nil: a tombstone

// Position locates a record in the log. ProducerID is -1 outside transactions. A transactional record takes effect when
// EndTxn commits it.
type Position struct {
	Offset        int64
	Timestamp     int64 // Unix ms, by the leader's clock
	ProducerID    int64
	ProducerEpoch int16
}

// State is the state that results from one partition's records. It must be deterministic (no clock, randomness or I/O),
// so that all replicas agree. Its methods are called with the shard's lock held. Replay must not keep the record's
// slices, and must skip a record that it cannot decode.
type State interface {
	Replay(r Record, at Position)
	// EndTxn commits or aborts the records that the producer's transaction has written to this partition.
	EndTxn(producerID int64, producerEpoch int16, commit bool)
	// Snapshot encodes the state; equal states give equal bytes. Restore replaces the state, with an empty one if b is
	// nil.
	Snapshot() []byte
	Restore(b []byte) error
}

// Shard is the state machine of one replica of a partition. mu guards state, and lockMu guards locks.
type Shard[S State] struct {
	runtime *Runtime[S]
	number  int32

	mu    sync.RWMutex
	state S

	// lead and last are used only by the method Leads, which runs on the partition's event loop.
	lead *Lead[S]
	last chan struct{} // closed when the previous Begin or End has returned

	lockMu sync.Mutex
	locks  map[string]*keyLock
}

var _ partition.StateMachine = (*Shard[State])(nil)

// Apply replays a committed batch. It ignores other entries, because internal topics use no commands.
func (s *Shard[S]) Apply(e segment.Entry, data []byte) any {
	if e.Type != segment.Batch {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := ReplayBatch(s.state, data); err != nil {
		// The batch was validated before it was appended. Every replica has the same bytes and skips it too.
		s.runtime.o.Logger.Error("A batch of an internal topic cannot be read", "topic", s.runtime.o.Topic, "partition", s.number, "offset", e.BaseOffset, "err", err)
	}
	return nil
}

// ReplayBatch applies the records or the transaction marker of a batch to a state.
func ReplayBatch(state State, b record.Batch) error {
	at := Position{ProducerID: -1, ProducerEpoch: -1}
	if b.Transactional() {
		at.ProducerID, at.ProducerEpoch = b.ProducerID(), b.ProducerEpoch()
	}
	return record.ForEach(b, record.Limits{}, func(r *record.Record) bool {
		if b.Control() {
			if len(r.Key) >= 4 {
				if kind := binary.BigEndian.Uint16(r.Key[2:]); kind <= 1 { // 0: abort, 1: commit
					state.EndTxn(b.ProducerID(), b.ProducerEpoch(), kind == 1)
				}
			}
			return true
		}
		at.Offset, at.Timestamp = r.Offset, r.Timestamp
		state.Replay(Record{r.Key, r.Value}, at)
		return true
	})
}

// Snapshot and Restore call the State's methods with the lock held.
func (s *Shard[S]) Snapshot() []byte {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.state.Snapshot()
}

func (s *Shard[S]) Restore(b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.Restore(b)
}

// View calls f with the state. f must not modify the state, keep it, or block.
func (s *Shard[S]) View(f func(S)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	f(s.state)
}

// Bytes returns the approximate memory of the state, or 0 if the state has no such method.
func (s *Shard[S]) Bytes() (n int64) {
	s.View(func(state S) {
		if sized, ok := any(state).(interface{ Bytes() int64 }); ok {
			n = sized.Bytes()
		}
	})
	return n
}

// Leads handles a change of leadership. The partition's loop calls it, in order.
func (s *Shard[S]) Leads(p *partition.Partition, leading bool, epoch int32) {
	r, before, done := s.runtime, s.last, make(chan struct{})
	s.last = done
	wait := func() {
		if before != nil {
			<-before
		}
	}
	if leading {
		l := &Lead[S]{Shard: s, Epoch: epoch, partition: p}
		l.ctx, l.cancel = context.WithCancel(context.Background())
		s.lead = l
		r.mu.Lock()
		r.loading[s.number] = true
		r.mu.Unlock()
		go func() {
			defer close(done)
			wait()
			if r.o.Begin != nil {
				r.o.Begin(l)
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			if l.ctx.Err() == nil {
				delete(r.loading, s.number)
				r.leads[s.number] = l
			}
		}()
		return
	}
	l := s.lead
	s.lead = nil
	if l == nil {
		close(done)
		return
	}
	r.mu.Lock()
	l.cancel()
	delete(r.loading, s.number)
	if r.leads[s.number] == l {
		delete(r.leads, s.number)
	}
	r.mu.Unlock()
	go func() {
		defer close(done)
		wait()
		if r.o.End != nil {
			r.o.End(l)
		}
	}()
}

// Lead is one term of this broker as the leader of a partition.
type Lead[S State] struct {
	*Shard[S]
	Epoch int32
	// Local is the leader's in-memory state, which Options.Begin sets.
	Local any

	partition *partition.Partition
	ctx       context.Context // ends when this broker stops leading the partition
	cancel    context.CancelFunc

	queue appendQueue
}

// Partition is the partition's number.
func (l *Lead[S]) Partition() int32 { return l.number }

// Log returns the partition that this broker leads.
func (l *Lead[S]) Log() *partition.Partition { return l.partition }

// CheckRoom returns an error if the memory of a broker with a replica has reached a pressure. Call it before a decision
// that adds to the state.
func (l *Lead[S]) CheckRoom(from memory.Pressure) error { return l.partition.CheckRoom(from) }

// Context returns a context that ends when this broker stops leading the partition.
func (l *Lead[S]) Context() context.Context { return l.ctx }

// Deposed reports whether another broker may have taken over because this broker's disk hangs. Requests must then stop
// waiting. Context does not end and decisions keep their locks, because this term continues if nobody has taken over.
func (l *Lead[S]) Deposed() bool { return l.partition.Deposed() }

// Verify returns nil once a majority has confirmed, at some time after the call, that this broker is still the leader.
// Call it before a response that cannot be taken back (safety rule 16).
func (l *Lead[S]) Verify(ctx context.Context) error {
	if err := l.partition.VerifyLeader(ctx); err != nil {
		return l.kafkaError(err)
	}
	if epoch, ok := l.partition.Leading(); !ok || epoch != l.Epoch {
		return ErrNotCoordinator
	}
	return nil
}

// Decide runs f with the lock of key held, and returns its result. Decisions on one key are serialized. Each decision
// sees the records of the previous decision applied, unless this broker is no longer the leader. If ctx ends first,
// Decide returns REQUEST_TIMED_OUT, and if l is deposed first, NOT_COORDINATOR. f is then skipped if it has not
// started, and otherwise runs to completion.
func Decide[S State, T any](ctx context.Context, l *Lead[S], key string, f func() (T, error)) (T, error) {
	type outcome struct {
		v   T
		err error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var zero T
	c := make(chan outcome, 1)
	go func() {
		unlock, err := l.lock(ctx, key)
		if err != nil {
			c <- outcome{zero, err}
			return
		}
		defer unlock()
		v, err := f()
		c <- outcome{v, err}
	}()
	o, err := Await(ctx, l, nil, c)
	return o.v, cmp.Or(err, o.err)
}

// Await receives a result from c. It returns REQUEST_TIMED_OUT if ctx ends first, and NOT_COORDINATOR if l is
// deposed or the channel ended, which may be nil, is closed.
func Await[T any](ctx context.Context, l interface{ Deposed() bool }, ended <-chan struct{}, c <-chan T) (T, error) {
	var zero T
	for {
		select {
		case v := <-c:
			return v, nil
		case <-ctx.Done():
			return zero, kerr.RequestTimedOut
		case <-ended:
			return zero, ErrNotCoordinator
		case <-time.After(partition.DeposedPoll):
			if l.Deposed() {
				return zero, ErrNotCoordinator
			}
		}
	}
}

// keyLock is the lock of one key. It is locked while the channel held contains a token. The field users counts the
// holder and the waiters.
type keyLock struct {
	held  chan struct{}
	users int
}

// lock acquires the lock of key. It gives up when ctx ends or this broker stops being the leader.
func (l *Lead[S]) lock(ctx context.Context, key string) (unlock func(), err error) {
	s := l.Shard
	s.lockMu.Lock()
	k := s.locks[key]
	if k == nil {
		k = &keyLock{held: make(chan struct{}, 1)}
		s.locks[key] = k
	}
	k.users++
	s.lockMu.Unlock()
	leave := func() {
		s.lockMu.Lock()
		if k.users--; k.users == 0 {
			delete(s.locks, key)
		}
		s.lockMu.Unlock()
	}
	select {
	case k.held <- struct{}{}:
		return func() { <-k.held; leave() }, nil
	case <-l.ctx.Done():
		err = ErrNotCoordinator
	case <-ctx.Done():
		err = kerr.RequestTimedOut
	}
	leave()
	return nil, err
}

// appendQueue collects writes while a batch is in flight. mu guards its fields.
type appendQueue struct {
	mu      sync.Mutex
	waiting []*write
	busy    bool
}

type write struct {
	records []Record
	done    func(error)
}

const (
	// maxGathered limits the bytes of a batch that combines decisions. A single decision may be larger.
	maxGathered = 1 << 20
	// maxDecision limits the bytes of one decision. A batch too large to replicate would never complete.
	maxDecision = 64 << 20
	// maxWaiting limits the queued decisions. Beyond it, clients are told to retry.
	maxWaiting = 20_000
	// noTimeout makes an append wait for as long as this broker leads the partition, because the append's outcome must
	// be known.
	noTimeout = 365 * 24 * time.Hour
)

// Append atomically logs the records of one decision, and returns once they are durable on a majority and applied
// locally. After an error, either nothing was logged, or this broker is no longer the leader and only the next leader
// knows the outcome. Concurrent appends share a batch. The caller may reuse the records afterwards.
func (l *Lead[S]) Append(records ...Record) error {
	done := make(chan error, 1)
	l.Start(func(err error) { done <- err }, records...)
	return <-done
}

// Start is the asynchronous form of Append. It calls done once with the result; done must not block. Records are logged
// in the order of the calls. As in Kafka, a decision that is too large fails with UNKNOWN_SERVER_ERROR.
func (l *Lead[S]) Start(done func(error), records ...Record) {
	if len(records) == 0 {
		done(nil)
		return
	}
	if sizeOf(records) > maxDecision {
		done(kerr.UnknownServerError)
		return
	}
	g := &l.queue
	g.mu.Lock()
	if len(g.waiting) >= maxWaiting {
		g.mu.Unlock()
		done(ErrLoading)
		return
	}
	g.waiting = append(g.waiting, &write{records: records, done: done})
	if !g.busy {
		g.busy = true
		go l.flush()
	}
	g.mu.Unlock()
}

func sizeOf(records []Record) (n int) {
	for _, r := range records {
		n += len(r.Key) + len(r.Value) + 16 // 16 for the record's framing
	}
	return n
}

// flush appends the queued writes in batches until the queue is empty.
func (l *Lead[S]) flush() {
	g := &l.queue
	for {
		g.mu.Lock()
		n, size := 0, 0
		for n < len(g.waiting) && (n == 0 || size < maxGathered) {
			size += sizeOf(g.waiting[n].records)
			n++
		}
		if n == 0 {
			g.busy, g.waiting = false, nil
			g.mu.Unlock()
			return
		}
		some := g.waiting[:n:n]
		g.waiting = g.waiting[n:]
		g.mu.Unlock()

		var b record.Builder
		now := l.runtime.o.Now().UnixMilli()
		for _, w := range some {
			for _, r := range w.records {
				b.Add(now, r.Key, r.Value)
			}
		}
		err := l.Await(l.partition.AppendIn(l.Epoch, b.Build(), noTimeout))
		for _, w := range some {
			w.done(err)
		}
	}
}

// Await waits for an append that was made in this leader epoch, and returns its outcome as a Kafka error.
func (l *Lead[S]) Await(p *partition.Pending) error {
	select {
	case <-p.Done():
		return l.kafkaError(p.Result().Err)
	case <-l.ctx.Done():
		return ErrNotCoordinator
	}
}

// kafkaError translates a partition error for the client.
func (l *Lead[S]) kafkaError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, partition.ErrNotLeader), errors.Is(err, partition.ErrLeaderNotReady), errors.Is(err, partition.ErrClosed),
		errors.Is(err, partition.ErrStorage), errors.Is(err, partition.ErrFencedEpoch), errors.Is(err, partition.ErrRestarting):
		return ErrNotCoordinator
	case errors.Is(err, partition.ErrNotEnoughReplicas), errors.Is(err, partition.ErrOverloaded), errors.Is(err, partition.ErrTimedOut),
		errors.Is(err, partition.ErrDiskFull), errors.Is(err, partition.ErrNoRoom),
		errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return ErrNotAvailable
	}
	return fmt.Errorf("coordinator: %w", err)
}

// ListCode is like Code, for requests that list all groups or transactions of a broker. It turns NOT_COORDINATOR into
// COORDINATOR_LOAD_IN_PROGRESS, which clients retry. Java's client treats other errors as final, and MirrorMaker then
// considers the missing groups deleted.
func ListCode(err error) int16 {
	if errors.Is(err, ErrNotCoordinator) {
		err = ErrLoading
	}
	return Code(err)
}

// Code returns the Kafka error code of err, or UNKNOWN_SERVER_ERROR if it is not a Kafka error.
func Code(err error) int16 {
	if err == nil {
		return 0
	}
	if e, ok := errors.AsType[*kerr.Error](err); ok {
		return e.Code
	}
	return kerr.UnknownServerError.Code
}
