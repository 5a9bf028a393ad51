package clitest

import (
	"regexp"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// What balsa consume -o json prints goes back in, and gives the same records.
func TestRecordsGoOutAndIn(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create from -p 3")
	c.must("topic create to -p 3")
	old := time.UnixMilli(time.Now().Add(-48 * time.Hour).UnixMilli())
	records := []*kgo.Record{
		{Partition: 2, Key: []byte("k"), Value: []byte("two\nlines\r\n\"quoted\" \u2028 <&>"), Timestamp: old},
		{Partition: 0, Key: []byte{0xFF, 0}, Value: []byte{0xE9, '\n', 0}, Timestamp: old.Add(time.Millisecond)},
		{Partition: 1, Key: nil, Value: []byte{}},
		{Partition: 1, Key: []byte{}, Value: nil},
		{Partition: 2, Value: []byte("v"), Headers: []kgo.RecordHeader{{Key: "null"}, {Key: "empty", Value: []byte{}}, {Key: "text", Value: []byte(" a ")}, {Key: "\xFF", Value: []byte{0xFE}}}},
	}
	cl := c.client()
	for _, r := range records {
		r.Topic = "from"
		testkit.Must(t, cl.ProduceSync(t.Context(), r).FirstErr())
	}
	printed := c.must("consume from -o json")
	if code, said := c.send("to --input json", printed); code != 0 {
		t.Fatalf("exit code %d: %s", code, said)
	}
	byPartition := func(topic string) (out string) {
		for _, p := range []string{"0", "1", "2"} {
			out += c.must("consume " + topic + " -o json -p " + p)
		}
		return regexp.MustCompile(`"(topic|leader_epoch)":[^,}]*`).ReplaceAllString(out, "")
	}
	if from, to := byPartition("from"), byPartition("to"); from != to || from == "" {
		t.Errorf("out:\n%s\nin:\n%s", from, to)
	}
	if code, said := c.send("to --input json", "[]"); code == 0 {
		t.Errorf("a list is taken for a record: %s", said)
	}
}
