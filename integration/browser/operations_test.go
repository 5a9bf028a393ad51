package browser

import (
	"errors"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// moves makes the cluster uneven, and even again.
func (v *tour) moves() {
	v.c.run(`balsa topic create bulk --partitions 3 --replication-factor 1; balsa partition reassign bulk --to 1 --wait
		for p in 0 1 2; do head -c 9000000 /dev/zero | tr '\0' x | fold -w 1000 | balsa produce bulk -p $p; done`)
	v.section("Operations")
	v.shows(".head:has(h2)", `^Reassignments\s+Move partitions\s+Rebalance$`) // there is no throttle to remove
	v.section("Topics", "bulk", "Partitions", "Move")
	v.act("to", "2", "throttle", "50KB")
	v.c.shows("balsa partition reassignments", `bulk +0 +2 +1 `)
	v.shows("#moves .eta", `\d+ (s|min|h)`)
	v.page("operations")
	v.click("Cancel the move")
	v.act()
	v.c.shows("balsa partition reassignments; balsa partition list bulk", `(?s)no reassignment.*bulk +0 +1 +1 `)

	v.click("Plan")
	v.fill("topic", "bulk")
	v.fill("measure", "0")
	v.arrived(v.press("form", "Plan"))
	v.shows(".note", "2 replicas of 2 partitions to copy")
	v.page("plan")
	v.click("Rebalance")
	v.act("max-moves", "1", "throttle", "50KB")
	v.c.shows("balsa partition reassignments", `bulk +\d +[23] +1 `)
	v.click("Stop")
	v.act()
	v.shows("#rebalance", "has ended")
	v.click("Remove the throttle")
	v.act()
	v.shows(".head:has(h2)", `^Reassignments\s+Move partitions\s+Rebalance$`)
	v.c.shows("balsa partition reassignments; balsa cluster plan --topic bulk --measure 0",
		`(?s)no reassignment.*1 replica of 1 partition to copy`)
	v.click("Rebalance")
	v.act("topic", "bulk", "measure", "0")
	v.c.shows("balsa partition reassignments; balsa cluster plan --topic bulk --measure 0",
		`(?s)no reassignment.*the cluster is balanced`)
	v.shows("#rebalance", `(?s)has ended.*done: every preferred replica leads`)
}

// brokers drains and decommissions a fourth broker: each of the three has a replica that no other could take.
func (v *tour) brokers() {
	fourth, err := v.c.Add(4)
	testkit.Must(v.t, errors.Join(err, fourth.Start()))
	v.c.shows("balsa cluster nodes", `(?m)^4 .* up`)
	v.c.run(`balsa partition reassign bulk:0 --to 4 --wait; balsa config set leader.replication.throttled.rate=1000 --broker 4
		balsa topic alter bulk -c 'leader.replication.throttled.replicas=*'`)
	press := func(button, nodes string) {
		v.t.Helper()
		v.open("/console/operations")
		v.arrived(v.press("#brokers tbody tr:nth-child(4)", button))
		v.act()
		v.c.shows("balsa cluster nodes", nodes)
	}
	press("Drain", `(?m)^4 .* up, drained `)
	press("Undrain", `(?m)^4 .* up +\d`)
	press("Decommission", `(?m)^4 .* up, leaving `) // the throttle keeps it from ending
	press("Let it stay", `(?m)^4 .* up +\d`)
	v.c.run("balsa partition reassign --remove-throttle")
	press("Decommission", `\n3 .*\n$`)
}
