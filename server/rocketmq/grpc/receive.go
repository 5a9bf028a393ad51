package grpc

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/server/rocketmq"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
	"github.com/balsa-broker/balsa/service/rocketmq/reader"
)

const (
	// minPoll keeps a client that asks for no wait from spinning. maxPoll limits the wait.
	minPoll = 100 * time.Millisecond
	maxPoll = time.Minute
	// responseTime is how long before its deadline a call stops waiting, so that its last messages still arrive.
	responseTime = time.Second
	// minInvisible is the least invisible time of a delivery.
	minInvisible = 10 * time.Millisecond
)

func filterOf(f *messaging.Filter) reader.Filter {
	if f == nil {
		return reader.Filter{}
	}
	return reader.Filter{SQL: f.Type == messaging.FilterSQL, Expression: f.Expression}
}

func checkInvisible(d, least time.Duration) error {
	if d < least || d > rocketmq.MaxInvisible {
		return refuse(messaging.IllegalInvisibleTime, "the invisible time must be from %v to 12 hours", least)
	}
	return nil
}

// receive serves ReceiveMessage. It delivers from any partition, whichever the request names.
func (x *call) receive() error {
	var r messaging.ReceiveMessageRequest
	if err := x.readRequest(&r); err != nil {
		return err
	}
	q, holder, err := x.popRequest(&r)
	if err != nil {
		return err
	}

	// The wait also ends when the client stops.
	cl, group := x.client, r.Group.Name
	ctx, cancel := context.WithCancel(x.ctx)
	defer cancel()
	defer context.AfterFunc(cl.waits, cancel)()
	b, err := cl.Receive(ctx, group, q, x.endOfWait(&r))
	switch {
	case len(b.Messages) > 0:
	case x.conn.ctx.Err() != nil:
		return errClosing
	case err != nil && ctx.Err() == nil:
		return err
	default:
		return refuse(messaging.MessageNotFound, "no new message")
	}

	if holder != nil {
		holder.Received(b.Key)
		cl.mu.Lock()
		cl.attempt = r.AttemptID
		cl.mu.Unlock()
	}
	if err = cmp.Or(x.ctx.Err(), cl.waits.Err()); err == nil {
		err = x.sendBatch(&b, r.MessageQueue.Topic)
	}
	if err != nil {
		cl.GiveBack(x.ctx, group, &b)
	}
	return err
}

// popRequest validates a request. The holder is nil unless the consumer expects its messages to be renewed.
func (x *call) popRequest(r *messaging.ReceiveMessageRequest) (_ *pop.Request, holder *pop.Holder, _ error) {
	if r.MessageQueue == nil {
		r.MessageQueue = &messaging.Queue{}
	}
	q := &pop.Request{
		Topic: r.MessageQueue.Topic.Text(), Filter: filterOf(r.FilterExpression), MaxMessages: int(r.BatchSize),
		Invisible: r.InvisibleDuration.AsDuration(),
	}
	if err := cmp.Or(checkTopic(q.Topic), checkGroup(r.Group.Text())); err != nil {
		return nil, nil, err
	}
	if r.BatchSize < 1 {
		return nil, nil, refuse(messaging.BadRequest, "the batch size must be positive")
	}
	cl := x.client
	cl.uses(q.Topic, r.FilterExpression)
	if !r.AutoRenew {
		return q, nil, checkInvisible(q.Invisible, minInvisible)
	}

	// A client repeats the ID of an attempt whose response it has missed.
	holder = cl.hold(x.ctx, r.Group.Name)
	cl.mu.Lock()
	if r.AttemptID != "" && r.AttemptID == cl.attempt {
		holder.Missed()
		cl.attempt = ""
	}
	cl.mu.Unlock()
	q.Holder, q.Invisible = holder.Heard(), holder.Invisible()
	return q, holder, nil
}

// endOfWait returns when a call stops waiting for messages.
func (x *call) endOfWait(r *messaging.ReceiveMessageRequest) time.Time {
	wait := pushPoll
	if r.LongPollingTimeout != nil {
		wait = min(max(r.LongPollingTimeout.AsDuration(), minPoll), maxPoll)
	}
	deadline, _ := x.ctx.Deadline()
	left := time.Until(deadline)
	return time.Now().Add(min(wait, max(left-responseTime, left/2)))
}

// sendBatch writes the response with messages, and empties b.Messages.
func (x *call) sendBatch(b *pop.Batch, topic *messaging.Resource) error {
	const overhead = 128
	frames := make([]byte, 0, b.Bytes+overhead*(len(b.Messages)+1))
	frames, err := messaging.Append(frames, &messaging.ReceiveMessageResponse{Status: success})
	for i := 0; i < len(b.Messages) && err == nil; i++ {
		stored, receipt := &b.Messages[i], b.Receipts[i]
		m := delivered(stored, x.client.language)
		m.Topic.ResourceNamespace = topic.ResourceNamespace
		h := handle{
			partition: stored.Queue, retried: strings.HasPrefix(stored.Topic, wire.RetryPrefix),
			Receipt: receipt,
		}
		if h.retried && stored.Topic == topic.Name { // The consumer reads a retry topic like any other.
			m.Topic.Name, h.retried = topic.Name, false
		}
		m.SystemProperties.ReceiptHandle, m.SystemProperties.DeliveryAttempt = h.String(), receipt.Stamp.Deliveries()
		frames, err = messaging.Append(frames, &messaging.ReceiveMessageResponse{Message: m})
	}
	if err == nil {
		frames, err = messaging.Append(frames, &messaging.ReceiveMessageResponse{DeliveryTimestamp: timestamppb.Now()})
	}
	if err != nil {
		return err
	}

	b.Messages = nil // Only the write may keep the bodies in memory.
	return x.deliver(frames)
}
