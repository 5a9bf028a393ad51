package kafka

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/schema/validate"
)

// Produce (key 0, versions 3 to 13; versions 0 to 2 are only advertised, see protocol.Range)
//
// The reader goroutine decodes the request and passes its batches to the gateway, so a connection's batches enter a
// partition in the order sent. The writer waits for the results. The records stay in the request's frame
// (produce_frame.go). For transactional batches, see produce_txn.go.
//
// Deviations from Kafka: acks=1 waits for a majority, like acks=all. A batch behind one with a retriable error gets a
// retriable error too, instead of OUT_OF_ORDER_SEQUENCE_NUMBER.

// maxProduceParts bounds the partitions of one request.
const maxProduceParts = 20_000

// Kafka applies the produce timeout only with acks=all, and many clients leave it at zero otherwise.
const (
	produceTime       = 30 * time.Second // the timeout with acks=0, or if none is given
	minTimeoutAcksOne = 5 * time.Second  // the minimum timeout with acks=1
)

// The first versions of Produce with zstd, and with topic IDs instead of names.
const firstProduceZstd, firstProduceByID = 7, 13

// produceCall is the state of one Produce request.
type produceCall struct {
	gateway.BatchRequest
	topics []producedTopic
	parts  []producedPart // of all topics, in order
	frame  producedFrame
	bytes  int // the size of the request
}

type producedTopic struct {
	name  string // as the client knows it
	id    meta.TopicID
	parts int // the number of this topic's entries in produceCall.parts

	found  *meta.Topic // nil if it does not exist
	opened gateway.BatchTopic
}

type producedPart struct {
	partition int32
	code      int16
	topic     *producedTopic
	data      []byte // aliases the frame
	position  partition.Position
	target    gateway.BatchTarget

	pending *partition.Pending   // nil if the append was not started; the field code then has the error
	leader  *partition.Partition // set if pending is
	size    int
	records int
	message string
	faults  []record.Fault
}

// startProduce decodes r and starts its appends. An error means that the request is malformed.
func (k *conn) startProduce(r *request) (*produceCall, error) {
	// Decode everything first, so that a malformed request appends nothing.
	c, txnID, err := decodeProduce(r, k.s.image())
	if err != nil {
		return nil, err
	}
	c.Sender = &k.sender

	// Check the topics, and then the request as a whole, whose error replaces theirs.
	k.openTopics(c, r)
	code, message := k.checkTransactional(txnID, c.parts)
	if c.Acks < -1 || c.Acks > 1 {
		code = protocol.InvalidRequiredAcks
		message = ""
	}

	// Prepare all partitions before the first append, so that sleeping queues wake at the same time.
	for i := range c.parts {
		switch p := &c.parts[i]; {
		case code != 0:
			p.code = code
			p.message = message
		case p.code == 0:
			p.target = p.topic.opened.Prepare(p.partition)
		}
	}

	// Append in order. The Sender must also learn of the batches that are refused.
	txn := txnProduce{id: string(txnID), version: r.header.Version}
	for i := range c.parts {
		p := &c.parts[i]
		if t := p.topic.found; t != nil {
			c.Sender.Arrived(t.ID, p.partition, p.data)
			p.position = partition.PositionOf(t.ID, p.partition, p.data)
		}
		if p.code == 0 {
			k.startAppend(c, p, &txn)
			if c.Acks == 0 && p.code != 0 {
				k.batches.DropRefused(p.topic.found, p.data)
			}
		}
	}

	// The transactional batches share one call to their coordinator.
	if len(txn.parts) > 0 {
		k.s.startTxn(k.ctx, c, &txn)
	}
	return c, nil
}

// decodeProduce decodes a request, and looks up its topics. The transactional ID is nil if there is none.
//
//	transactional id, acks int16, timeout ms int32, topics: name or id
//	  partitions: index int32, records
func decodeProduce(r *request, img *meta.Image) (c *produceCall, txnID []byte, err error) {
	version := r.header.Version
	flex := flexibleRequest(protocol.Produce, version)
	b := protocol.Reader{B: r.body}
	skipTags := func() {
		if flex {
			b.Tags()
		}
	}

	txnID = b.String(flex)
	if r.space.IsTeam() && txnID != nil {
		txnID = []byte(r.space.Name(string(txnID)))
	}
	c = &produceCall{}
	c.NoZstd = version < firstProduceZstd
	c.Acks = b.Int16()
	c.Deadline = r.start.Add(produceTimeout(c.Acks, b.Int32()))

	topics := b.Array(flex, 5)
	c.topics = make([]producedTopic, 0, min(topics, 64))
	for i := 0; i < topics && !b.Bad; i++ {
		var t producedTopic
		if version >= firstProduceByID {
			t.id = b.UUID()
			t.found = img.TopicByID(t.id)
		} else if r.space.IsTeam() {
			t.name = string(b.String(flex))
			t.found = img.Topic(r.space.Topic(t.name))
		} else {
			t.found, t.name = topicNamed(img, b.String(flex))
		}

		// Check the count before it is used for an allocation.
		t.parts = b.Array(flex, 5)
		if len(c.parts)+t.parts > maxProduceParts {
			err = fmt.Errorf("%w: a produce to more than %d partitions", protocol.ErrMalformed, maxProduceParts)
			return nil, nil, err
		}
		c.parts = slices.Grow(c.parts, t.parts)
		for range t.parts {
			c.parts = append(c.parts, producedPart{partition: b.Int32(), data: b.Bytes(flex)})
			skipTags()
		}

		skipTags()
		c.topics = append(c.topics, t)
	}

	skipTags()
	if b.Bad {
		return nil, nil, fmt.Errorf("%w: produce", protocol.ErrMalformed)
	}
	return c, txnID, nil
}

// topicNamed returns a topic or nil, and the name as a string, which is allocated only for an unknown topic.
func topicNamed(img *meta.Image, name []byte) (*meta.Topic, string) {
	if t := img.Topic(string(name)); t != nil {
		return t, t.Name
	}
	return nil, string(name)
}

func produceTimeout(acks int16, askedMillis int32) time.Duration {
	asked := time.Duration(askedMillis) * time.Millisecond
	switch {
	case asked <= 0 || acks == 0:
		return produceTime
	case acks == 1:
		return max(asked, minTimeoutAcksOne)
	}
	return asked
}

// openTopics opens each topic once, and gives its partitions the result.
func (k *conn) openTopics(c *produceCall, r *request) {
	parts := c.parts
	for i := range c.topics {
		t := &c.topics[i]

		// An unknown ID has no name for which a permission could be checked.
		code := protocol.UnknownTopicID
		if t.found != nil || r.header.Version < firstProduceByID {
			var err error
			t.opened, err = k.batches.OpenTopic(t.found, r.space.Topic(t.name))
			code = gatewayCode(err)
		}
		if code == 0 && r.space.CheckOwner(t.found) != nil {
			code = protocol.TopicAuthorizationFailed
		}

		for j := range t.parts {
			parts[j].topic = t
			parts[j].code = code
		}
		parts = parts[t.parts:]
	}
}

// startAppend passes one partition's batch to the gateway. A transactional batch is not appended yet, but added to txn.
func (k *conn) startAppend(c *produceCall, p *producedPart, txn *txnProduce) {
	result, err := k.batches.AppendBatch(k.ctx, &c.BatchRequest, p.target, p.data)
	if err != nil {
		p.refuse(err)
		return
	}

	p.leader = result.Leader
	p.pending = result.Pending
	p.size = result.Bytes
	p.records = result.Records
	if p.pending == nil {
		txn.parts = append(txn.parts, txnPart{p: p, batch: result.Admitted})
	}
}

// refuse translates the gateway's refusal of a batch.
func (p *producedPart) refuse(err error) {
	p.code = gatewayCode(err)
	switch p.code {
	case protocol.NotLeaderOrFollower, protocol.UnknownTopicOrPartition, protocol.InvalidTopicException:
		return // Clients have their own texts for these codes.
	}
	p.message = err.Error()

	// Name the records that are at fault (KIP-467).
	if invalid, ok := errors.AsType[*record.InvalidError](err); ok {
		p.message = "one or more records have been rejected"
		p.faults = invalid.Faults
	}
	if rejection, ok := errors.AsType[*validate.Rejection](err); ok {
		p.message = rejection.Reason
		p.faults = []record.Fault{{Index: rejection.Index, Message: rejection.Reason}}
	}
}

// serveProduce waits for the appends and buffers the response in k.out.
func (k *conn) serveProduce(r *request) error {
	c := r.produce
	defer c.frame.free(false) // for an append that was not awaited to its end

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
		p.deferGap(c.Sender)
		out.ErrorCode = p.code
		if p.code == 0 {
			continue
		}
		failed = p.code
		k.s.m.failed(p.code)
		if p.message != "" {
			p.message = r.space.Text(p.message)
			out.ErrorMessage = &p.message
		}
		for j := range p.faults {
			out.ErrorRecords = append(out.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{
				RelativeOffset: p.faults[j].Index, ErrorMessage: &p.faults[j].Message,
			})
		}
		if p.code == protocol.NotLeaderOrFollower && p.topic.found != nil {
			if hints.on {
				k.s.awaitSuccessor(r.ctx, partitionKey{p.topic.found.ID, p.partition})
			}
			if l, ok := hints.add(p.topic.found.ID, p.partition); ok {
				out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = l.Node, l.Epoch
			}
		}
	}

	// As in Kafka, the whole frame counts against the quota, and the pause begins with the response.
	r.throttle = k.client.ChargeProducedFor(r.clientID, c.bytes)
	k.s.m.throttled(throttleProduce, r.throttle)
	throttle := k.throttled(r, r.work)
	k.mute(throttle)

	// Without a response, only a closed connection can tell the client of an error.
	if c.Acks == 0 {
		if failed != 0 {
			return fmt.Errorf("a produce with acks=0 failed: %s", protocol.ErrorName(failed))
		}
		return nil
	}
	if k.broken {
		return nil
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
	return nil
}

// deferGap makes the error of a batch retriable if its sequence gap is the result of a retriable error. librdkafka
// before 2.3 can fail permanently on OUT_OF_ORDER_SEQUENCE_NUMBER, even if it is about to resend the missing batch.
// Only the writer can decide this, because the earlier batch may fail after the reader has passed it on.
func (p *producedPart) deferGap(s *partition.Sender) {
	if p.code == protocol.OutOfOrderSequenceNumber && s.FollowsFailure(p.position) {
		p.code = protocol.NotEnoughReplicas // Clients retry it, and know that the batch was not stored.
		p.message = "an earlier batch of this producer has failed: send both again"
	}
	s.Responded(p.position, producersRetry(p.code))
}

// producersRetry reports whether producers resend a batch after an error code. With KIP-890, that includes
// CONCURRENT_TRANSACTIONS.
func producersRetry(code int16) bool {
	return code != 0 && (code == protocol.ConcurrentTransactions || kerr.IsRetriable(kerr.ErrorForCode(code)))
}

// awaitAppend waits for one append until the request's deadline.
func (k *conn) awaitAppend(c *produceCall, p *producedPart, out *kmsg.ProduceResponseTopicPartition) {
	select {
	case <-p.pending.Done():
	default:
		k.flush() // send earlier responses first, so that they do not wait for this append
		if !k.awaitPending(p, c.Deadline) {
			p.code = protocol.RequestTimedOut
			return
		}
	}
	res := p.pending.Result()
	if res.Err != nil {
		k.noteHoldup(p, res.Err)
		p.code, p.message = appendCode(res.Err), res.Err.Error()
		return
	}
	out.BaseOffset, out.LogStartOffset, out.LogAppendTime = res.BaseOffset, res.LogStartOffset, res.LogAppendTime
	k.s.m.producedBytes.Add(float64(p.size))
	k.s.m.producedBatches.Inc()
	k.s.traffic.In(p.topic.found.ID, p.records, p.size)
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

		if p.pending.Committed() {
			k.noteHoldup(p, partition.ErrNotEnoughAfterAppend)
		} else {
			k.noteHoldup(p, partition.ErrTimedOut)
		}
	}
	return false
}

// noteHoldup shows the operator a topic whose appends wait or fail for a reason that lasts.
func (k *conn) noteHoldup(p *producedPart, err error) {
	var reason holdup.Reason
	switch {
	case errors.Is(err, partition.ErrNotEnoughReplicas), errors.Is(err, partition.ErrNotEnoughAfterAppend):
		reason = holdup.NotInSync
	case errors.Is(err, partition.ErrDiskFull):
		reason = holdup.DiskFull
	case errors.Is(err, partition.ErrNoRoom):
		reason = holdup.Refused
	case errors.Is(err, partition.ErrTimedOut), errors.Is(err, partition.ErrOverloaded):
		reason = holdup.NotStored
	default:
		return
	}
	k.s.gateway.Memory().Holdups.Note(p.topic.found.Holdup(reason))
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
