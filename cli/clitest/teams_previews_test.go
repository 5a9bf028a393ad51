package clitest

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestNoCommandIgnoresItsVirtualHost(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	inShop, lead := " --vhost shop"+root, c.as("shop-lead", "right")
	c.must("topic create outside -p 1 -c retention.ms=5000" + root)
	c.fails("partition list"+inShop, base.ExitNotFound, "shop has no topic or queue")
	c.fails("partition list --vhost none"+root, base.ExitNotFound, "there is no virtual host none")
	c.must("topic create orders -p 1 -c retention.ms=7000" + inShop)
	c.must("queue declare jobs" + inShop)
	c.must("topic share outside --with-vhost shop --as theirs" + root)

	// Without a topic, these commands apply to those of the virtual host.
	c.prints("partition list"+inShop, "shop.jobs 0", "outside")
	c.prints("partition list --vhost shop"+lead, "orders 0", "@")
	c.prints("partition elect-leader"+inShop, "@shop@orders", "outside")
	c.prints("config list"+inShop, "7000", "outside")
	c.must("txn find-hanging" + inShop)
	c.must("cluster plan --measure 0" + inShop)

	// These would act on the whole cluster.
	for _, line := range []string{
		"config set log.retention.ms=1000", "config unset log.retention.ms", "config describe",
		"config list --broker 1", "partition recover --all", "partition reassign --remove-throttle",
	} {
		c.fails(line+inShop, base.ExitUsage, "--vhost needs the name of a topic")
	}

	// A group or a transaction is that of the virtual host.
	c.must("config set consumer.session.timeout.ms=50000 --group billing" + inShop)
	c.must("config list --group @shop@billing"+root, "50000")
	c.prints("config list --group billing"+root, "", "50000")
	login := kgo.SASL(plain.Auth{User: "shop-lead", Pass: "right"}.AsMechanism())
	producer := c.client(login, kgo.TransactionalID("checkout"), kgo.ClientID("till"))
	testkit.Must(t, producer.BeginTransaction())
	testkit.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	c.must("connection list --vhost shop"+lead, "till")
	c.must("txn abort checkout --yes"+inShop, "aborted")
}

func TestListOfVirtualHostsShowsSuspension(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("vhost create shop web")
	c.must("vhost suspend shop")
	c.must("vhost list", "shop 0 0 suspended", "web 0 0 active")
	c.must("vhost list -o json", `"suspended": true`)
}

func TestPreviewsOfDeletionsNameTheSharesThatEnd(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, nil)
	inShop, lead := " --vhost shop"+root, c.as("shop-lead", "right")
	c.must("vhost create web" + root)
	c.must("topic create orders" + root)
	c.must("topic create orders" + lead)
	c.must("queue declare log --argument x-queue-type=stream" + lead)
	c.must("topic share orders --with-vhost web --as theirs" + inShop)
	c.must("topic share log --with-vhost web" + lead)

	const orders = "ending 1 share: orders from vhost shop to vhost web (as theirs)"
	const log = "ending 1 share: log from vhost shop to vhost web (not taken)"
	for line, says := range map[string]string{
		"topic delete orders" + lead: orders, "topic delete orders" + inShop: orders,
		"topic delete @shop@orders" + root: orders, "topic delete shop.log" + root: log,
		"topic delete log" + lead: log, "queue delete log" + lead: log, "queue delete log" + inShop: log,
		"vhost delete shop --everything" + root: "ending 2 shares", "vhost delete web" + root: "ending 2 shares",
	} {
		c.must(line+" --dry-run", says)
	}
	c.prints("topic delete orders --dry-run"+root, "would be deleted", "share")
}

func TestRefusalsNameTheLimitOfTheTeam(t *testing.T) {
	t.Parallel()
	c, root := startTeamCluster(t, map[string]string{"auto.create.topics.enable": "true"})
	lead := c.as("shop-lead", "right")
	c.must("queue declare jobs" + lead)
	c.must("quota set partitions=1 --vhost shop" + root)

	c.answers("first\n", "produce orders"+lead, base.ExitFailed, "cannot be created", "max-partitions")

	// The dead-lettered message waits until its queue can be declared.
	c.must("policy set short --pattern ^jobs message-ttl=1 dead-letter-exchange=none --yes" + lead)
	c.feed("publish --queue jobs"+lead, "expires\n")
	c.awaits("queue describe jobs"+lead, "max-partitions")
	c.must("quota set partitions=2 --vhost shop" + root)
	c.awaits("queue list"+lead, "%DLQ%jobs classic 1")

	c.must("quota set connections=0 --vhost shop" + root)
	c.fails("topic list"+lead, base.ExitUnreachable, "refuses the connection: vhost 'shop' has reached its limit of 0")
}
