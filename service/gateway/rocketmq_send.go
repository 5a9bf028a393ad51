package gateway

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol/record"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
	"github.com/balsa-broker/balsa/service/queue/rpc"
	"github.com/balsa-broker/balsa/service/queue/rules"
	"github.com/balsa-broker/balsa/service/queue/topology"
	"github.com/balsa-broker/balsa/service/rocketmq/records"
)

// This file has the payloads for the sends and the replies of RocketMQ clients.

// ErrKeyless is the cause of the refusal of a message without a key for a compacted topic.
var ErrKeyless = rules.ErrNoKey

// Records are messages that get consecutive offsets in one partition. Their bodies are not compressed.
type Records struct {
	// Topic names the topic whose rules apply, even if the messages first wait in another queue.
	Topic    string
	Messages []wire.Message
	Placer   Placer

	// SentBack is set for the copy of a stored message that a consumer could not process.
	SentBack bool
	// DeadLettersOf replaces Topic with the dead-letter queue of this consumer group.
	DeadLettersOf string
}

// Placer translates what a request says about the place and the time of its messages.
type Placer interface {
	// Place is called when the messages have passed the rules of their topic.
	Place(*meta.Topic) (Placement, error)
}

// Placement says where and when messages become visible. Only a single message can be delayed or a half message.
type Placement struct {
	Partition int32           // must exist
	Headers   []record.Header // the broker's own, such as the delivery time
	Delayed   bool
	HalfOf    string // the producer group that must commit the message, if any
	Receipt   Receipt
}

// Receipt receives the outcome of each record of a write that has returned no error.
type Receipt interface {
	message.OffsetConfirmer
	// Begin names the partition that is about to get the records. An error cancels the write.
	Begin(t *meta.Topic, partition int32, bytes, count int) error
}

// AppendRecords stores messages in one partition, and does not wait for their commit. The messages are copied.
func (w *Writer) AppendRecords(ctx context.Context, r Records) error {
	p := w.beginRecords(ctx, r)
	defer p.end()
	return w.write(ctx, p)
}

// CheckSend applies the rules that do not depend on the messages, so that a front end can do so before it decompresses
// them or creates their topic. It returns the size limit of a body.
func (w *Writer) CheckSend(ctx context.Context, topic string) (maxBytes int, err error) {
	p := w.beginRecords(ctx, Records{Topic: topic})
	defer p.end()

	to, err := w.admit(ctx, p)
	if err != nil || len(to) == 0 {
		return wire.MaxBody, err
	}
	return min(p.maxBytes(to[0].Topic), wire.MaxBody), nil
}

// sentRecords is the payload for Records.
type sentRecords struct {
	Records
	w   *Writer
	ctx context.Context
	to  [1]router.Target
}

func (w *Writer) beginRecords(ctx context.Context, r Records) *sentRecords {
	if r.DeadLettersOf != "" {
		r.Topic = options.DerivedName(wire.DLQPrefix, r.DeadLettersOf)
	}
	w.sent = sentRecords{Records: r, w: w, ctx: ctx}
	return &w.sent
}

// end keeps an idle writer from holding on to its messages.
func (p *sentRecords) end() { *p = sentRecords{} }

func (p *sentRecords) size() (bytes int) {
	for i := range p.Messages {
		bytes += len(p.Messages[i].Body) + len(p.Messages[i].Properties)
	}
	return bytes
}

// failed reports whether a consumer has given the message back.
func (p *sentRecords) failed() bool { return p.SentBack || p.DeadLettersOf != "" }

// exemptions lets a message be retried and dead-lettered even if it has failed because it is invalid.
func (p *sentRecords) exemptions() rules.Exemptions {
	if p.failed() {
		return rules.SkipSchemas
	}
	return 0
}

func (p *sentRecords) authorize() error {
	s, request := p.w.s, p.w.request
	switch {
	case p.DeadLettersOf != "":
		return s.authorizeDeadLetters(request, p.DeadLettersOf)
	case strings.HasPrefix(p.Topic, options.DelayPrefix+wire.RetryPrefix): // The message would reach the group.
		return s.Authorize(request, s.toSend(p.Topic), s.toSend(p.Topic[len(options.DelayPrefix):]))
	}
	return s.Authorize(request, s.toSend(p.Topic))
}

func (p *sentRecords) targets() ([]router.Target, error) {
	p.to[0].Topic = p.w.s.rocketMQTopic(p.Topic)
	if p.to[0].Topic == nil {
		return nil, p.w.s.checkNotShared(p.Topic)
	}
	if !p.failed() && config.RocketMQTopic(p.to[0].Topic.Configs).Perm()&wire.PermWrite == 0 {
		return nil, closedByPerm(p.Topic, "sending")
	}
	return p.to[:], nil
}

func (p *sentRecords) showRecords(to *router.Target, check *rules.Records) error {
	// The leader checks the final batch. A new message that cannot fit is not even sent there.
	limit := p.maxBytes(to.Topic)
	for i := range p.Messages {
		m := &p.Messages[i]
		if len(m.Body) > limit && !p.failed() {
			return rpc.ErrTooLarge
		}
		if check.Apply() {
			parts := records.SchemaParts(m)
			check.Add(&parts)
		}
	}
	return nil
}

// showSender shows only messages that can be routed onward. None can name a user, because only a record's first header
// can hold AMQP properties, and package records writes its own header there.
func (p *sentRecords) showSender() error {
	t := p.to[0].Topic
	if t == nil || p.w.routesOnward(t) == nil {
		return nil
	}
	for _, m := range p.Messages {
		m.Topic = topology.Name(t) // the routing key
		_, queued := records.Queued(&m)
		if err := p.w.checkSender(queued, t); err != nil {
			return err
		}
	}
	return nil
}

func (p *sentRecords) refusedBy(_ *router.Target, err error) error { return err }

func (p *sentRecords) store(to []router.Target) error {
	if len(to) == 0 {
		return noRocketMQTopic(p.Topic)
	}
	s, t := p.w.s, to[0].Topic
	at, err := p.Placer.Place(t)
	if err != nil {
		return err
	}

	// Most messages go straight to their topic. A queue delays its messages itself.
	needsDelayQueue := at.Delayed && !t.HasLedger()
	if !needsDelayQueue && at.HalfOf == "" {
		return p.enqueue(t, &at)
	}

	// The others wait in a queue that forwards them. By then the producer has its acknowledgement, so the size that the
	// topic will see is checked now.
	if p.forwardedSize(at.Headers) > p.maxBytes(t) {
		return rpc.ErrTooLarge
	}

	// A delayed half message needs this queue later. Its leader would declare it outside the client's quota.
	if needsDelayQueue {
		if t, err = s.delayQueue(p.ctx, t); err != nil {
			return err
		}
	}
	if at.HalfOf != "" {
		return p.enqueueHalf(&at)
	}
	at.Partition = 0
	return p.enqueue(t, &at)
}

func (p *sentRecords) enqueue(t *meta.Topic, at *Placement) error {
	e := p.encode(t.HasLedger(), at.Headers)
	defer releaseEncoder(e)
	e.Delayed = at.Delayed
	if err := at.Receipt.Begin(t, at.Partition, len(e.Data), e.Count); err != nil {
		return err
	}

	s, key := p.w.s, meta.PartitionKey{Topic: t.ID, Partition: at.Partition}
	s.g.o.RocketMQ.Queues.EnqueueRecords(key, e.Records, s.countUnstored(at.Receipt, len(e.Data), e.Count), 0)
	return nil
}

func (p *sentRecords) forwardedSize(extra []record.Header) int {
	e := p.encode(true, extra)
	defer releaseEncoder(e)
	return record.HeaderSize + len(e.Data)
}

// maxPooledRecords is the largest buffer that an unused encoder keeps.
const maxPooledRecords = 2 << 20

var encoders = sync.Pool{New: func() any { return new(records.Encoder) }}

func (p *sentRecords) encode(forQueue bool, extra []record.Header) *records.Encoder {
	e := encoders.Get().(*records.Encoder)
	e.ForQueue = forQueue
	for i := range p.Messages {
		e.Add(&p.Messages[i], extra...)
	}
	return e
}

func releaseEncoder(e *records.Encoder) {
	e.Reset()
	if cap(e.Data) <= maxPooledRecords {
		encoders.Put(e)
	}
}

func (p *sentRecords) maxBytes(t *meta.Topic) int { return p.w.s.g.resolveTopic(t).MaxMessageBytes }

// countedReceipt counts the records of one write as unstored until all of them have their outcomes.
type countedReceipt struct {
	Receipt
	unstored *unstored
	bytes    int64
	left     atomic.Int64
}

var countedReceipts = sync.Pool{New: func() any { return new(countedReceipt) }}

func (s *Session) countUnstored(r Receipt, bytes, count int) *countedReceipt {
	c := countedReceipts.Get().(*countedReceipt)
	*c = countedReceipt{Receipt: r, unstored: s.unstored, bytes: int64(bytes)}
	c.left.Store(int64(count))
	s.unstored.Hold(c.bytes)
	return c
}

// Confirmed implements message.Confirmer. The count ends first, so that a client that has its response is idle.
func (c *countedReceipt) Confirmed(tags []uint64, err error) {
	next := c.Receipt
	if c.left.Add(-int64(len(tags))) == 0 {
		c.unstored.remove(c.bytes)
		c.Receipt = nil
		countedReceipts.Put(c)
	}
	next.Confirmed(tags, err)
}

// PassReply applies the rules to a reply, which is not stored. The function pass starts it on its way to the client.
func (w *Writer) PassReply(ctx context.Context, messages []wire.Message, pass func() error) error {
	p := w.beginRecords(ctx, Records{Topic: wire.ReplyTopic, Messages: messages})
	defer p.end()
	return w.write(ctx, passedReply{p, pass})
}

// passedReply is the payload for a reply.
type passedReply struct {
	*sentRecords
	pass func() error
}

func (p passedReply) targets() ([]router.Target, error) { return nil, nil }
func (p passedReply) store([]router.Target) error       { return p.pass() }
