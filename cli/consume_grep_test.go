package cli

import (
	"strings"
	"testing"
)

func TestConsumeGrep(t *testing.T) {
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 1")
	c.feed("produce orders --key-separator :", "a:paid\nb:Refund 1\na:refund 2\nrefund:sent\n")
	for flags, want := range map[string]string{
		"--grep refund":                 "refund 2\n",
		"--grep (?i)^refund":            "Refund 1\nrefund 2\n",
		"--grep efund --count 1":        "Refund 1\n",
		"--grep efund --key a":          "refund 2\n",
		"--grep nothing":                "",
		"--grep sent --group searching": "sent\n",
	} {
		if got := c.must("consume orders " + flags); got != want {
			t.Errorf("%s: %q", flags, got)
		}
	}
	c.fails("consume orders --grep (", exitUsage, "--grep")
	c.fails("consume orders --grep a --share-group w", exitUsage, "cannot be together")
}

func TestFromAppliesToATopicThatIsNewToAShareGroup(t *testing.T) {
	c := commands{t, testBroker(t, nil)}
	c.must("topic create a b -p 1")
	c.feed("produce a", "in-a\n")
	c.feed("produce b", "in-b\n")
	c.must("consume a --share-group w --count 1", "in-a")
	code, stdout, stderr := c.run("consume a b --share-group w --from start")
	if code != 0 || stdout != "in-b\n" || !strings.Contains(stderr, "group w continues at its offsets in a,") {
		t.Errorf("exit code %d\n%s%s", code, stdout, stderr)
	}
}
