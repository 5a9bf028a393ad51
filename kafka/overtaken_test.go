package kafka

import (
	"net"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/protocol"
)

// Rule E5: a validation is fenced once if the fetch before it has returned records from after a wake.
func TestRuleE5OvertakenValidationIsRepeated(t *testing.T) {
	t.Parallel()
	x := newSleepyTopic(t, 1)
	x.produce(1, 0)
	x.awaitAsleep()
	old := x.ends()[0].LeaderEpoch
	x.produce(1, 1)
	current := x.ends()[0].LeaderEpoch

	address := x.nodes[0].Image().Brokers[1].Listeners[0]
	client := dialRaw(t, net.JoinHostPort(address.Host, strconv.Itoa(int(address.Port))))
	fetch := func(epoch int32) {
		t.Helper()
		req := fetchOf("t", x.id, 1, 0)
		req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
		if p := client.ask(req, 11).(*kmsg.FetchResponse).Topics[0].Partitions[0]; len(p.RecordBatches) == 0 {
			t.Fatalf("a fetch in epoch %d: %+v", epoch, p)
		}
	}
	validate := func(epoch int32, code int16, end int64) {
		t.Helper()
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
			Topic: "t",
			Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{
				{CurrentLeaderEpoch: current, LeaderEpoch: epoch},
			},
		}}
		p := client.ask(req, 3).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
		if p.ErrorCode != code || p.EndOffset != end {
			t.Errorf("the end of epoch %d: %+v, want error %d and offset %d", epoch, p, code, end)
		}
	}
	fetch(old)
	validate(current, 0, 2)
	validate(old, protocol.FencedLeaderEpoch, -1)
	validate(old, 0, 1)
	fetch(old)
	fetch(current)
	validate(old, 0, 1)
}
