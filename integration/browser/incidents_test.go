package browser

import (
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// incident is a fault, and what the overview says during it.
type incident struct {
	name    string
	prepare func(t *testing.T, c *harness.Cluster)
	// cause brings the fault about. It returns what a person does who follows the first step.
	cause func(c *cluster) (mend func())
	// says is the headline, and step the first thing to do.
	says, step string
	// command is one that the overview shows, and prints is what it prints. TOPIC stands for the topic orders.
	command, prints string
	// ends is a further command of the overview that ends the fault; empty: only a person can.
	ends string
	// then is the headline after that, if broker 3 is still to be started.
	then string
}

var incidents = []incident{
	{
		name:  "a killed broker",
		cause: func(c *cluster) func() { return c.kill(3) },
		says:  `^Broker 3 is down, for \w+\.$`, step: `^Start it at 127\.0\.0\.1:\d+\.$`,
		command: `^balsa cluster nodes --brokers \S+$`, prints: `(?m)^3 .* down`,
	},
	{
		name: "a killed broker that is lost for good",
		cause: func(c *cluster) func() {
			spare, err := c.Add(4)
			testkit.Must(c.t, errors.Join(err, spare.Start()))
			c.shows("balsa cluster nodes", `(?m)^4 .* up`)
			c.kill(3)
			return nil
		},
		says: `^Broker 3 is down, for \w+\.$`, step: `^Start it at `,
		command: `^balsa cluster nodes --brokers \S+$`, prints: `(?m)^3 .* down`,
		ends: `^balsa cluster decommission 3 --brokers \S+$`,
	},
	{
		name:  "a lost majority",
		cause: func(c *cluster) func() { c.kill(3); return c.kill(2) },
		says:  `^The controller has no majority: brokers 1, 2 and 3 vote, and 2 and 3 are down\.`, step: `^Start 1 of brokers 2 and 3\.$`,
		command: `^balsa cluster nodes --brokers \S+$`, prints: `(?ms)^2 .* down.*^3 .* down`,
		then: `^Broker 3 is down`,
	},
	{
		name: "a full disk",
		prepare: func(t *testing.T, c *harness.Cluster) {
			unmount, err := harness.SmallDisk(c.Node(2).Dir, "tmpfs", 256)
			if err != nil {
				t.Skipf("a small disk needs root: %v", err)
			}
			t.Cleanup(func() { testkit.Must(t, unmount()) })
			c.Node(2).Set = []string{"balsa.disk.min.free.bytes=48000000"}
			for _, n := range c.Nodes { // by default the room comes after up to six minutes
				n.Set = append(n.Set, "log.retention.check.interval.ms=500", "log.segment.delete.delay.ms=0")
			}
		},
		cause: func(c *cluster) func() {
			// The topic orders has 40 MB of records that are two hours old.
			c.run("balsa topic alter orders -c segment.bytes=4MiB")
			cl := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
			for range 80 {
				testkit.Must(c.t, cl.ProduceSync(c.t.Context(), &kgo.Record{Topic: "orders", Value: make([]byte, 500_000), Timestamp: time.Now().Add(-2 * time.Hour)}).FirstErr())
			}
			c.shows("balsa partition describe orders:0", `(?m)^2 .*in sync +3\d\.\d MiB +0 B`)
			_, err := c.Node(2).Fill(44_000_000)
			testkit.Must(c.t, err)
			return nil
		},
		says: `^The disk of broker 2 is full \(.* free\)\.\nIt rejects records`, step: `^Find what is large:`,
		command: `^balsa partition list --brokers \S+$`, prints: `orders +0 .* 3\d\.\d MiB`,
		ends: `^balsa topic alter TOPIC -c retention.ms=3600000 --brokers \S+$`,
	},
	{
		name: "a stuck consumer",
		cause: func(c *cluster) func() {
			c.run("balsa config set balsa.consumer.stuck.ms=1000; echo first | balsa produce orders")
			cl := c.client(kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.ClientID("invoicer"), kgo.DisableAutoCommit())
			work := func() {
				testkit.Must(c.t, cl.PollFetches(c.t.Context()).Err())
				testkit.Must(c.t, cl.CommitUncommittedOffsets(c.t.Context()))
			}
			work()
			c.run(`printf 'poison\nsecond\nthird\n' | balsa produce orders`)
			return work
		},
		says:    `^Group billing is stuck: its offset in orders:0 has been 1 for \w+, with a lag of 3\.\nThe client invoicer at 127\.0\.0\.1 has this partition\.$`,
		step:    `^Find the member that makes no progress, and restart it:\s+balsa group describe billing `,
		command: `^balsa consume orders --partition 0 --offset 1 --count 1 --brokers \S+$`, prints: `^poison\n$`,
	},
}

// kill kills a broker, and returns a function that starts it again.
func (c *cluster) kill(id int32) func() {
	testkit.Must(c.t, c.Node(id).Kill())
	return func() { testkit.Must(c.t, c.Node(id).Start()) }
}

// TestIncidents keeps the overview open while a fault comes and goes. The page is never loaded again.
func TestIncidents(t *testing.T) {
	t.Parallel()
	for _, fault := range incidents {
		t.Run(fault.name, func(t *testing.T) {
			t.Parallel()
			c := start(t, false, func(c *harness.Cluster) {
				if fault.prepare != nil {
					fault.prepare(t, c)
				}
			})
			c.run("balsa topic create orders; balsa cluster status --check --wait")
			c.shows("balsa cluster status -o json", `(?s)("controller_voter": true.*){3}`)
			b := newTab(t, c.console(1), lightWide)
			b.open("/")
			b.shows("h1", "^All is well")

			mend := fault.cause(c)
			b.shows(".finding:first-child .says", fault.says)
			b.shows(".finding:first-child li:first-child", fault.step)
			b.inspect("overview")
			b.setLook(darkPhone)
			b.inspect("overview")
			t.Log(b.text(".finding:first-child"))
			c.shows(b.command(fault.command), fault.prints)

			if fault.ends != "" {
				c.run(strings.Replace(b.command(fault.ends), "TOPIC", "orders", 1))
			} else {
				mend()
			}
			if fault.then != "" {
				b.shows("h1", fault.then)
				testkit.Must(t, c.Node(3).Start())
			}
			c.run("balsa cluster status --check --wait --timeout " + patience.String())
			b.shows("h1", "^All is well")
		})
	}
}

// command returns the command of the overview that matches a regular expression.
func (b *tab) command(pattern string) string {
	b.t.Helper()
	all := b.texts(".verdict code")
	i := slices.IndexFunc(all, regexp.MustCompile(pattern).MatchString)
	if i < 0 {
		b.t.Fatalf("the overview has no command %s: %q", pattern, all)
	}
	return all[i]
}

// A page whose broker has died says that it is out of date. A broker that has started alone shows what it waits for.
func TestOwnBrokerIsGone(t *testing.T) {
	t.Parallel()
	c := start(t, false, nil)
	c.shows("balsa cluster status -o json", `(?s)("controller_voter": true.*){3}`)
	b := newTab(t, c.console(1), lightWide)
	b.open("/")
	c.kill(3)
	c.kill(2)
	restart := c.kill(1)
	b.shows("#stale:not([hidden])", "The broker does not answer.*This page shows the state of")
	b.inspect("stale")
	restart()
	b.shows("#live:not(.old) h1", "^The controller has no majority")
	c.shows(b.command("^balsa cluster nodes --http "), `(?m)^2 .* down`)
}
