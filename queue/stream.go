package queue

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/router"
)

// follower reads a stream for one consumer. Nothing is removed, and nobody else is concerned: it keeps its offsets itself.
type follower struct {
	s       *Service
	o       Consume
	filter  []byte // its arguments, for the leader; empty: none
	ctx     context.Context
	cancel  context.CancelFunc
	reading int // how many partitions of the topic are read, or more. Only the reader of the first one uses it

	mu      sync.Mutex
	buffer  []Delivery
	bytes   int
	taken   int // deliveries that the client has not acknowledged
	stopped bool
	room    *sync.Cond // signalled when buffer shrinks, or the consumer ends
}

// follow adds a consumer to a stream. It returns when it is certain where the consumer begins.
func (s *Service) follow(ctx context.Context, o Consume, t *meta.Topic) (Consumer, error) {
	if o.NoAck {
		return nil, refusal.Errorf(refusal.Unsupported, "consuming from stream '%s' with no-ack", o.Queue)
	}
	if o.Prefetch <= 0 {
		return nil, refusal.Errorf(refusal.Invalid, "consumer prefetch count is not set for stream '%s'", o.Queue)
	}
	where, at, err := streamOffset(o.Arguments)
	if err != nil {
		return nil, err
	}
	only, err := streamPartition(o.Arguments, len(t.Partitions))
	if err != nil {
		return nil, err
	}
	filter, err := s.filterOf(o.Arguments)
	if err != nil {
		return nil, err
	}
	begin := make([]int64, len(t.Partitions))
	for i := range begin {
		begin[i] = at
		if where == fromNext && (only < 0 || only == i) { // what is published from now on must come
			if begin[i], err = s.streamEnd(ctx, meta.PartitionKey{Topic: t.ID, Partition: int32(i)}); err != nil {
				return nil, s.explain(err, o.Queue)
			}
		}
	}
	if where == fromNext {
		where = fromOffset
	}
	f := &follower{s: s, o: o, filter: filter, reading: len(t.Partitions)}
	if only >= 0 {
		f.reading = math.MaxInt
	}
	f.room = sync.NewCond(&f.mu)
	f.ctx, f.cancel = context.WithCancel(s.ctx)
	context.AfterFunc(f.ctx, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.stopped = true
		f.dropLocked(len(f.buffer))
		f.room.Broadcast()
	})
	for i := range t.Partitions {
		if only < 0 || only == i {
			s.wg.Go(func() { f.read(s, meta.PartitionKey{Topic: t.ID, Partition: int32(i)}, where, begin[i]) })
		}
	}
	return f, nil
}

// filterOf returns the arguments of a consumer that filter, as the leader reads them.
func (s *Service) filterOf(arguments fieldtable.Table) ([]byte, error) {
	if !router.Filters(arguments) {
		return nil, nil
	}
	if _, err := router.NewFilter(arguments); err != nil {
		return nil, refusal.Errorf(refusal.Invalid, "%v", err)
	}
	if err := s.checkFilterLevel(); err != nil {
		return nil, err
	}
	wanted := fieldtable.Table{}
	for _, name := range []string{router.SQLArgument, router.TagsArgument} {
		if v, ok := arguments[name]; ok {
			wanted[name] = v
		}
	}
	return fieldtable.Append(nil, wanted), nil
}

// checkFilterLevel refuses filters while some broker may not know them: it would let everything through.
func (s *Service) checkFilterLevel() error {
	return clientError(s.node.Image().NeedsLevel(meta.PrioritiesLevel, "Filters"))
}

// streamEnd asks the leader of a partition where the next message goes.
func (s *Service) streamEnd(ctx context.Context, key meta.PartitionKey) (int64, error) {
	answer, err := s.ask(ctx, key, clusterwire.KindStream, binary.AppendVarint(append(appendKey(nil, key), fromNext), 0))
	if err != nil {
		return 0, err
	}
	r := fields.Reader{Rest: answer}
	end := int64(r.Uvarint())
	if r.Bad {
		return 0, clusterwire.ErrMalformed
	}
	return end, nil
}

// streamOffset reads the consumer's argument x-stream-offset.
func streamOffset(arguments fieldtable.Table) (where byte, at int64, err error) {
	value := arguments["x-stream-offset"]
	switch v := value.(type) {
	case nil:
		return fromNext, 0, nil
	case time.Time:
		return fromTime, v.UnixMilli(), nil
	case string:
		switch v {
		case "first":
			return fromFirst, 0, nil
		case "last":
			return fromLast, 0, nil
		case "next":
			return fromNext, 0, nil
		}
		if age, err := meta.ParseAge(v); err == nil {
			return fromTime, time.Now().Add(-age).UnixMilli(), nil
		}
	default:
		if n, ok := fieldtable.Integer(v); ok && n >= 0 {
			return fromOffset, n, nil
		}
	}
	return 0, 0, refusal.Errorf(refusal.Invalid, "invalid arg 'x-stream-offset' with value '%v': first, last, next, an offset, a timestamp, or an age such as 1h", value)
}

func streamPartition(arguments fieldtable.Table, count int) (int, error) {
	value, given := arguments["x-partition"]
	if !given {
		return -1, nil
	}
	if n, ok := fieldtable.Integer(value); ok && n >= 0 && n < int64(count) {
		return int(n), nil
	}
	return 0, refusal.Errorf(refusal.Invalid, "invalid arg 'x-partition' with value '%v': the stream has %d partitions", value, count)
}

// read reads one partition until the consumer ends.
func (f *follower) read(s *Service, key meta.PartitionKey, where byte, at int64) {
	var pause backoff
	for f.ctx.Err() == nil {
		if key.Partition == 0 {
			f.readNew(s, key.Topic)
		}
		f.mu.Lock()
		for f.bytes >= s.window() && !f.stopped {
			f.room.Wait()
		}
		f.mu.Unlock()
		question := append(appendKey(nil, key), where)
		question = append(binary.AppendVarint(question, at), f.filter...)
		answer, err := s.askLeader(key, clusterwire.KindStream, question, watchTime+appendTimeout)
		if errors.Is(err, errDeleted) {
			f.cancel()
			if f.o.Cancelled != nil {
				f.o.Cancelled(err)
			}
			return
		}
		if err == nil {
			r := fields.Reader{Rest: answer}
			next := int64(r.Uvarint())
			if err = f.receive(&r, uint64(key.Partition)<<numberBits); err == nil {
				where, at, pause = fromOffset, next, backoff{}
				continue
			}
			s.log.Error("A stream cannot be read", "queue", f.o.Queue, "partition", key.Partition, "err", err)
		}
		_ = s.sleep(pause.next())
	}
}

// readNew reads the partitions that the topic got after the consumer had begun. All that is in them is new.
func (f *follower) readNew(s *Service, topic meta.TopicID) {
	t := s.node.Image().TopicsByID[topic]
	for ; t != nil && f.reading < len(t.Partitions); f.reading++ {
		key := meta.PartitionKey{Topic: topic, Partition: int32(f.reading)}
		s.wg.Go(func() { f.read(s, key, fromFirst, 0) })
	}
}

// receive keeps the messages of an answer, which they alias.
func (f *follower) receive(r *fields.Reader, partition uint64) error {
	var list []Delivery
	size := 0
	for len(r.Rest) > 0 {
		if r.Byte() != itemMessage {
			return clusterwire.ErrMalformed
		}
		_, d := readDelivery(r, func(b []byte) string { return string(b) })
		if r.Bad {
			return clusterwire.ErrMalformed
		}
		d.Number |= partition
		size += d.Message.Size()
		list = append(list, d)
	}
	if len(list) == 0 {
		return nil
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

// dropLocked removes the first messages that wait for the client.
func (f *follower) dropLocked(n int) {
	size := 0
	for i := range f.buffer[:n] {
		size += f.buffer[i].Message.Size()
	}
	f.bytes -= size
	f.s.buffered.Add(-int64(size))
	if f.buffer = f.buffer[n:]; len(f.buffer) == 0 {
		f.buffer = nil
	}
}

func (f *follower) Take(limit int) []Delivery {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := min(limit, len(f.buffer), f.o.Prefetch-f.taken)
	if n <= 0 || f.stopped {
		return nil
	}
	list := f.buffer[:n:n]
	f.dropLocked(n)
	f.taken += n
	f.room.Broadcast()
	return list
}

// Settle makes room in the prefetch. Whatever the outcome, the stream stays as it is.
func (f *follower) Settle(_ Outcome, numbers ...uint64) {
	f.mu.Lock()
	f.taken = max(f.taken-len(numbers), 0)
	more := len(f.buffer) > 0
	f.mu.Unlock()
	if more {
		f.o.Wake()
	}
}

func (f *follower) Cancel(context.Context) error {
	f.cancel()
	return nil
}

// Limit implements Consumer.
func (f *follower) Limit(prefetch int) {
	f.mu.Lock()
	if f.o.Prefetch = prefetch; prefetch <= 0 {
		f.o.Prefetch = unlimited
	}
	f.mu.Unlock()
	f.o.Wake()
}

// Flush implements Consumer: acks of a stream are not stored.
func (f *follower) Flush(context.Context) error { return nil }

// Reclaimed implements Consumer: a stream requeues nothing.
func (f *follower) Reclaimed(...uint64) bool { return false }

func (f *follower) Close() { f.cancel() }
