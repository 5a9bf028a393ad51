package kafka

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/producer"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// Produce (key 0, versions 3 to 13; versions 0 to 2 are only advertised, see protocol.Range)
//
// The reader goroutine decodes the request, validates the batches and appends them, so a connection's batches enter a
// partition in the order sent. The writer waits for the results. The records stay in the request's frame, which is
// reused only if every append is known to have succeeded. For transactional batches, see produce_txn.go.
//
// Deviation from Kafka: acks=1 waits for a majority, like acks=all.

// maxProduceParts bounds the partitions of one request.
const maxProduceParts = 20_000

// Kafka applies the produce timeout only with acks=all, and many clients leave it at zero otherwise.
const (
	produceTime       = 30 * time.Second // the timeout with acks=0, or if none is given
	minTimeoutAcksOne = 5 * time.Second  // the minimum timeout with acks=1
)

// produceCall is the state of one Produce request.
type produceCall struct {
	acks     int16
	sender   *partition.Sender
	deadline time.Time
	topics   []producedTopic
	parts    []producedPart // of all topics, in order
	// reuse is true if no append can still reference the request's frame.
	reuse bool
	// registryDown is set once a batch has waited for the schema registry in vain. The other batches then do not wait.
	registryDown bool
}

type producedTopic struct {
	name  string
	id    meta.TopicID
	parts int // the number of this topic's entries in produceCall.parts
}

type producedPart struct {
	partition int32
	topic     *meta.Topic
	pending   *partition.Pending   // nil if the append was not started; the field code then has the error
	leader    *partition.Partition // set if pending is
	prepared  <-chan bool          // see Options.PrepareQueue
	size      int
	records   int32
	code      int16
	message   string
	faults    []record.Fault
}

// startProduce decodes r and starts its appends. An error means that the request is malformed; nothing was appended then.
func (s *Server) startProduce(r *request) (*produceCall, error) {
	flex := flexibleRequest(protocol.Produce, r.header.Version)
	b := protocol.Reader{B: r.body}
	txn := b.String(flex)
	c := &produceCall{acks: b.Int16(), sender: r.sender, reuse: true}
	timeout := time.Duration(b.Int32()) * time.Millisecond
	switch {
	case timeout <= 0 || c.acks == 0:
		timeout = produceTime
	case c.acks == 1:
		timeout = max(timeout, minTimeoutAcksOne)
	}
	c.deadline = r.start.Add(timeout)
	img := s.image()
	checked := s.guard.Checks(r.identity)

	var batches [8][]byte
	all := batches[:0]
	topics := b.Array(flex, 5)
	c.topics = make([]producedTopic, 0, min(topics, 64))
	for range topics {
		var t producedTopic
		var topic *meta.Topic
		missing := protocol.UnknownTopicOrPartition
		if r.header.Version >= 13 {
			t.id = b.UUID()
			topic, missing = img.TopicByID(t.id), protocol.UnknownTopicID
		} else {
			name := b.String(flex)
			if topic = img.Topic(string(name)); topic != nil {
				t.name = topic.Name
			} else {
				t.name = string(name)
			}
		}
		denied := checked && (topic != nil || r.header.Version < 13) && !s.guard.Check(r.identity, "Produce", opWrite, aTopic, nameOf(topic, t.name))
		t.parts = b.Array(flex, 5)
		if len(c.parts)+t.parts > maxProduceParts {
			return nil, fmt.Errorf("%w: a produce to more than %d partitions", protocol.ErrMalformed, maxProduceParts)
		}
		if c.parts == nil {
			c.parts = make([]producedPart, 0, t.parts)
		}
		for range t.parts {
			p := producedPart{partition: b.Int32(), topic: topic}
			records := b.Bytes(flex)
			if flex {
				b.Tags()
			}
			switch {
			case denied:
				p.code = protocol.TopicAuthorizationFailed
			case topic == nil:
				p.code = missing
			case !knownPartition(topic, p.partition):
				p.code = protocol.UnknownTopicOrPartition
			}
			all = append(all, records)
			c.parts = append(c.parts, p)
		}
		if flex {
			b.Tags()
		}
		c.topics = append(c.topics, t)
		if b.Bad {
			break
		}
	}
	if flex {
		b.Tags()
	}
	if b.Bad {
		return nil, fmt.Errorf("%w: produce", protocol.ErrMalformed)
	}
	// Append only now that the whole request has been decoded.
	code, message := s.checkTransactional(r, txn, all)
	if code == 0 {
		s.prepareQueues(c.parts)
	}
	t := txnProduce{id: string(txn), version: r.header.Version}
	for i := range c.parts {
		p := &c.parts[i]
		if p.topic != nil {
			c.sender.Arrived(p.topic.ID, p.partition, all[i])
		}
		switch {
		case c.acks < -1 || c.acks > 1:
			p.code = protocol.InvalidRequiredAcks
		case code != 0:
			p.code, p.message = code, message
		case p.code != 0:
		case p.topic.Internal || p.topic.Queue.RefusesClients(): // only brokers may write to these topics
			p.code = protocol.InvalidTopicException
		case p.topic.HoldsRegistry():
			p.code, p.message = protocol.PolicyViolation, p.topic.RegistryRefusal()
		case p.prepared != nil && !awaitPrepared(r.ctx, p.prepared, c.deadline):
			p.code = protocol.NotLeaderOrFollower
		default:
			s.startAppend(r, c, p, img, all[i], &t)
			if p.code != 0 {
				s.answerRetry(c, p, all[i])
			}
		}
	}
	if len(t.parts) > 0 {
		s.startTxn(r.ctx, c, &t)
	}
	return c, nil
}

// prepareQueues starts to prepare all queues of a request, so that those that sleep wake at the same time.
func (s *Server) prepareQueues(parts []producedPart) {
	for i := range parts {
		if p := &parts[i]; s.prepareQueue != nil && p.code == 0 && p.topic.HasLedger() {
			p.prepared = s.prepareQueue(meta.PartitionKey{Topic: p.topic.ID, Partition: p.partition})
		}
	}
}

// awaitPrepared reports whether a queue becomes ready for an append before the deadline.
func awaitPrepared(ctx context.Context, prepared <-chan bool, deadline time.Time) bool {
	select {
	case ok := <-prepared:
		return ok
	default:
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	select {
	case ok := <-prepared:
		return ok
	case <-ctx.Done():
		return false
	}
}

// nameOf returns the topic's name, or the requested name if the topic was not found.
func nameOf(found *meta.Topic, asked string) string {
	if found != nil {
		return found.Name
	}
	return asked
}

// startAppend validates one partition's records and starts their append. A transactional batch is not appended yet, but
// added to t.parts.
func (s *Server) startAppend(
	r *request, c *produceCall, p *producedPart, img *meta.Image, records []byte, t *txnProduce,
) {
	part, ok := s.node.Partition(p.topic.ID, p.partition)
	if !ok {
		p.code = protocol.NotLeaderOrFollower
		return
	}
	if _, leading := part.Leading(); !leading {
		p.code = protocol.NotLeaderOrFollower
		return
	}
	// The partition checks this too, but only after a transactional batch has added it to the transaction.
	if p.topic.Mirror != nil {
		if err := part.Mirror().ReadOnly(); err != nil {
			p.code, p.message = codeOf(err), err.Error()
			return
		}
	}
	var schemas *validate.Check
	var visit func(*record.Record)
	if validate.Applies(img, p.topic) {
		schemas = new(s.schemas.Begin(img, p.topic))
		visit = schemas.Visit
	}
	batch, err := s.checkBatch(r.identity, p.topic, s.topicConfig(img, p.topic), records, t.version, visit)
	if err != nil {
		p.code, p.message = codeOf(err), err.Error()
		if inv, ok := errors.AsType[*record.InvalidError](err); ok {
			p.faults, p.message = inv.Faults, "one or more records have been rejected"
		}
		return
	}
	if schemas != nil && !schemas.Passed() {
		c.awaitSchemas(r.ctx, p, schemas, part, batch)
		if p.code != 0 {
			return
		}
	}
	p.size, p.records = len(batch), batch.LastOffsetDelta()+1
	if batch.Transactional() {
		if p.topic.HasLedger() && s.expectTxn != nil && !s.expectTxn(meta.PartitionKey{Topic: p.topic.ID, Partition: p.partition}) {
			p.code = protocol.NotLeaderOrFollower
			return
		}
		t.parts = append(t.parts, txnPart{p: p, part: part, batch: batch})
		return
	}
	// Back-pressure may block here. All partitions of the request share its deadline.
	p.leader = part
	p.pending = part.AppendFrom(c.sender, batch, c.acks, partition.TxnGuard{}, max(time.Until(c.deadline), time.Millisecond))
}

// answerRetry withdraws the rejection of a batch if the partition has accepted an earlier attempt, for example before a
// setting of the topic changed. The client would otherwise report stored records as failed.
func (s *Server) answerRetry(c *produceCall, p *producedPart, records []byte) {
	part, ok := s.node.Partition(p.topic.ID, p.partition)
	if !ok {
		return
	}
	batch, err := record.Check(records)
	if err != nil || len(batch) != len(records) {
		return
	}
	if pending := part.AnswerRetry(batch, c.acks, max(time.Until(c.deadline), time.Millisecond)); pending != nil {
		*p = producedPart{partition: p.partition, topic: p.topic, leader: part, pending: pending}
	}
}

// checkBatch validates a batch and returns the bytes to append. They are the client's bytes, unless the topic uses
// LogAppendTime or another compression type. The function visit, if not nil, receives each record.
func (s *Server) checkBatch(
	id auth.Identity, topic *meta.Topic, tc *config.Topic, records []byte, version int16, visit func(*record.Record),
) (record.Batch, error) {
	batch, err := record.Check(records)
	if err != nil {
		return nil, err
	}
	if len(batch) != len(records) {
		return nil, fmt.Errorf("%w: more than one batch", record.ErrInvalid)
	}
	if at := batch.BaseOffset(); at != 0 { // the broker assigns offsets
		return nil, fmt.Errorf("%w: the base offset of the record batch should be 0, but it is %d", record.ErrInvalid, at)
	}
	var limits record.Limits
	if topic.HasLedger() {
		limits.MaxDecompressedBytes = min(meta.MaxQueueBatch, s.listener.Memory().LargestBatch())
	}
	info, err := record.Validate(batch, &record.ValidateOptions{
		Now:           s.now().UnixMilli(),
		LogAppendTime: tc.LogAppendTime,
		BeforeMax:     tc.TimestampBeforeMax,
		AfterMax:      tc.TimestampAfterMax,
		Compacted:     tc.CleanupCompact,
		MaxBytes:      tc.MaxMessageBytes,
		NoZstd:        version < 7,

		MaxRecordBytes: tc.MaxRecordBytes,
		Limits:         limits,
		FirstHeader:    amqpHeader,
		Visit:          visit,
		VisitHeaders:   validate.Headers,
	})
	if err != nil {
		return nil, err
	}
	if err := s.checkMessages(id, topic, tc, batch, info.HasFirstHeader); err != nil {
		return nil, err
	}
	if err := producer.CheckDelays(topic, batch); err != nil {
		return nil, err
	}
	if codec, given := codecOf(tc.CompressionType); given && codec != batch.Codec() {
		batch, err = record.Rewrite(batch, codec, tc.CompressionLevel, record.Limits{MaxRecordBytes: tc.MaxMessageBytes})
		if err != nil {
			return nil, err
		}
		if len(batch) > tc.MaxMessageBytes {
			return nil, fmt.Errorf("%w: %d bytes as %s, the topic's limit is %d", record.ErrTooLarge, len(batch), tc.CompressionType, tc.MaxMessageBytes)
		}
	}
	if tc.LogAppendTime {
		now := s.now()
		if topic.HasLedger() && s.queueTime != nil {
			median := s.queueTime()
			if !median.Known {
				return nil, partition.ErrNotLeader // the producer tries again
			}
			now = median.Latest
		}
		batch.SetLogAppendTime(now.UnixMilli())
	} else {
		batch.SetMaxTimestamp(info.MaxTimestamp)
	}
	return batch, nil
}

// codecOf returns the codec for a topic's compression.type, or false for "producer".
func codecOf(name string) (codec int8, given bool) {
	switch name {
	case "uncompressed":
		return record.CodecNone, true
	case "gzip":
		return record.CodecGzip, true
	case "snappy":
		return record.CodecSnappy, true
	case "lz4":
		return record.CodecLZ4, true
	case "zstd":
		return record.CodecZstd, true
	}
	return 0, false
}

// serveProduce waits for the appends and buffers the response in k.out. It reports whether the frame may be reused.
func (k *conn) serveProduce(r *request) (reuse bool, err error) {
	c := r.produce
	resp := kmsg.ProduceResponse{Topics: make([]kmsg.ProduceResponseTopic, len(c.topics))}
	hints := hintSet{s: k.s, listener: r.listener, view: r.view, on: r.header.Version >= 10}
	partitions := make([]kmsg.ProduceResponseTopicPartition, len(c.parts))
	failed := int16(0)
	// Appends tend to commit in the order in which they began. Waiting for the last one first saves a wake-up for each.
	for i := len(c.parts) - 1; i >= 0; i-- {
		p, out := &c.parts[i], &partitions[i]
		*out = kmsg.ProduceResponseTopicPartition{Partition: p.partition, BaseOffset: -1, LogAppendTime: -1, LogStartOffset: -1}
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = -1, -1
		if p.pending != nil {
			k.awaitAppend(c, p, out)
		}
		out.ErrorCode = p.code
		if p.code == 0 {
			continue
		}
		failed = p.code
		k.s.m.failed(p.code)
		if p.message != "" {
			out.ErrorMessage = &p.message
		}
		for j := range p.faults {
			out.ErrorRecords = append(out.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{
				RelativeOffset: p.faults[j].Index, ErrorMessage: &p.faults[j].Message,
			})
		}
		if p.code == protocol.NotLeaderOrFollower && p.topic != nil {
			if l, ok := hints.add(p.topic.ID, p.partition); ok {
				out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = l.Node, l.Epoch
			}
		}
	}
	r.throttle = k.s.quotas.Record(meta.QuotaProducerRate, r.quotaClient(), float64(len(r.frame.B)))
	k.s.m.throttled(throttleProduce, r.throttle)
	throttle := k.throttled(r, r.work)
	k.mute(throttle)
	if c.acks == 0 {
		if failed != 0 {
			return c.reuse, fmt.Errorf("a produce with acks=0 failed: %s", protocol.ErrorName(failed))
		}
		return c.reuse, nil
	}
	if k.broken {
		return c.reuse, nil
	}
	resp.ThrottleMillis = throttleMillis(throttle)
	for i := range c.topics {
		t := &c.topics[i]
		resp.Topics[i] = kmsg.ProduceResponseTopic{Topic: t.name, TopicID: t.id, Partitions: partitions[:t.parts:t.parts]}
		partitions = partitions[t.parts:]
	}
	for _, b := range hints.brokers {
		resp.Brokers = append(resp.Brokers, kmsg.ProduceResponseBroker{NodeID: b.id, Host: b.host, Port: b.port, Rack: b.rack})
	}
	k.append(r, &resp, r.header.Version)
	return c.reuse, nil
}

// awaitAppend waits for one append until the request's deadline.
func (k *conn) awaitAppend(c *produceCall, p *producedPart, out *kmsg.ProduceResponseTopicPartition) {
	select {
	case <-p.pending.Done():
	default:
		k.flush() // send earlier responses first, so that they do not wait for this append
		if !k.awaitPending(p, c.deadline) {
			p.code, c.reuse = protocol.RequestTimedOut, false
			return
		}
	}
	res := p.pending.Result()
	if res.Err != nil {
		// After some errors, replication may still be reading the batch from the request's frame.
		c.reuse = false
		p.code, p.message = appendCode(res.Err), res.Err.Error()
		return
	}
	out.BaseOffset, out.LogStartOffset, out.LogAppendTime = res.BaseOffset, res.LogStartOffset, res.LogAppendTime
	k.s.m.producedBytes.Add(float64(p.size))
	k.s.m.producedBatches.Inc()
	k.s.traffic.In(p.topic.ID, int(p.records), p.size)
}

// awaitPending reports whether the append has a result. It does not wait for a leader whose disk hangs. That leader
// rejects the client's retry at once, which sends the client to the next leader.
func (k *conn) awaitPending(p *producedPart, deadline time.Time) bool {
	for !p.leader.Deposed() {
		left := time.Until(deadline)
		if k.wait(p.pending.Done(), min(left, partition.DeposedPoll)) {
			return true
		}
		if left <= partition.DeposedPoll || k.ctx.Err() != nil {
			return false
		}
	}
	return false
}

// wait waits for the channel done to close, for at most the duration d. It returns false on a timeout or if the client
// disconnects.
func (k *conn) wait(done <-chan struct{}, d time.Duration) bool {
	timer := k.startTimer(d)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
	case <-k.ctx.Done():
	}
	select {
	case <-done:
		return true
	default:
		return false
	}
}
