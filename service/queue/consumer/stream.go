package consumer

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// streamConsumer reads a stream for one consumer. Its offsets exist only in this gateway's memory, and reading removes
// nothing.
type streamConsumer struct {
	s      *Consumers
	o      Consume
	filter []byte // see options.Consumer
	ctx    context.Context
	cancel context.CancelFunc
	// reading is the number of partitions being read, or MaxInt if the consumer reads only one chosen partition. Only
	// the goroutine that reads partition 0 uses this field.
	reading int

	mu      sync.Mutex
	buffer  []rpc.Delivery
	bytes   int
	taken   int // deliveries that the client has not acknowledged
	stopped bool
	drained *sync.Cond // signalled when buffer shrinks, the prefetch has room, or the consumer ends

	positions map[meta.PartitionKey]int64 // the next offset of each partition, or 0 until it is known
	drain     streamDrain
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
	parsed, err := options.ForStreamConsumer(s.Node.Image(), t, o.Arguments)
	if err != nil {
		return nil, err
	}
	where, only := parsed.From, parsed.Partition
	begin := make([]int64, len(t.Partitions))
	for i := range begin {
		begin[i] = parsed.At
		// Look up the end offset now, so that the consumer misses no message that is published after consumeStream
		// returns.
		if where == rpc.FromNext && (only < 0 || only == i) {
			if begin[i], err = s.streamEnd(ctx, meta.PartitionKey{Topic: t.ID, Partition: int32(i)}); err != nil {
				return nil, rpc.Explain(err, o.Queue)
			}
		}
	}
	if where == rpc.FromNext {
		where = rpc.FromOffset
	}
	f := &streamConsumer{s: s, o: o, filter: parsed.Filter, reading: len(t.Partitions)}
	if only >= 0 {
		f.reading = math.MaxInt
	}
	f.positions = map[meta.PartitionKey]int64{}
	f.drained = sync.NewCond(&f.mu)
	f.ctx, f.cancel = context.WithCancel(s.Ctx)
	context.AfterFunc(f.ctx, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.stopped = true
		f.dropLocked(len(f.buffer))
		f.drained.Broadcast()
	})
	for i := range t.Partitions {
		if only < 0 || only == i {
			f.start(meta.PartitionKey{Topic: t.ID, Partition: int32(i)}, where, begin[i])
		}
	}
	return f, nil
}

// streamEnd asks the leader of a partition for its last stable offset.
func (s *Consumers) streamEnd(ctx context.Context, key meta.PartitionKey) (int64, error) {
	answer, err := s.rpc.Ask(ctx, clusterwire.KindStream, binary.AppendVarint(rpc.Request(key, rpc.FromNext), 0),
		rpc.Retry)
	if err != nil {
		return 0, err
	}
	r := binfields.Reader{Rest: answer}
	end := int64(r.Uvarint())
	if r.Bad {
		return 0, clusterwire.ErrMalformed
	}
	return end, nil
}

// start begins to read a partition.
func (f *streamConsumer) start(key meta.PartitionKey, where byte, at int64) {
	if where == rpc.FromOffset {
		f.advance(key, at)
	} else {
		f.advance(key, 0)
	}
	f.s.Go(func() { f.read(f.s, key, where, at) })
}

// read reads one partition until the consumer ends.
func (f *streamConsumer) read(s *Consumers, key meta.PartitionKey, where byte, at int64) {
	pause := host.Backoff()
	var dropped int64 // the size of the last answer, if there was no room for it
	for f.ctx.Err() == nil {
		if key.Partition == 0 {
			f.readNewPartitions(s, key.Topic)
		}
		if f.awaitRoom(dropped) != nil {
			return
		}
		request := rpc.Request(key, where)
		request = append(binary.AppendVarint(request, at), f.filter...)
		answer, err := s.rpc.Ask(f.ctx, clusterwire.KindStream, request, rpc.LongPoll)
		// Waiting requests reserve nothing, so one large message can arrive for all consumers at once.
		if dropped == 0 && len(answer) > memory.Small && !f.mayBuffer() {
			dropped = int64(len(answer))
			continue
		}
		s.buffered.Release(dropped)
		dropped = 0
		if errors.Is(err, rpc.ErrDeleted) {
			f.cancel()
			if f.o.Cancelled != nil {
				f.o.Cancelled(err)
			}
			return
		}
		if err == nil {
			r := binfields.Reader{Rest: answer}
			next := int64(r.Uvarint())
			if err = f.receive(&r, uint64(key.Partition)<<numberBits); err == nil {
				where, at = rpc.FromOffset, next
				f.advance(key, next)
				pause.Reset()
				continue
			}
			s.Log.Error("A stream cannot be read", "queue", f.o.Queue, "partition", key.Partition, "err", err)
		}
		_ = s.Sleep(pause.Next())
	}
}

// awaitRoom waits until the consumer may buffer another answer, and reserves the given bytes for it.
func (f *streamConsumer) awaitRoom(reserve int64) error {
	f.mu.Lock()
	for !f.stopped && (f.bytes >= max(f.s.window(), 1) || f.mustAckLocked()) {
		f.drained.Wait()
	}
	f.mu.Unlock()
	return f.s.buffered.Acquire(f.ctx, reserve)
}

// mustAckLocked reports whether memory is too short to buffer messages beyond the client's prefetch. Nothing but an
// acknowledgement would free them.
func (f *streamConsumer) mustAckLocked() bool {
	return f.taken+len(f.buffer) >= f.o.Prefetch && f.s.spare() <= 0
}

// mayBuffer reports whether there is room for an answer without a reservation.
func (f *streamConsumer) mayBuffer() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.s.buffered.Full() && !f.mustAckLocked()
}

// readNewPartitions starts readers for the partitions that were added after the consumer began. They read from the
// first offset.
func (f *streamConsumer) readNewPartitions(s *Consumers, topic meta.TopicID) {
	t := s.Node.Image().TopicByID(topic)
	for ; t != nil && f.reading < len(t.Partitions); f.reading++ {
		key := meta.PartitionKey{Topic: topic, Partition: int32(f.reading)}
		f.start(key, rpc.FromFirst, 0)
	}
}

// receive buffers the messages of a response. The messages share memory with the response.
func (f *streamConsumer) receive(r *binfields.Reader, partition uint64) error {
	list, err := rpc.ReadDeliveries(r)
	if f.o.Filter != nil {
		list = slices.DeleteFunc(list, func(d rpc.Delivery) bool { return f.ctx.Err() != nil || !f.o.Filter(&d.Message) })
		for i := range list { // a few messages must not keep a whole response in memory
			list[i].Message = list[i].Message.Clone()
		}
	}
	if len(list) == 0 {
		return err
	}
	size := 0
	for i := range list {
		list[i].Number |= partition
		size += list[i].Message.Size()
	}
	f.mu.Lock()
	if !f.stopped {
		f.buffer = append(f.buffer, list...)
		f.bytes += size
		f.s.buffered.Add(int64(size))
	}
	f.mu.Unlock()
	f.o.Wake()
	return nil
}

// dropLocked removes the first n buffered deliveries.
func (f *streamConsumer) dropLocked(n int) {
	size := 0
	for i := range f.buffer[:n] {
		size += f.buffer[i].Message.Size()
	}
	f.bytes -= size
	f.s.buffered.Release(int64(size))
	if f.buffer = f.buffer[n:]; len(f.buffer) == 0 {
		f.buffer = nil
	}
}

func (f *streamConsumer) Take(limit int) []rpc.Delivery {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := min(limit, len(f.buffer), f.o.Prefetch-f.taken)
	if n <= 0 || f.stopped {
		return nil
	}
	list := f.buffer[:n:n]
	f.dropLocked(n)
	f.taken += n
	f.drained.Broadcast()
	return list
}

// Settle only frees room in the prefetch. No outcome changes the stream.
func (f *streamConsumer) Settle(_ Outcome, numbers ...uint64) {
	f.mu.Lock()
	f.taken = max(f.taken-len(numbers), 0)
	more := len(f.buffer) > 0
	f.drained.Broadcast()
	f.mu.Unlock()
	if more {
		f.o.Wake()
	}
}

func (f *streamConsumer) Cancel(context.Context) error {
	f.cancel()
	return nil
}

// Limit implements Consumer.
func (f *streamConsumer) Limit(prefetch int) {
	f.mu.Lock()
	f.o.Prefetch = cmp.Or(prefetch, unlimited)
	f.drained.Broadcast()
	f.mu.Unlock()
	f.o.Wake()
}

// Flush implements Consumer: acks of a stream are not stored.
func (f *streamConsumer) Flush(context.Context) error { return nil }

// Reclaimed implements Consumer: a stream requeues nothing.
func (f *streamConsumer) Reclaimed(...uint64) bool { return false }

func (f *streamConsumer) Close() { f.cancel() }
