package producer

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/host"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// A leader stores or refuses a batch as a whole. A classic queue with reject-publish must not exceed its limit, so if
// only some messages of a batch fit, the leader asks the producer to split the batch. The leader of a queue that has
// reached x-max-delayed does the same, because it still accepts dead-lettered messages but refuses the others.

// splitError means that nothing was stored, and that the batch must be split. The field `count` is the number of
// messages in the first part.
type splitError struct{ count int32 }

func (splitError) Error() string { return "queue: the batch has to be split" }

func readSplit(answer []byte) error {
	count, _ := binary.Uvarint(answer)
	return splitError{max(int32(count), 1)}
}

// sendInParts sends a batch, split into parts if the leader asks for that, and reports the outcomes to the publishers.
func (p *producer) sendInParts(out *batch) {
	err := p.sendInTurn(out)
	split, ok := errors.AsType[splitError](err)
	if !ok {
		p.finish(out, err)
		return
	}
	if err := out.load(&p.s.Memory.Publishes); err != nil {
		out.confirm(err)
		return
	}
	for rest, size := *out, split.count; rest.count > 0; {
		part, behind := rest.cut(min(size, rest.count))
		err := p.send(&part)
		if split, ok := errors.AsType[splitError](err); ok {
			size = split.count
			continue
		}
		p.finish(&part, err)
		// Keep the next part close to the size that was just accepted. Otherwise, while consumers slowly make room, the
		// whole remainder would be sent again for each small part.
		rest, size = behind, 2*part.count
		if err != nil {
			size = rest.count
		}
	}
}

// finish reports the outcome of a batch to its publishers, or routes the batch again if its queue was deleted.
func (p *producer) finish(out *batch, err error) {
	uncertain := errors.Is(err, rpc.ErrUnknownOutcome)
	if errors.Is(err, rpc.ErrDeleted) || (uncertain && p.s.Node.Image().TopicByID(p.key.Topic) == nil) {
		p.reroute(out)
		return
	}
	if err == nil && out.flags&rpc.FlagWantsOffset != 0 {
		out.reportOffsets(p.key.Partition)
	}
	if err != nil && !uncertain {
		p.countRefused(out, err)
	}
	out.confirm(err)
}

// countRefused counts the messages of a refused batch whose publishers do not learn of the refusal.
func (p *producer) countRefused(out *batch, err error) {
	var silent int64
	tags := out.tags
	for _, r := range out.runs {
		for _, tag := range tags[:r.count] {
			if message.IsSilent(r.c, tag) {
				silent++
			}
		}
		tags = tags[r.count:]
	}

	img := p.s.Node.Image()
	t := img.TopicByID(p.key.Topic)
	if silent == 0 || t == nil {
		return
	}
	if t.HasLedger() && errors.Is(err, rpc.ErrQueueFull) && !errors.Is(err, rpc.ErrLedgersFull) {
		if o := options.WithoutHold(img, t); o.DeadLetterRejected && o.DeadLetters {
			return // the leader has dead-lettered them
		}
	}
	p.s.Drops.Add(host.OwnerOf(t.Queue, t.Name), drops.Refused, silent)
}

func (o *batch) reportOffsets(partition int32) {
	tags, first := o.tags, o.offset
	for _, r := range o.runs {
		if c, ok := r.c.(message.OffsetConfirmer); ok {
			c.Stored(tags[:r.count], partition, first)
		}
		tags = tags[r.count:]
		if first >= 0 {
			first += int64(r.count)
		}
	}
}

// cut splits the batch after n messages, without changing o. The first part is a new batch. The second part shares
// memory with o, and can only be cut again, not sent.
func (o *batch) cut(n int32) (first, rest batch) {
	first = batch{data: make([]byte, record.HeaderSize), count: n, tags: o.tags[:n], flags: o.flags}
	rest = batch{data: o.data, count: o.count - n, tags: o.tags[n:], flags: o.flags}
	for delta := range n {
		var size int
		first.data, size = appendRenumbered(first.data, rest.data[record.HeaderSize:], delta)
		rest.data = rest.data[size:]
	}
	left := int(n)
	for _, r := range o.runs {
		taken := min(left, r.count)
		left -= taken
		if taken > 0 {
			first.runs = append(first.runs, confirmRun{r.c, taken})
		}
		if taken < r.count {
			rest.runs = append(rest.runs, confirmRun{r.c, r.count - taken})
		}
	}
	return first, rest
}

// appendRenumbered appends the first of the encoded records with a new offset delta. It also returns the size of the
// original.
func appendRenumbered(dst, records []byte, delta int32) (out []byte, size int) {
	r, size := rpc.CutRecord(records)
	return r.Append(dst, delta), size
}

// reroute handles a batch whose queue was deleted while the batch was in flight. If a new queue has the same name, the
// messages are routed again, but only to that queue: other targets already have their copies. Every message is
// eventually confirmed.
func (p *producer) reroute(out *batch) {
	img := p.s.Node.Image()
	successor := p.successor(img)
	if successor == nil {
		p.countDeleted(int64(out.count))
		out.confirm(nil)
		return
	}
	if err := out.load(&p.s.Memory.Publishes); err != nil {
		out.confirm(err)
		return
	}
	now := time.Now().UnixMilli()
	record.Batch(out.data).Seal(0, out.count, now, now, p.producerID, 0, p.sequence)
	var confirmers []message.Confirmer
	for _, r := range out.runs {
		confirmers = append(confirmers, slices.Repeat([]message.Confirmer{r.c}, r.count)...)
	}
	parser, next := message.Parser{Queue: successor.Queue.Name}, 0
	var unbound int64
	err := record.ForEach(out.data, record.Limits{}, func(r *record.Record) bool {
		m, c, tag := parser.Parse(r), confirmers[next], out.tags[next]
		next++
		to, _ := router.RouteLetter(img, successor.Queue.VHost, &m, nil) // if the exchange was deleted, there are no targets
		to = slices.DeleteFunc(to, func(t router.Target) bool { return t.Topic != successor })
		if len(to) == 0 {
			unbound++
			c.Confirmed([]uint64{tag}, nil)
			return true
		}
		m.Delayed = out.flags&rpc.FlagDelayed != 0
		p.s.Send(to, &m, c, tag)
		return true
	})
	p.countDeleted(unbound)
	for ; next < len(confirmers); next++ {
		confirmers[next].Confirmed(out.tags[next:next+1], err)
	}
}

// countDeleted counts messages that are confirmed without being stored, because they count as deleted with their queue.
func (p *producer) countDeleted(messages int64) {
	p.s.Drops.Add(host.OwnerOf(p.queue, p.key.Topic.String()), drops.QueueDeleted, messages)
}

// successor returns the queue that now has the name of the producer's queue, if it can store the same messages.
func (p *producer) successor(img *meta.Image) *meta.Topic {
	old := p.queue
	if old == nil {
		return nil
	}
	t := img.Queue(old.VHost, old.Name)
	if t == nil || t.ID == p.key.Topic || t.Queue == nil || t.Queue.Stream != old.Stream || t.Queue.Forwards() || old.Forwards() {
		return nil
	}
	return t
}
