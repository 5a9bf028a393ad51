package grpc

import (
	"cmp"
	"errors"
	"strconv"
	"strings"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/protocol/rocketmq/messaging"
	"github.com/balsa-broker/balsa/service/rocketmq/pop"
)

// maxAcks limits the entries of one AckMessage.
const maxAcks = 1024

// errStale is the error after which clients stop repeating a call.
var errStale = refuse(messaging.InvalidReceiptHandle,
	"the receipt handle is invalid, or the message has been delivered again or is settled")

// handle names a delivery. It is valid on every connection, and until the message is delivered again.
//
//	PARTITION.OFFSET.STAMP, with the prefix r in the group's retry topic
type handle struct {
	partition int32
	retried   bool
	pop.Receipt
}

func (h handle) String() string {
	b := make([]byte, 0, 32)
	if h.retried {
		b = append(b, 'r')
	}
	b = append(strconv.AppendInt(b, int64(h.partition), 10), '.')
	b = append(strconv.AppendInt(b, h.Offset, 10), '.')
	return string(strconv.AppendInt(b, int64(h.Stamp), 10))
}

func parseHandle(text string) (h handle, _ error) {
	text, h.retried = strings.CutPrefix(text, "r")
	first, text, _ := strings.Cut(text, ".")
	second, third, _ := strings.Cut(text, ".")
	partition, errPartition := strconv.ParseInt(first, 10, 32)
	offset, errOffset := strconv.ParseInt(second, 10, 64)
	stamp, errStamp := strconv.ParseInt(third, 10, 32)
	if errors.Join(errPartition, errOffset, errStamp) != nil {
		return h, errStale
	}
	h.partition, h.Offset, h.Stamp = int32(partition), offset, pop.Stamp(stamp)
	return h, nil
}

// source is the partition of a delivery.
type source struct {
	topic     string
	partition int32
}

func (h handle) source(group, topic *messaging.Resource) source {
	if h.retried {
		return source{wire.RetryPrefix + group.Name, h.partition}
	}
	return source{topic.Name, h.partition}
}

// settle applies a settlement to deliveries of one partition, and returns an error or nil for each.
func (x *call) settle(group string, from source, s *pop.Settlement) []error {
	s.Key.Partition = from.partition
	valid, err := x.client.Settle(x.ctx, group, from.topic, s)
	errs := make([]error, len(s.Receipts))
	for i := range errs {
		errs[i] = err
		if err == nil && !valid[i] {
			errs[i] = errStale
		}
	}
	return errs
}

// ack serves AckMessage. It responds when the acknowledgements are committed.
func (x *call) ack(r *messaging.AckMessageRequest) (messaging.Payload, error) {
	if err := cmp.Or(checkTopic(r.Topic.Text()), checkGroup(r.Group.Text())); err != nil {
		return nil, err
	}
	if len(r.Entries) == 0 || len(r.Entries) > maxAcks {
		return nil, refuse(messaging.BadRequest, "a request must have 1 to %d entries", maxAcks)
	}

	// Sort the entries by their partitions.
	response := &messaging.AckMessageResponse{Entries: make([]*messaging.AckResult, len(r.Entries))}
	receipts, results := map[source][]pop.Receipt{}, map[source][]*messaging.AckResult{}
	for i, e := range r.Entries {
		h, err := parseHandle(e.ReceiptHandle)
		result := &messaging.AckResult{MessageID: e.MessageID, ReceiptHandle: e.ReceiptHandle, Status: statusOf(err)}
		response.Entries[i] = result
		if err == nil {
			from := h.source(r.Group, r.Topic)
			receipts[from], results[from] = append(receipts[from], h.Receipt), append(results[from], result)
		}
	}
	for from, some := range receipts {
		for i, err := range x.settle(r.Group.Name, from, &pop.Settlement{Outcome: pop.Done, Receipts: some}) {
			results[from][i].Status = statusOf(err)
		}
	}

	response.Status = response.Entries[0].Status
	for _, result := range response.Entries {
		if result.Status.Code != response.Entries[0].Status.Code {
			response.Status = &messaging.Status{
				Code:    messaging.MultipleResults,
				Message: "the entries have the results",
			}
		}
	}
	return response, nil
}

// changeInvisible serves ChangeInvisibleDuration. The handle stays the same, so a concurrent acknowledgement still
// works.
func (x *call) changeInvisible(r *messaging.ChangeInvisibleDurationRequest) (messaging.Payload, error) {
	s := &pop.Settlement{Outcome: pop.Later, Invisible: r.InvisibleDuration.AsDuration()}
	h, err := parseHandle(r.ReceiptHandle)
	err = cmp.Or(checkTopic(r.Topic.Text()), checkGroup(r.Group.Text()), checkInvisible(s.Invisible, 0), err)
	if err == nil {
		s.Receipts = []pop.Receipt{h.Receipt}
		err = x.settle(r.Group.Name, h.source(r.Group, r.Topic), s)[0]
	}

	// Java takes the handle from the response even after an error.
	return &messaging.ChangeInvisibleDurationResponse{Status: statusOf(err), ReceiptHandle: r.ReceiptHandle}, nil
}

// giveUp serves ForwardMessageToDeadLetterQueue.
func (x *call) giveUp(r *messaging.ForwardMessageToDeadLetterQueueRequest) (messaging.Payload, error) {
	h, err := parseHandle(r.ReceiptHandle)
	if err := cmp.Or(checkTopic(r.Topic.Text()), checkGroup(r.Group.Text()), err); err != nil {
		return nil, err
	}
	from := h.source(r.Group, r.Topic)
	err = x.client.GiveUp(x.ctx, r.Group.Name, from.topic, from.partition, h.Receipt)
	return &messaging.StatusResponse{Status: success}, err
}
