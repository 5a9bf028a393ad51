package kafka

import (
	"net"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/partition"
)

// Rule E5: a validation covers the records from after a wake that a fetch before it has returned.
func TestRuleE5OvertakenValidationFindsNoTruncation(t *testing.T) {
	t.Parallel()
	x := newSleepyTopic(t, 1)
	x.produce(1, 0)
	x.awaitAsleep()
	old := x.ends()[0].LeaderEpoch
	x.produce(1, 1)
	current := x.ends()[0].LeaderEpoch

	address := x.nodes[0].Image().Brokers[1].Listeners[0]
	dial := func() *rawConn { return dialRaw(t, net.JoinHostPort(address.Host, strconv.Itoa(int(address.Port)))) }
	client := dial()
	fetch := func(epoch int32) {
		t.Helper()
		req := fetchOf("t", x.id, 1, 0)
		req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
		if p := client.ask(req, 11).(*kmsg.FetchResponse).Topics[0].Partitions[0]; len(p.RecordBatches) == 0 {
			t.Fatalf("a fetch in epoch %d: %+v", epoch, p)
		}
	}
	validate := func(epoch int32, end int64) {
		t.Helper()
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
			Topic: "t",
			Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{
				{CurrentLeaderEpoch: current, LeaderEpoch: epoch},
			},
		}}
		p := client.ask(req, 3).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.EndOffset != end {
			t.Errorf("the end of epoch %d: %+v, want offset %d", epoch, p, end)
		}
	}
	validate(old, 1)
	fetch(old)
	validate(current, 2)
	validate(old, 2)
	validate(old, 2)                      // librdkafka sends one for each refresh of its metadata
	validate(partition.UnwrittenEpoch, 0) // the fetch began beyond the end of this epoch, which is a real truncation
	fetch(current)
	validate(old, 1)

	// The previous leader has refused a validation. librdkafka repeats it although another one has succeeded since.
	client = dial()
	validate(old, 1)
	fetch(current)
	validate(old, 2)

	client = dial()
	fetch(current)
	validate(old, 1)
	validate(old, 1)
}
