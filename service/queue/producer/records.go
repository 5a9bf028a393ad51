package producer

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/buffers"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/refusal"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Records are messages that message.AppendRecord has encoded one after another, with offset deltas from 0 on.
type Records struct {
	Data    []byte
	Count   int
	Delayed bool // as Message.Delayed, for at least one of them
}

// EnqueueRecords puts records into one batch of a partition, so that a topic or stream stores all of them at
// consecutive offsets, or none. Only a queue that is at one of its limits may store a part. The records are copied, and
// are not routed or checked. c receives the tag once for each record.
func (s *Producers) EnqueueRecords(key meta.PartitionKey, r Records, c message.OffsetConfirmer, tag uint64) {
	for {
		p := s.producerOf(key)
		if p.queue.RefusesClients() {
			c.Confirmed(slices.Repeat([]uint64{tag}, r.Count), refusal.BrokerOnly(p.queue.Name))
			return
		}
		if p.addRecords(r, c, tag) {
			return
		}
	}
}

// addRecords is like add, for several records.
func (p *producer) addRecords(r Records, c message.OffsetConfirmer, tag uint64) bool {
	p.mu.Lock()
	if p.retired {
		p.mu.Unlock()
		return false
	}
	if p.next.count > 0 {
		p.next.unshare()
		p.batchLimit.refresh(p.s.Node.Image().TopicByID(p.key.Topic), p.s.Node.Config())
		if len(p.next.data)+r.maxSize() > min(rpc.BatchBytes, p.batchLimit.bytes) {
			p.full = append(p.full, p.next)
			p.next = p.emptyLocked()
		}
	}
	p.next.addRecords(r, c, tag)
	p.countLocked()
	p.paceLocked()
	start := !p.running
	p.running = true
	p.mu.Unlock()
	if start {
		p.s.Go(p.run)
	}
	return true
}

// maxSize returns the size of the records in the worst case, in which each new offset delta needs three more bytes and
// makes the record's length one byte longer.
func (r Records) maxSize() int { return len(r.Data) + 4*r.Count }

// reserve makes the capacity of data at least size. A producer drops its buffers whenever it is idle, which happens
// after each batch if clients wait for their confirms, so the memory comes from a pool.
func (o *batch) reserve(size int) {
	if size > cap(o.data) {
		larger := buffers.Get(size)
		o.data = append((*larger)[:0], o.data...)
		buffers.Put(o.pooled)
		o.pooled = larger
	}
}

func (o *batch) addRecords(r Records, c message.OffsetConfirmer, tag uint64) {
	o.reserve(max(len(o.data), record.HeaderSize) + r.maxSize())
	if len(o.data) == 0 {
		o.data = append(o.data, make([]byte, record.HeaderSize)...)
	}
	if o.count == 0 {
		o.data = append(o.data, r.Data...)
	} else {
		for i := range int32(r.Count) {
			var size int
			o.data, size = appendRenumbered(o.data, r.Data, o.count+i)
			r.Data = r.Data[size:]
		}
	}
	o.count += int32(r.Count)
	o.tags = slices.Grow(o.tags, r.Count)
	for range r.Count {
		o.tags = append(o.tags, tag)
	}
	o.runs = append(o.runs, confirmRun{c, r.Count})
	o.flags |= rpc.FlagWantsOffset
	if r.Delayed {
		o.flags |= rpc.FlagDelayed
	}
}
