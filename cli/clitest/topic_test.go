package clitest

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestTopicPatterns(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for _, name := range []string{"test-a", "test-b", "tests", "orders"} {
		c.must("topic create " + name + " -p 1")
	}
	if out := c.must("topic list test-*"); strings.Count(out, "\n") != 3 || strings.Contains(out, "tests") {
		t.Error(out)
	}
	if out := c.must("topic list --regex test.+"); strings.Count(out, "\n") != 4 {
		t.Error(out)
	}
	c.fails("topic delete test-*", base.ExitUsage, "2 topics would be deleted with all records: test-a test-b; use --yes")
	c.must("topic describe test-*", "topic test-a", "topic test-b")
	c.fails("topic alter test-* -c retention.ms=3600000", base.ExitUsage, "2 topics would be altered: test-a test-b; use --yes")
	c.must("topic alter test-* -c retention.ms=1h --yes", "test-a: altered", "test-b: altered")
	c.must("topic delete test-* --dry-run", "test-a: would be deleted", "test-b: would be deleted")
	c.must("topic list test-a")
	c.must("topic delete test-* --yes", "test-a: deleted", "test-b: deleted")
	c.fails("topic delete test-* --yes", base.ExitNotFound, `no topic matches "test-*"`)
	c.must("topic delete test-* --yes --if-exists")
	c.fails("topic list --regex (", base.ExitUsage, "not a valid topic pattern")
	c.must("topic delete tests", "tests: deleted")
	if out := c.must("topic list"); strings.Count(out, "\n") != 2 || !strings.Contains(out, "orders") {
		t.Error(out)
	}
}

func TestTopicTrim(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create t -p 2")
	cl := c.client()
	for i := range 6 {
		r := &kgo.Record{Topic: "t", Partition: int32(i % 2), Value: []byte{byte('0' + i)}, Timestamp: time.Now().Add(time.Duration(i-6) * time.Hour)}
		testkit.Must(t, cl.ProduceSync(t.Context(), r).FirstErr())
	}
	c.fails("topic trim t --before 1", base.ExitUsage, "up to 2 records of t would be deleted permanently; use --yes")
	c.fails("topic trim t --before 9 --yes", base.ExitFailed, "ends at offset 3, before 9")
	c.fails("topic trim t", base.ExitUsage, "--before is missing")
	c.fails("topic trim t --before -5 --yes", base.ExitUsage, "not \"-5\"")
	c.must("topic trim t -p 1 --before @90m --dry-run", "t 1 0 2 would be deleted")
	c.must("topic trim t -p 1 --before @90m --yes", "t 1 0 2 deleted")
	if out := c.must("consume t --format %v -p 1"); out != "5" {
		t.Errorf("left are %q", out)
	}
	c.must("topic empty t --yes", "t 0 0 3 deleted", "t 1 2 3 deleted")
	if out := c.must("consume t"); out != "" {
		t.Errorf("left are %q", out)
	}
	c.must("topic empty t --yes", "there is nothing to delete")
	c.must("topic create compacted -p 1 -c cleanup.policy=compact")
	if code, said := c.send("compacted -K :", "k:v\n"); code != 0 {
		t.Fatal(said)
	}
	c.fails("topic empty compacted --yes", base.ExitFailed, "cleanup.policy=compact,delete")
	c.produce("t", 0, 1)
	if out := c.must("consume t --format %o"); out != "3" {
		t.Errorf("the next record has offset %s, not 3", out)
	}
}

func TestTopicSettingsWithUnits(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	_, _, said := c.run("topic create t -p 1 -c retention.ms=7d -c retention.bytes=1GB -c segment.bytes=16MiB")
	if !strings.Contains(said, "retention.ms=7d: 604800000\n") {
		t.Errorf("nothing says what 7d is: %q", said)
	}
	c.must("topic describe t", "retention.ms 604800000", "retention.bytes 1000000000", "segment.bytes 16777216")
	c.must("topic alter t -c retention.ms=12h -c retention.bytes=-1")
	c.must("topic describe t", "retention.ms 43200000", "retention.bytes -1")
	c.fails("topic alter t -c retention.ms=soon", base.ExitFailed, "retention.ms")
}

func TestTopicListSizes(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create small -p 1")
	c.must("topic create large -p 2")
	if code, said := c.send("large", strings.Repeat(strings.Repeat("x", 999)+"\n", 300)); code != 0 {
		t.Fatal(said)
	}
	c.must("topic list", "TOPIC PARTITIONS REPLICAS SIZE large 2 1 29", "KiB small 1 1 ")
	c.must("topic list -o json", `"bytes": 30`)
}
