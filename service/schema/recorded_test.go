package schema_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/parser"
)

type exchange struct {
	Method, Path string
	Body         json.RawMessage
	Status       int
	Response     any
}

// blank replaces the values that the recording does not determine. Their members must still be present.
func blank(t *testing.T, v any, serialized bool) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			blank(t, element, serialized)
		}
	case map[string]any:
		for name, member := range v {
			blank(t, member, serialized)
			switch {
			case slices.Contains([]string{"ts", "message", "messages", "kafka-cluster"}, name):
				v[name] = nil
			case name == "schema" && serialized:
				parsed, err := parser.Parse(format.Protobuf, format.Source{Text: member.(string)})
				testkit.Must(t, err)
				v[name] = parsed.Normalized()
			}
		}
	}
}

func (e exchange) check(t *testing.T, c client) {
	t.Helper()
	status, text := c.do(e.Method+" "+e.Path, strings.TrimPrefix(string(e.Body), "null"))
	var got any
	testkit.Must(t, json.Unmarshal([]byte(text), &got))
	blank(t, []any{got, e.Response}, strings.Contains(e.Path, "format=serialized"))
	if status != e.Status || !reflect.DeepEqual(got, e.Response) {
		t.Errorf("%s %s %s:\n got %d %s\nwant %d %v", e.Method, e.Path, e.Body, status, text, e.Status, e.Response)
	}
}

// Each request goes to another broker than the one before it.
func TestRecordedRequestsGiveConfluentsResponsesAndRecords(t *testing.T) {
	t.Parallel()
	brokers := servertest.StartCluster(t, 3, func(int) map[string]string {
		return map[string]string{"default.replication.factor": "1", "balsa.http.listen": loopback.Any(t)}
	})
	for i, e := range readLines[exchange](t, "testdata/requests.jsonl") {
		e.check(t, clientOf(t, brokers[i%len(brokers)]))
	}
	lines := func(records []*kgo.Record) string {
		var text strings.Builder
		for _, r := range records {
			if key := string(r.Key); !strings.Contains(key, "NOOP") && !strings.Contains(key, "CLEAR_SUBJECT") {
				fmt.Fprintf(&text, "%s %s\n", r.Key, r.Value)
			}
		}
		return text.String()
	}
	if got, want := lines(readTopic(t, brokers[0])), lines(recordedTopic(t)); got != want {
		t.Errorf("the topic has\n%s\nwant\n%s", got, want)
	}
	if replicas := brokers[0].Services().Node.Image().Topic("_schemas").Partitions[0].Replicas; len(replicas) != 3 {
		t.Errorf("the topic has the replicas %v", replicas)
	}
}

func TestRecordedTopicGivesConfluentsLastResponses(t *testing.T) {
	t.Parallel()
	b := start(t, nil)
	writeForeignTopic(t, kafkaClient(t, b), recordedTopic(t))
	for _, e := range slices.Backward(readLines[exchange](t, "testdata/requests.jsonl")) {
		if e.Method != "GET" {
			break
		}
		e.check(t, clientOf(t, b))
	}
	clientOf(t, b).expect("GET /balsa/status", "", `"state":"foreign","unreadable":0`)
}
