package streams

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// testGroupCommand takes a group through its life with Kafka's kafka-streams-groups.sh.
func testGroupCommand(t *testing.T, c *cluster) {
	command := java(installTools(t), "org.apache.kafka.tools.streams.StreamsGroupCommand", "error")
	// expect runs the command. Each pattern must match a whole line, in which single spaces separate the columns.
	expect := func(arguments string, patterns ...string) {
		t.Helper()
		args := slices.Concat(command[1:], []string{"--bootstrap-server", c.addrs[0]}, strings.Fields(arguments))
		out, err := exec.CommandContext(deadline(t), command[0], args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", arguments, err, out)
		}
		var lines []string
		for line := range strings.Lines(string(out)) {
			lines = append(lines, strings.Join(strings.Fields(line), " "))
		}
		for _, pattern := range patterns {
			if !slices.ContainsFunc(lines, regexp.MustCompile("^"+pattern+"$").MatchString) {
				t.Errorf("%s printed\n%s\nwant a line that matches %q", arguments, out, pattern)
			}
		}
	}

	a := c.newCounter(t, "tool")
	expectCommitted := func(when, topic string, want int) {
		t.Helper()
		got, err := a.committed(deadline(t), a.topic(topic))
		testkit.Must(t, err)
		if got != want {
			t.Errorf("%s, the offsets of %s add up to %d, want %d", when, topic, got, want)
		}
	}

	// A running group can be described.
	in := a.start("only")
	a.awaitExactCounts()
	const all = `0:\[0,1,2,3\]; 1:\[0,1,2,3\];`
	found := a.admin.FindGroupCoordinators(deadline(t), a.id)[a.id]
	testkit.Must(t, found.Err)
	coordinator := fmt.Sprintf(`tool \S+ \(%d\) `, found.NodeID)
	expect("--list", "tool")
	expect("--list --state Stable", "tool Stable")
	expect("--describe --group tool --state --verbose", coordinator+`sticky Stable [1-9]\d* [1-9]\d* 1`)
	expect("--describe --group tool --members --verbose",
		`tool [1-9]\d* 0 \S+ streams [1-9]\d* \S+ only-StreamThread-1-consumer ACTIVE: `+all+" TARGET-ACTIVE: "+all)
	ends, err := a.admin.ListEndOffsets(deadline(t), a.topic("orders"))
	testkit.Must(t, err)
	rows := []string{`tool tool-sales-repartition 0 \d+ \S+ \d+ \d+`}
	for partition, end := range ends[a.topic("orders")] {
		rows = append(rows, fmt.Sprintf(`tool tool.orders %d %d \S+ %[2]d 0`, partition, end.Offset))
	}
	expect("--describe --group tool --offsets --verbose", rows...)

	// It cannot be changed.
	const reset = "--reset-offsets --group tool --input-topic tool.orders --to-offset 2 --execute"
	const deleteOffsets = "--delete-offsets --group tool --input-topic tool.orders"
	const deleteGroup = "--delete --group tool --delete-all-internal-topics"
	expect(reset, "Error: .* is inactive, but the current state is Stable.")
	expect(deleteOffsets, "tool.orders 0 Error: .*GroupSubscribedToTopicException.*")
	expect(deleteGroup, ".*GroupNotEmptyException.*")
	expectCommitted("after the refused commands", "orders", round)
	a.awaitInternalTopics(a.internalTopics())

	// An empty group can. It still has its topology, from which the command learns the internal topics.
	a.stop(in)
	expect("--describe --group tool --state", coordinator+`.*Empty 0`)
	expect(reset, "tool tool.orders 0 2", "tool tool.orders 3 2")
	expectCommitted("after the reset", "orders", 2*partitions)
	expect(deleteOffsets, "tool.orders 0 Successful", "tool.orders 3 Successful")
	expectCommitted("after their deletion", "orders", 0)
	expectCommitted("after the deletion of other offsets", "customers", customers)

	expect(deleteGroup, `Deletion of requested streams groups \('tool'\) was successful.`)
	a.awaitInternalTopics(nil)
	groups, err := a.admin.ListGroups(deadline(t))
	testkit.Must(t, err)
	if slices.Contains(groups.Groups(), a.id) {
		t.Errorf("the deleted group is still listed among %v", groups.Groups())
	}
}
