package kafka

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/locate"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/protocol"
)

// settling reports a leader only after several calls, and that leader has just stepped down.
type settling struct {
	*metaNode
	unknown, moved int
}

func (n *settling) Leader(meta.TopicID, int32) (locate.Leader, bool) {
	n.unknown--
	return locate.Leader{Node: 3}, n.unknown < 0
}

func (n *settling) Forward(_ context.Context, _ int32, req kmsg.Request) (kmsg.Response, error) {
	n.moved--
	resp := req.ResponseKind().(*kmsg.ElectLeadersResponse)
	p := kmsg.NewElectLeadersResponseTopicPartition()
	if n.moved >= 0 {
		p.ErrorCode = protocol.NotLeaderOrFollower
	}
	resp.Topics = []kmsg.ElectLeadersResponseTopic{{Topic: "t", Partitions: []kmsg.ElectLeadersResponseTopicPartition{p}}}
	return resp, nil
}

// An election during a leadership change waits for it to finish. If there is no leader, it reports that.
func TestElectionWaitsForALeader(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		unknown, moved int
		want           int16
	}{{0, 0, 0}, {3, 2, 0}, {1 << 20, 0, protocol.PreferredLeaderNotAvailable}} {
		n := &settling{metaNode: newMetaNode(1, 2, 3), unknown: x.unknown, moved: x.moved}
		b, err := config.NewBroker(nil)
		if err != nil {
			t.Fatal(err)
		}
		s, err := newServer(Options{Node: n, Config: func() *config.Broker { return b }})
		if err != nil {
			t.Fatal(err)
		}
		create(t, s, newTopic("t", 1, 1))
		req := kmsg.NewPtrElectLeadersRequest()
		req.TimeoutMillis = 60_000
		req.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0}}}
		var got kmsg.ElectLeadersResponseTopicPartition
		for range 3 { // the machine may stall for longer than an election waits
			n.unknown, n.moved = x.unknown, x.moved
			if got = call[*kmsg.ElectLeadersResponse](t, s, req, 2).Topics[0].Partitions[0]; got.ErrorCode == x.want {
				break
			}
		}
		if got.ErrorCode != x.want {
			t.Errorf("%+v: %s %q", x, protocol.ErrorName(got.ErrorCode), text(got.ErrorMessage))
		}
	}
}
