package browser

import (
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestMirrors is the part of the tour that needs a second cluster.
func TestMirrors(t *testing.T) {
	t.Parallel()
	source := harness.StartForTest(t, harness.Options{
		Nodes: 1, Dir: t.TempDir(), Binary: binary,
		Set: []string{"offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", "balsa.mirror.dir="},
	})
	c := start(t, false, nil, "balsa.mirror.dir=")
	v := &tour{tab: newTab(t, c.console(1), lightWide), c: c, used: map[string]bool{}}
	atSource := func(script string) { c.run(`export BALSA_BROKERS="$1"; `+script, source.Bootstrap()[0]) }
	atSource("balsa topic create orders payments; seq 5 | balsa produce orders")
	atSource("balsa consume orders --group '<i>billing'")

	v.open("/")
	v.section("Operations", "Mirrors")
	v.shows(".empty", "There is no mirror")
	v.click("Create a mirror")
	v.fill("mirror", "old", "from", source.Bootstrap()[0], "settings", "mirror.metadata.refresh.interval.ms=200")
	v.inspect("do-create-mirror-form")
	c.shows(v.ask()+" --dry-run", "The source can be copied")
	v.shows("#preview tbody", `^orders\s+1\s+5\npayments`)
	v.act()
	v.section("Operations", "Mirrors")
	v.shows("#mirrors tbody", `^old\s+copying\s+\S+\s+2\s+100 %\s+0\s+\d`)
	v.page("mirrors")
	v.click("old")
	v.shows("#topics tbody", `(?s)^orders\s+copying\s+1\s+0\s+payments`)
	v.shows("#groups tbody", `^<i>billing\s+ready`)
	v.page("mirror")

	// Only a former primary with stranded messages has a button for this action.
	v.open("/console/do/rescue-mirror?mirror=old")
	v.ask()
	v.shows(".question", "^Move 0 messages")
	v.act()

	v.click("Pause")
	v.act()
	c.shows("balsa mirror list", `old +paused`)
	v.click("Resume")
	v.act()
	c.shows("balsa mirror list", `old +copying`)

	v.click("Promote")
	v.ask("topics", "pay.*")
	v.shows("#preview tbody", `^payments$`)
	v.act()
	v.shows("#topics tbody", `(?s)^orders\s+copying.*payments\s+promoted`)
	c.run("echo first | balsa produce payments")

	v.moveIn(source.Nodes[0])

	testkit.Must(t, source.Nodes[0].Kill())
	v.section("Overview")
	v.shows("h1", "^Mirror old cannot copy")
	v.section("Operations", "Mirrors", "old")
	v.shows(".note.bad", "balsa mirror failover old")
	v.page("mirror-failing")
	v.click("Fail over")
	v.ask()
	v.shows(".question", `received after \d{4}-.* may be missing`)
	v.act()
	c.run("echo 6 | balsa produce orders")
	c.shows("balsa consume orders --group '<i>billing'", `^6\n`)
	v.checkComplete(true)

	// The source returns, and gets a mirror that keeps its topics closed.
	testkit.Must(t, source.Nodes[0].Start())
	c.shows(`balsa mirror list --brokers "$1"`, `\nold +`, source.Bootstrap()[0])

	// In the other direction, a mirror cannot read its only topic, because the broker that stores it is down.
	c.run("balsa topic create lost --replication-factor 1; balsa partition reassign lost --to 3 --wait")
	c.run("seq 5 | balsa produce lost")
	testkit.Must(t, c.Node(3).Kill())
	c.shows(`export BALSA_BROKERS="$1"; balsa mirror create back --from "$2" --topics lost || true
		balsa mirror status back`, "progress is unknown", source.Bootstrap()[0], c.Bootstrap()[0])
	v.tab = newTab(t, "http://"+source.Nodes[0].HTTPAddr, lightWide)
	v.open("/console/mirrors")
	v.shows("#mirrors tbody td:nth-child(5)", "^–\n–$")
	v.click("back")
	v.shows("#mirror dt", "^State\nLast complete copy$")
	v.page("mirror-unread")
}

// moveIn moves a queue in and back. A Balsa broker stands in for RabbitMQ.
func (v *tour) moveIn(source *harness.Node) {
	atSource := `export BALSA_BROKERS="$1"; `
	v.c.run(atSource+"balsa vhost create rabbit; balsa queue declare mails --vhost rabbit", source.KafkaAddr)
	v.c.run(atSource+"seq 3 | balsa publish --queue mails --vhost rabbit", source.KafkaAddr)

	v.section("Queues", "Links", "Move in from RabbitMQ")
	v.ask("mirror", "rabbit", "from", "amqp://guest@"+source.KafkaAddr, "management", "http://"+source.HTTPAddr,
		"from-vhost", "rabbit", "into-vhost", "moved")
	v.fill("password", "guest")
	v.act()
	v.shows("#queues tbody", `^mails rabbit\s+mov\w+\s+3\s+0\s`)
	v.page("rabbitmq-mirror")

	v.click("Move back")
	v.act()
	v.c.shows(atSource+"balsa queue list --vhost rabbit", `mails +classic +3 `, source.KafkaAddr)
	v.click("Delete")
	v.act()
	v.c.lacks("balsa mirror list", "rabbit")
	v.c.run(atSource+"balsa vhost delete rabbit --everything --yes", source.KafkaAddr)
}
