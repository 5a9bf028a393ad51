package clitest

import (
	"strings"
	"testing"
)

func TestGroupContinuesInATopicRestoredFromAnExport(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.feed("produce orders", "a\nb\nc\nd\ne\n")
	c.must("consume orders --group billing --count 3")
	c.must("topic trim orders --before 2 --yes")
	export, offsets := c.must("consume orders -o json"), writeFile(t, c.must("group export-offsets billing"))
	c.must("topic delete orders --yes")
	c.must("topic create orders -p 1")

	code, said := c.send("orders --input json", export)
	if code == 0 || !strings.Contains(said, "--renumber") {
		t.Errorf("the import exited with %d and said %q, want a refusal that names --renumber", code, said)
	}
	c.feed("produce orders --input json --renumber", export)
	c.must("group reset-offsets billing --execute --to-file " + offsets + " --records " + writeFile(t, export))
	c.printsExactly("consume orders --group billing", "d\ne\n", "")
}

func TestExpiredRecordIsRejected(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	const old = `{"value":"old","timestamp":"2020-01-01T00:00:00Z"}`
	c.must("topic create existing")
	for _, topic := range []string{"existing", "missing"} {
		code, said := c.send("--input json "+topic, old)
		if code == 0 || !strings.Contains(said, "retention.ms") {
			t.Errorf("producing to %s exited with %d and said %q, want a refusal for the retention", topic, code, said)
		}
	}
	c.must("topic create archive -c retention.ms=-1")
	c.feed("produce archive --input json", old)
	c.printsExactly("consume archive", "old\n", "")
}

func TestChangedOffsetsAreRefusedInEveryPartitionAndAfterResume(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, map[string]string{"num.partitions": "2"})}
	const export = `{"topic":"orders","partition":1,"offset":0,"value":"a"}
{"topic":"orders","partition":1,"offset":5,"value":"b"}
`
	for _, flags := range []string{"", " --resume 2"} {
		code, said := c.send("orders --input json"+flags, export)
		if code == 0 || !strings.Contains(said, "would get offset 1") {
			t.Fatalf("with %q, the import exited with %d and said %q, want a refusal of the gap", flags, code, said)
		}
		c.printsExactly("consume orders", "a\n", "")
	}
	c.feed("produce orders --input json --resume 2 --renumber", export)
	c.printsExactly("consume orders", "a\nb\n", "")
}
