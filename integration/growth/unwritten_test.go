package growth

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/server/rocketmq/rocketmqtest"
	"github.com/balsa-broker/balsa/server/servertest"
)

// unwritten is a broker on which no replica of baseTopic has been written or loaded.
type unwritten struct {
	*client
	node *cluster.Node
}

func startUnwritten(t *testing.T) unwritten {
	b := servertest.Start(t, with(map[string]string{"balsa.replica.sleep.ms": "30000"}))
	u := unwritten{connect(t, b), b.Services().Node}
	testkit.Must(t, u.prepare())
	id := u.node.Image().Topic(baseTopic).ID
	for p := range int32(basePartitions) {
		testkit.Until(t, "the broker stands in", func() bool { return u.node.LeadsUnwritten(id, p, -1) })
	}
	return u
}

// staysUnloaded fails the test if an action has failed, or has loaded a replica.
func (u unwritten) staysUnloaded(action string, err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatalf("%s returned %v, want success", action, err)
	}
	for p := range int32(basePartitions) {
		if !u.node.Unwritten(u.node.Image().Topic(baseTopic).ID, p) {
			u.t.Fatalf("%s has loaded partition %d, want it to stay unloaded", action, p)
		}
	}
}

func TestListingLoadsNoUnwrittenReplica(t *testing.T) {
	t.Parallel()
	u := startUnwritten(t)
	for _, path := range listings {
		u.staysUnloaded("GET "+path, u.http(http.MethodGet, path, nil, io.Discard))
	}
	u.listAll()
	ends, err := u.admin.ListEndOffsets(u.ctx, baseTopic)
	u.staysUnloaded("listing", err)
	for p := range int32(basePartitions) {
		if end := ends[baseTopic][p]; end.Err != nil || end.Offset != 0 {
			t.Fatalf("partition %d has the end %+v, want 0", p, end)
		}
	}

	u.staysUnloaded("joining a share group", creators[ShareGroups].create(u.client, "share"))
	u.staysUnloaded("deleting a share group", creators[ShareGroups].remove(u.client, "share"))
}

func TestEpochsOfAnUnwrittenReplicaEndAsThoseOfALoadedOne(t *testing.T) {
	t.Parallel()
	u := startUnwritten(t)
	ask := func() (answers [4]kadm.OffsetForLeaderEpoch) {
		for i := range answers {
			all, err := u.admin.OffsetForLeaderEpoch(u.ctx,
				kadm.OffsetForLeaderEpochRequest{baseTopic: {0: int32(i - 1)}})
			testkit.Must(t, err)
			answers[i] = all[baseTopic][0]
		}
		return answers
	}
	before := ask()
	u.staysUnloaded("OffsetForLeaderEpoch", nil)
	u.node.Partition(u.node.Image().Topic(baseTopic).ID, 0)
	if after := ask(); after != before {
		t.Errorf("the epochs -1 to 2 end at %+v, want %+v as in the loaded replica", before, after)
	}
}

func TestRocketMQReadsLoadNoUnwrittenReplica(t *testing.T) {
	t.Parallel()
	u := startUnwritten(t)
	testkit.Must(t, u.alterConfig(kmsg.ConfigResourceTypeTopic, baseTopic, config.KeyIndex, new("true")))
	queue := rocketmqtest.QueueFields("group", baseTopic, 0, wire.Int("timestamp", 1), wire.Text("key", "k"),
		wire.Int("maxNum", 1), wire.Int("beginTimestamp", 0), wire.Int("endTimestamp", int64(1)<<60))
	for _, code := range []wire.Code{
		wire.GetMinOffset, wire.GetMaxOffset, wire.SearchOffsetByTimestamp, wire.GetEarliestStoreTime,
		wire.QueryConsumerOffset, wire.GetTopicStats,
	} {
		u.staysUnloaded(fmt.Sprint("request ", code), u.rocketMQ(code, nil, queue...))
	}
	if r := u.rocket.Do(wire.QueryMessage, nil, queue...); r.Code != wire.QueryNotFound {
		t.Errorf("a search by key returned %d: %s, want that nothing is found", r.Code, r.Remark)
	}

	// A pull waits without the replica, and still gets the first message.
	waiting := u.rocket.Start(wire.PullMessage, nil, rocketmqtest.PullFields("group", baseTopic, 0, 0)...)
	testkit.Until(t, "the pull waits", func() bool {
		var metrics strings.Builder
		testkit.Must(t, u.http(http.MethodGet, "/metrics", nil, &metrics))
		return strings.Contains(metrics.String(), "waiting_pulls 1\n")
	})
	u.staysUnloaded("a search or a pull", nil)
	testkit.Must(t, produceOnce(u.client, ""))
	if got := u.rocket.Messages(u.rocket.Await(waiting)); len(got) != 1 {
		t.Errorf("the pull returned %d messages, want the first one", len(got))
	}
}
