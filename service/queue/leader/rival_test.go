package leader_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue/leader"
	. "github.com/balsa-broker/balsa/service/queue/queuetest"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// Rule Q24: a second stand-in wins an election and tells its gateway, but replicates nothing. The first stand-in wins
// the next election, so its leadership continues. The gateway must follow it again.
func TestRuleQ24GatewayReturnsFromARivalLeader(t *testing.T) {
	testbed.Simulate(t, testRuleQ24GatewayReturnsFromARivalLeader)
}

func testRuleQ24GatewayReturnsFromARivalLeader(t *testing.T) {
	brokers := sleepyCluster(t, 3)
	first, rival := brokers[0], brokers[1]
	name := declareAt(t, brokers, first, "work", nil)
	key := KeyOf(first.Service, name)

	// One message fills the consumer's window, so the change of the epoch must also renew its credit.
	c, wake := Subscribe(t, rival, key, 2)
	PublishBodies(t, first.Service, name, "", strings.Repeat("x", rpc.WindowBytes))
	awaitAsleep(t, brokers...)
	l := first.LeadershipOf(key)

	heal := electUnnoticed(t, key, first, rival, brokers[2])
	PublishBodies(t, first.Service, name, "", "next")
	heal()
	testkit.Until(t, "the rival steps down", func() bool { return rival.LeadershipOf(key) == nil })
	if !l.Active() {
		t.Fatal("the rival's election has ended the first leadership, but the test needs it to continue")
	}

	TakeOne(t, c, wake)
	WantText(t, string(TakeOne(t, c, wake).Message.Body), "next")
}

// electUnnoticed makes the rival win the election of a sleeping partition, and isolates it before any other broker
// learns of that.
func electUnnoticed(t *testing.T, key meta.PartitionKey, first, rival, voter *Broker) (heal func()) {
	t.Helper()
	network := testbed.Network(t)
	ip := func(b *Broker) string {
		host, _, _ := net.SplitHostPort(b.Node.Image().Brokers[b.ID].ClusterAddr)
		return host
	}
	network.Cut(ip(rival), ip(first))
	network.Delay(ip(rival), ip(voter), 50*time.Millisecond)

	// A request without commands wakes the partition, and then makes the feeds report its leader.
	p, _ := rival.Node.Partition(key.Topic, key.Partition)
	p.Sleep().Stand(true)
	_, err := leader.ServeLedger(rival.Leaders, t.Context(), rival.ID, rpc.Request(key, rpc.OpCommands))
	testkit.Must(t, err)
	testkit.Must(t, p.Sleep().Wake(t.Context()))
	network.Cut(ip(rival), ip(voter))

	return func() {
		network.Heal(ip(rival), ip(first))
		network.Heal(ip(rival), ip(voter))
	}
}
