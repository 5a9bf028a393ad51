package producer

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A message for many queues is encoded once, and the batches of those queues refer to that record. Such shared batches
// travel together, in one request for each leader. This is only the first attempt: a batch that the leader has not
// stored or refused is sent again on its own, like any other batch. A shared batch is never sent ahead, so the
// messages keep their order (rule Q7).

const (
	// FanoutTargets is the number of targets from which a message is shared.
	FanoutTargets = 4
	// laneCalls bounds the requests that are in flight in one lane. Batches that arrive meanwhile share the next one.
	laneCalls = 4
)

// fanout hands one message to the producers of many partitions.
type fanout struct {
	s       *Producers
	started []flight // the batches of the producers that were idle

	// The last record, and what it was encoded from. Targets rarely differ in their key or version of the message.
	record  *rpc.SharedRecord
	message *message.Message
	key     []byte // a copy, so that the key of a message for a single queue can stay on the stack
	keyed   bool
}

// enqueue is like Producers.enqueue. The caller finally passes f.started to Producers.dispatch.
func (f *fanout) enqueue(
	key meta.PartitionKey, recordKey []byte, among int32, m *message.Message, c message.Confirmer, tag uint64,
) {
	if m != f.message || !bytes.Equal(recordKey, f.key) || (recordKey != nil) != f.keyed {
		r, _ := rpc.CutRecord(message.AppendRecord(make([]byte, 0, m.Size()+64), 0, 0, recordKey, m))
		f.record, f.message, f.key = &r, m, append([]byte(nil), recordKey...)
		f.keyed = recordKey != nil
	}
	for {
		p := f.s.producerOf(key)
		if p.queue.RefusesClients() || p.added { // A shared batch could not wait for older partitions.
			f.s.enqueue(key, recordKey, among, m, c, tag)
			return
		}
		added, start := p.addShared(f.record, among, appendFlags(m), c, tag)
		if start {
			f.started = p.appendNext(f.started)
		}
		if added {
			return
		}
	}
}

// addShared is like add for a shared record. If start is true, the producer was idle, and the caller must send its next
// batch.
func (p *producer) addShared(
	r *rpc.SharedRecord, among int32, flags byte, c message.Confirmer, tag uint64,
) (added, start bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.retired {
		return false, false
	}
	if p.next.count == 1 {
		p.batchLimit.refresh(p.s.Node.Image().TopicByID(p.key.Topic), p.s.Node.Config())
	}
	if p.next.count > 0 && p.next.size()+r.MaxSize() > min(rpc.BatchBytes, p.batchLimit.bytes) {
		p.full = append(p.full, p.next)
		p.next = p.emptyLocked()
	}
	if o := &p.next; len(o.data) > 0 {
		o.data = r.Append(o.data, o.count)
	} else {
		o.shared = append(o.shared, r)
		o.sharedBytes += r.MaxSize()
	}
	p.next.note(flags, c, tag)
	p.placeLocked(among)
	p.countLocked()
	start, p.running = !p.running, true
	return true, start
}

// size bounds the size of the encoded batch.
func (o *batch) size() int {
	if o.file != nil {
		return o.file.Size()
	}
	return max(len(o.data), record.HeaderSize+o.sharedBytes)
}

// unshare copies the shared records into the batch, if it has any.
func (o *batch) unshare() {
	if len(o.shared) == 0 {
		return
	}
	o.data = o.appendTo(slices.Grow(o.data[:0], o.size()))
	o.shared, o.sharedBytes = nil, 0
}

// appendTo appends room for the batch's header, and its records.
func (o *batch) appendTo(dst []byte) []byte {
	if len(o.shared) == 0 {
		return append(dst, o.data...)
	}
	dst = append(dst, make([]byte, record.HeaderSize)...)
	for i, r := range o.shared {
		dst = r.Append(dst, int32(i))
	}
	return dst
}

// flight is the batch that a producer has in flight.
type flight struct {
	p   *producer
	out batch
}

// appendNext appends the producer's next batch to a list, or makes the producer idle if it has none.
func (p *producer) appendNext(list []flight) []flight {
	if out, ok := p.take(); ok {
		return append(list, flight{p, out})
	}
	return list
}

// sendAlone sends the batch in requests of its own, and then the producer's later batches.
func (f flight) sendAlone() {
	f.p.sendInParts(&f.out)
	f.p.release(&f.out)
	f.p.run()
}

// laneKey identifies the batches that may share a request. Temporary queues are kept apart, because they need not wait
// for the commits of other queues.
type laneKey struct {
	leader    int32
	temporary bool
}

// lanes holds the shared batches that wait for a request.
type lanes struct {
	mu      sync.Mutex // guards the maps
	waiting map[laneKey][]flight
	calls   map[laneKey]int // requests in flight
}

// dispatch sends batches, and after each of them the later batches of its producer. It does not wait.
func (s *Producers) dispatch(list []flight) {
	byLane := map[laneKey][]flight{}
	for _, f := range list {
		l, led := s.Node.Leader(f.p.key.Topic, f.p.key.Partition)
		if !led || len(f.out.shared) == 0 || f.out.size() > s.manyBytes() || !f.p.ensureID() {
			s.Go(f.sendAlone)
			continue
		}
		key := laneKey{l.Node, f.p.temporary}
		byLane[key] = append(byLane[key], f)
	}
	for key, flights := range byLane {
		s.advance(key, flights, 0)
	}
}

// manyBytes bounds the batches of one request, so that a leader with as much memory has room for a whole lane.
func (s *Producers) manyBytes() int {
	return int(min(rpc.ManyBytes, s.Memory.Forwarded.Limit()/laneCalls))
}

// advance adds batches to a lane, subtracts the requests that have ended, and starts as many requests as it may.
func (s *Producers) advance(key laneKey, added []flight, ended int) {
	l := &s.lanes
	l.mu.Lock()
	defer l.mu.Unlock()
	waiting, calls := append(l.waiting[key], added...), l.calls[key]-ended
	limit := s.manyBytes()
	for ; len(waiting) > 0 && calls < laneCalls; calls++ {
		n, size := 1, waiting[0].out.size()
		for ; n < min(len(waiting), rpc.ManyBatches) && size+waiting[n].out.size() <= limit; n++ {
			size += waiting[n].out.size()
		}
		some := waiting[:n:n]
		waiting = waiting[n:]
		s.Go(func() {
			s.dispatch(s.sendTogether(key.leader, some))
			s.advance(key, nil, 1)
		})
	}
	l.waiting[key], l.calls[key] = waiting, calls
	if len(waiting) == 0 {
		delete(l.waiting, key)
	}
}

// sendTogether sends batches in one request. It returns the next batches of the producers whose batch is finished.
func (s *Producers) sendTogether(leader int32, flights []flight) (next []flight) {
	batches := make([]rpc.SharedBatch, len(flights))
	for i := range flights {
		p, out := flights[i].p, &flights[i].out
		batches[i] = rpc.SharedBatch{
			Key: p.key, Flags: out.flags | rpc.FlagSplittable, ProducerID: p.producerID, Sequence: p.sequence,
			Records: out.shared,
		}
	}
	ctx, cancel := context.WithTimeout(s.Ctx, rpc.AttemptTimeout)
	defer cancel()
	var answers [][]byte
	request := rpc.ManyRequest(time.Now().UnixMilli(), batches)
	answer, err := s.Node.Call(ctx, leader, clusterwire.KindAppendMany, request)
	if err == nil {
		answers, err = rpc.ReadManyAnswer(answer, len(flights))
	}
	for i := range flights {
		f, outcome := &flights[i], rpc.AppendRetry
		if err == nil {
			outcome = rpc.AppendOutcome(answers[i][0])
		}
		switch outcome {
		case rpc.AppendStored:
			f.p.stored(&f.out, answers[i][1:])
			f.p.finish(&f.out, nil)
		case rpc.AppendRefused:
			f.p.finish(&f.out, rpc.RefusalOf(answers[i]))
		case rpc.AppendRetry:
			f.out.flags |= rpc.FlagResent
			fallthrough
		default:
			s.Go(f.sendAlone)
			continue
		}
		f.p.release(&f.out)
		next = f.p.appendNext(next)
	}
	return next
}
