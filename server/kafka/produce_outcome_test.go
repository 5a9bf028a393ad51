package kafka

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/protocol/record"
)

func TestRule27UnknownOutcomeGetsAnUncertainCode(t *testing.T) {
	for _, e := range errorCodes {
		code := appendCode(e.err)
		if partition.NotStored(e.err) || (code != protocol.RequestTimedOut && code != protocol.NotEnoughReplicasAfterAppend) {
			t.Errorf("%v: %s", e.err, protocol.ErrorName(code))
		}
	}
}

// Only the compressed form of the batch is below the topic's limit, so its retry fails the validation.
func TestRule27RetryOfAStoredBatchIsNotRejected(t *testing.T) {
	node, _, addr := startSolo(t, nil)
	topic := node.topic("t", 1, map[string]string{"max.message.bytes": "2000"})
	c := dialRaw(t, addr)
	for _, x := range []struct {
		name, value string
		codec       int8
		sequence    int32
		want        int16
	}{
		{"the original", "a", record.CodecGzip, 0, 0},
		{"its retry", "a", record.CodecNone, 0, 0},
		{"a new batch", "a", record.CodecNone, 1, protocol.MessageTooLarge},
		{"a reused sequence number", "b", record.CodecGzip, 0, protocol.OutOfOrderSequenceNumber},
	} {
		b := record.Builder{Codec: x.codec, HasProducer: true, ProducerID: 5, BaseSequence: x.sequence}
		b.Add(time.Now().UnixMilli(), nil, []byte(strings.Repeat(x.value, 3000)))
		p := c.ask(produceRequest("t", topic.ID, -1, b.Build()), 9).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if p.ErrorCode != x.want || (x.want == 0 && p.BaseOffset != 0) {
			t.Errorf("%s: %s at offset %d", x.name, protocol.ErrorName(p.ErrorCode), p.BaseOffset)
		}
	}
}
