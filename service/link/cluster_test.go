package link_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/servertest"
)

// busyShovel starts three brokers with a shovel from another cluster's queue. It returns the shovel's broker and
// another one, while the messages are moving.
func busyShovel(t *testing.T, messages int) (runner, other, source site) {
	var sites []site
	for _, b := range servertest.StartCluster(t, 3, func(int) map[string]string { return settings(t, nil) }) {
		sites = append(sites, site{Broker: b, t: t, vhost: "/"})
	}
	source = start(t)
	source.fill("a", messages)
	sites[0].declare("b", "")

	sites[0].shovel("src-uri=" + source.uri() + " src-queue=a src-prefetch-count=20 dest-uri=amqp:// dest-queue=b")
	var l api.Link
	testkit.Until(t, "messages move", func() bool {
		l = sites[0].links()[0]
		return l.Moved > 0
	})
	return sites[l.Broker-1], sites[l.Broker%3], source
}

func TestPlannedMoveOfALinkKeepsTheOrder(t *testing.T) {
	t.Parallel()
	const messages = 5000
	runner, other, _ := busyShovel(t, messages)
	for _, drained := range []bool{true, false} {
		drain := meta.DrainBroker{ID: runner.Config.NodeID(), Drained: drained}
		testkit.Must(t, other.Services().Node.Lease.ChangeEverywhere(t.Context(), drain))
		if on := other.await(api.LinkRunning, "").Broker; (on == drain.ID) == drained {
			t.Errorf("after %+v, the link runs on broker %d", drain, on)
		}
	}
	other.expect("b", 0, messages)
}

func TestLinkLosesNothingWithItsBroker(t *testing.T) {
	t.Parallel()
	const messages = 5000
	runner, other, source := busyShovel(t, messages)
	runner.Kill()

	seen := map[string]bool{}
	other.consume("b", 500, func(d amqp.Delivery) bool {
		seen[string(d.Body)] = true
		return len(seen) == messages
	})
	source.awaitReady("a", 0)
	if on := other.await(api.LinkRunning, "").Broker; on == runner.Config.NodeID() {
		t.Errorf("the link is said to run on the killed broker %d", on)
	}
}
