package clitest

import (
	"regexp"
	"strings"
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

func TestLoneSurrogatesAreNotReplaced(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for _, fields := range []string{
		`"value":"a\ud83d"`, `"value":1,"key":"\ude00"`, `"value":1,"headers":{"\ud83d":1}`,
	} {
		c.stops("produce t -i json", "{"+fields+"}", "line 1: in the ", "half of a surrogate pair")
	}

	// An object is stored as its JSON text, which keeps the escape.
	c.feed("produce t -i json", `{"value":"\ud83d\ude00"} {"value":["\ud83d"]}`)
	c.printsExactly("consume t", "\U0001F600\n"+`["\ud83d"]`+"\n", "")
}

func TestRejectedLinesGetNoWarningAboutTheirEncoding(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	valid := strings.Repeat("k:"+strings.Repeat("v", 1000)+"\n", 100) // more than the detection of the encoding reads
	_, said := c.send("t -K : --rejects "+writeFile(t, ""), valid+"no key \xE9\nk:\xE9\n")
	if !strings.Contains(said, "line 102 is not UTF-8") {
		t.Errorf("the command says %q, want a warning about the line that it has sent", said)
	}
}
