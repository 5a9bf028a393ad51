package consumer

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// streamConsumer reads a stream for one consumer. Its offsets exist only in this gateway's memory, and reading removes
// nothing. It has a goroutine only while it waits for memory or begins a drain.
type streamConsumer struct {
	s      *Consumers
	o      Consume // the lock guards Prefetch
	topic  meta.TopicID
	filter string        // see options.Consumer
	all    bool          // it reads all partitions, including those that are added later
	holdup holdup.Holdup // names it on the board, without a reason
	owner  *memory.Owner // holds the buffer and the reservations of the cursors
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex      // guards the fields below, and the cursors
	cursors []*streamCursor // of consecutive partitions
	idle    []*streamCursor // the cursors without a read, the one that has waited longest first
	buffer  streamBuffer
	moved   time.Time // when the client last took a message, or the buffer ceased to be empty
	taken   int       // deliveries that the client has not acknowledged
	answer  int       // the size of the last answer
	drops   int       // how often the buffer was dropped since the client last took a message
	paused  bool      // messages were dropped, and nothing is read until the client asks for them
	starved bool      // awaitMemory is running
	drain   streamDrain
}

// consumeStream adds a consumer to a stream. If the consumer starts at the end, that offset is fixed before
// consumeStream returns.
func (s *Consumers) consumeStream(ctx context.Context, o Consume, t *meta.Topic) (Consumer, error) {
	if o.NoAck && !o.link {
		return nil, refusal.Errorf(refusal.Unsupported, "consuming from stream '%s' with no-ack", o.Queue)
	}
	if o.Prefetch == 0 && !o.link {
		return nil, refusal.Errorf(refusal.Invalid, "consumer prefetch count is not set for stream '%s'", o.Queue)
	}
	parsed, err := options.ForStreamConsumer(t, o.Arguments)
	if err != nil {
		return nil, err
	}

	client, _ := ctx.Value(clientKey{}).(api.ConsumerInfo)
	f := &streamConsumer{
		s: s, o: o, topic: t.ID, filter: string(parsed.Filter), all: parsed.Partition < 0, owner: s.buffered.NewOwner(),
		holdup: t.Holdup(""),
	}
	f.holdup.Client = client.Connection
	for i := range t.Partitions {
		if f.all || i == parsed.Partition {
			f.addCursorLocked(i, parsed.From, parsed.At)
		}
	}

	// From here on, cancelling the context frees all that the consumer holds.
	if !s.streams.charge(f.stateBytes(len(f.cursors))) {
		s.Memory.Holdups.Note(f.heldBack(holdup.Refused))
		return nil, refusal.Errorf(refusal.Full,
			"the broker has no memory for more stream consumers, so it refuses one for '%s': close consumers, "+
				"use another broker, or give this one more memory", o.Queue)
	}
	f.ctx, f.cancel = context.WithCancel(s.Ctx)

	// Look up the end offsets now, so that the consumer misses no message that is published after this call.
	if parsed.From == rpc.FromNext {
		err = f.moveToEnds(ctx)
	}
	if err == nil {
		s.streams.add(f)
		f.follow(s.Node.Image().TopicByID(t.ID))
	}
	context.AfterFunc(f.ctx, f.free)
	if err != nil {
		f.cancel()
		return nil, rpc.Explain(err, o.Queue)
	}
	return f, nil
}

// moveToEnds moves the cursors of a consumer that has not begun to read.
func (f *streamConsumer) moveToEnds(ctx context.Context) error {
	ends, err := f.s.streams.reads.ends(ctx, f.topic, f.cursors[0].partition, len(f.cursors))
	for i, end := range ends {
		f.cursors[i].moveTo(end)
	}
	return err
}

func (f *streamConsumer) addCursorLocked(partition int, where byte, at int64) {
	c := &streamCursor{f: f, partition: int32(partition), where: where, at: at}
	f.cursors = append(f.cursors, c)
	f.idle = append(f.idle, c)
}

// follow adds cursors for the new partitions of the stream, which read from the first offset, and lets the consumer
// read. A nil topic adds none.
func (f *streamConsumer) follow(t *meta.Topic) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if before := len(f.cursors); t != nil && f.all && before < len(t.Partitions) && f.ctx.Err() == nil {
		for i := before; i < len(t.Partitions); i++ {
			f.addCursorLocked(i, rpc.FromFirst, 0)
		}
		f.s.streams.bytes.Add(f.stateBytes(len(f.cursors)) - f.stateBytes(before))
	}
	f.readLocked()
}

// deleted ends the consumer of a stream that no longer exists. It may be called more than once.
func (f *streamConsumer) deleted() {
	f.mu.Lock()
	first := f.ctx.Err() == nil
	f.cancel()
	f.mu.Unlock()

	if first && f.o.Cancelled != nil {
		f.o.Cancelled(rpc.ErrDeleted)
	}
}

// free runs once, after the consumer's context has ended.
func (f *streamConsumer) free() {
	f.s.streams.remove(f)

	f.mu.Lock()
	defer f.mu.Unlock()
	f.dropLocked()
	for _, c := range f.cursors {
		c.stopLocked()
	}
	f.s.streams.bytes.Add(-f.stateBytes(len(f.cursors)))
}

func (f *streamConsumer) heldBack(reason holdup.Reason) holdup.Holdup {
	h := f.holdup
	h.Reason = reason
	return h
}

// Take implements Consumer. A call that could return a message also ends a pause.
func (f *streamConsumer) Take(limit int) []rpc.Delivery {
	f.mu.Lock()
	defer f.mu.Unlock()
	limit = min(limit, f.o.Prefetch-f.taken)
	if limit <= 0 || f.ctx.Err() != nil {
		return nil
	}

	list := f.buffer.take(limit)
	if len(list) > 0 {
		f.taken += len(list)
		f.moved = time.Now()
		f.drops = 0
		f.owner.Release(bufferedBytes(list))
	}

	f.paused = false
	f.readLocked()
	return list
}

// Settle only frees room in the prefetch. No outcome changes the stream.
func (f *streamConsumer) Settle(_ Outcome, numbers ...uint64) {
	f.mu.Lock()
	f.taken = max(f.taken-len(numbers), 0)
	more := f.buffer.len() > 0 || f.paused
	f.readLocked()
	f.mu.Unlock()

	if more {
		f.o.Wake()
	}
}

// Limit implements Consumer.
func (f *streamConsumer) Limit(prefetch int) {
	f.mu.Lock()
	f.o.Prefetch = cmp.Or(prefetch, unlimited)
	f.readLocked()
	f.mu.Unlock()

	f.o.Wake()
}

// Cancel implements Consumer.
func (f *streamConsumer) Cancel(context.Context) error {
	f.cancel()
	return nil
}

// Flush implements Consumer: acks of a stream are not stored.
func (f *streamConsumer) Flush(context.Context) error { return nil }

// Reclaimed implements Consumer: a stream requeues nothing.
func (f *streamConsumer) Reclaimed(...uint64) bool { return false }

// Close implements Consumer.
func (f *streamConsumer) Close() { f.cancel() }
