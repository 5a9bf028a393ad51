package records

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The client asks for a record's partition again when it is sent again, after writing its first choice into the
// record. That value must not count as the user's choice: fewer partitions may have a leader by then, and all records
// would go to one partition.
func TestPartitionerTakesOnlyTheUsersChoice(t *testing.T) {
	java, _ := newPartitioner("java")
	p := java.ForTopic("orders")
	free := &kgo.Record{Partition: -1, Value: make([]byte, 1<<20)}
	pin(t.Context(), free)
	free.Partition = 5
	for range 20 {
		if got := p.Partition(free, 4); got >= 4 || p.RequiresConsistency(free) {
			t.Fatalf("a record without a partition goes to %d of 4", got)
		}
	}
	bound := &kgo.Record{Partition: 3}
	pin(t.Context(), bound)
	if got := p.Partition(bound, 6); got != 3 || !p.RequiresConsistency(bound) {
		t.Errorf("a record for partition 3 goes to %d", got)
	}
}

// Files of offsets are read as people and their programs save them.
func TestParseOffsets(t *testing.T) {
	const want = "[{orders 0 5} {orders 1 6}]"
	for name, file := range map[string]string{
		"kafka-consumer-groups.sh": "\"orders\",0,5\n\"orders\",1,6\n",
		"CRLF":                     "orders,0,5\r\norders,1,6\r\n",
		"spreadsheet":              "Topic;Partition;Offset\r\norders;0;5\r\norders;1;6\r\n;;\r\n",
		"other columns":            "offset,note,partition,topic\n5,x,0,orders\n6,,1,orders\n",
		"separator named":          "sep=;\norders;0;5\norders;1;6\n",
		"tabs":                     "orders\t0\t5\norders\t1\t6",
		"blanks":                   "orders   0  5\norders   1  6\n",
		"list":                     `[{"topic":"orders","partition":0,"offset":5},{"topic":"orders","partition":1,"offset":6}]`,
		"kafka-delete-records.sh":  `{"partitions":[{"topic":"orders","partition":0,"offset":5},{"topic":"orders","partition":1,"offset":6}],"version":1}`,
	} {
		rows, err := parseOffsets([]byte(file))
		var got []string
		for _, r := range rows {
			got = append(got, fmt.Sprintf("{%s %d %d}", r.Topic, r.Partition, r.Offset))
		}
		if err != nil || fmt.Sprint(got) != want {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

// An error names the line and the column.
func TestParseOffsetsErrors(t *testing.T) {
	for file, want := range map[string]string{
		"orders,0,5\norders,x,6\n":   `line 2, column 8: "x" is not a valid partition`,
		"orders,0,5\norders,1\n":     "line 2, column 1: offset is missing",
		"orders;0;1.5\n":             `line 1, column 10: "1.5" is not a valid offset`,
		"orders,0,-1\n":              `line 1, column 10: "-1" is not a valid offset`,
		",0,1\n":                     `line 1, column 1: "" is not a valid topic`,
		"a,0,1\n\"b,1,2\n":           "line 2,",
		"[\n {\"topic\":\"a\"}\n]":   "line 2, column 2: partition is missing",
		"[\n {\"topics\":\"a\"}\n]":  "line 2, column 2: topic is missing",
		"[{\"partition\":\"0\"}]":    "line 1, column 17: partition is a string, and must be a whole number",
		"[{\"topic\":\"a\"},]":       "line 1, column 16: invalid character ']'",
		"[\n{\"topic\":\"a\"":        "line 2, column 12: unexpected end",
		"[{\"topic\":\"a\"}] []":     "line 1, column 17: invalid character '['",
		"{\"offsets\":5}":            "line 1, column 12: offsets is a number, and must be a list",
		"[\n 5 ]":                    "line 2, column 2: the document is a number",
		"[{\"topic\":\"a\"} // x\n]": "line 1, column 16: invalid character '/'",
	} {
		if _, err := parseOffsets([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", file, err, want)
		}
	}
}
