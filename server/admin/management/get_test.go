package management

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

func getRequestOf(count int, ackMode string) string {
	return fmt.Sprintf(`POST /api/queues/%%2F/q/get {"count": %d, "ackmode": %q, "encoding": "auto", "truncate": 9}`,
		count, ackMode)
}

func TestGetTakesExactlyItsCountInFewCommits(t *testing.T) {
	const published, taken = 1200, 1000
	queues := queue.New(queue.Options{})
	server, node := startQueues(t, queues, nil)
	expect(t, server, `PUT /api/queues/%2F/q {}`, 201, ``)
	var bodies []string
	for i := range published {
		bodies = append(bodies, fmt.Sprint(i))
	}
	queuetest.PublishBodies(t, queues, "q", "", bodies...)
	log, _ := node.Partition(queuetest.KeyOf(queues, "q").Topic, 0)
	before := log.Status().LastIndex

	_, answer := expect(t, server, getRequestOf(taken, "ack_requeue_false"), 200, ``)
	var got []struct {
		Payload string
		Left    int `json:"message_count"`
	}
	testkit.Must(t, json.Unmarshal([]byte(answer), &got))
	if entries := log.Status().LastIndex - before; len(got) != taken || entries > 200 {
		t.Fatalf("the get returned %d messages for %d log entries, want %d for at most 200", len(got), entries, taken)
	}
	for i, m := range got {
		if m.Payload != bodies[i] || m.Left != published-1-i {
			t.Fatalf("message %d is %+v, want the payload %s and %d left", i, m, bodies[i], published-1-i)
		}
	}
	expect(t, server, getRequestOf(1, "ack_requeue_true"), 200, `[{"payload": "1000", "redelivered": false}]`)
}

func TestGetRequeuesTheMessagesBeyondItsSizeLimit(t *testing.T) {
	queues := queue.New(queue.Options{})
	server, _ := startQueues(t, queues, nil)
	expect(t, server, `PUT /api/queues/%2F/q {}`, 201, ``)

	// The small messages make the round of the large ones too long.
	const small, large, fitting = 32, 32, 24
	queuetest.PublishBodies(t, queues, "q", "", slices.Repeat([]string{"small"}, small)...)
	queuetest.PublishBodies(t, queues, "q", "", slices.Repeat([]string{strings.Repeat("x", 700_000)}, large)...)

	for _, want := range []int{small + fitting, large - fitting} {
		_, answer := expect(t, server, getRequestOf(100, "ack_requeue_false"), 200, ``)
		if got := strings.Count(answer, `"payload":`); got != want {
			t.Fatalf("the get returned %d messages, want %d", got, want)
		}
		if want == small+fitting {
			queuetest.AwaitReady(t, queues, "q", large-fitting)
		}
	}
}
