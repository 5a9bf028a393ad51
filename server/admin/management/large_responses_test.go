package management

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue"
)

// fill publishes count messages to the queue q, each with its own routing key.
func fill(t *testing.T, server *httptest.Server, arguments string, count int, properties, payload string) {
	t.Helper()
	expect(t, server, `PUT /api/queues/%2F/q {"arguments": `+arguments+`}`, 201, ``)
	expect(t, server, `POST /api/bindings/%2F/e/amq.fanout/q/q {}`, 201, ``)
	for i := range count {
		body := fmt.Sprintf(`{"routing_key": "%d", "properties": %s, "payload": "%s"}`, i, properties, payload)
		expect(t, server, "POST /api/exchanges/%2F/amq.fanout/publish "+body, 200, `{"routed": true}`)
	}
}

func countMessages(t *testing.T, server *httptest.Server, request string) int {
	t.Helper()
	_, answer := expect(t, server, request, 200, ``)
	var list []struct{}
	testkit.Must(t, json.Unmarshal([]byte(answer), &list))
	return len(list)
}

func TestLimitOfAPeekCoversAllPartitions(t *testing.T) {
	server := start(t)
	fill(t, server, `{"x-partitions": 4}`, 16, `{}`, strings.Repeat("x", 1<<20))
	if got := countMessages(t, server, "GET /api/queues/%2F/q/peek?count=100"); got != 8 {
		t.Errorf("a peek at 16 messages of 1 MiB in 4 partitions returned %d, want 8", got)
	}
}

// Any number of peeks can make this request at once, because they have no reservation yet.
func TestProbeOfAPeekCopiesNoLargeMessage(t *testing.T) {
	queues := queue.New(queue.Options{})
	server, _ := startQueues(t, queues, nil)
	fill(t, server, `{}`, 1, `{}`, strings.Repeat("x", 1<<20))

	key := meta.PartitionKey{Topic: queues.Node.Image().Queue("/", "q").ID}
	list, _, err := queues.Peek(key, queue.PeekLimit{Messages: 1, Bytes: smallResponse, Cut: true})
	testkit.Must(t, err)
	if size := list[0].Message.Size(); size != smallResponse {
		t.Errorf("the probe has %d bytes, want %d", size, smallResponse)
	}

	request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, server.URL+"/api/queues/%2F/q/peek", nil)
	answer := httptest.NewRecorder()
	server.Config.Handler.ServeHTTP(answer, request)
	if answer.Body.Len() < 1<<20 {
		t.Errorf("the peek returned %d bytes, want the whole message", answer.Body.Len())
	}
}

func TestLimitOfAGetCoversHeaders(t *testing.T) {
	server := start(t)
	fill(t, server, `{}`, 150, `{"headers": {"h": "`+strings.Repeat("x", 120<<10)+`"}}`, "")
	const get = `POST /api/queues/%2F/q/get {"count": 1000, "ackmode": "ack_requeue_true", "encoding": "auto"}`
	if got := countMessages(t, server, get); got != 137 {
		t.Errorf("a get of 150 messages with headers of 120 KiB returned %d, want the 137 that fill 16 MiB", got)
	}
}

func TestOnlyLargeReadsWaitForMemory(t *testing.T) {
	queues := queue.New(queue.Options{})
	server, _ := startQueues(t, queues, nil)
	fill(t, server, `{}`, 3, `{}`, strings.Repeat("x", 100_000))
	pool := &queues.Memory.Responses

	for _, operation := range []string{"peek", "find", "trace"} {
		path := "/api/queues/%2F/q/" + operation
		pool.Add(pool.Limit())
		expect(t, server, "GET "+path+"?count=1", 200, ``)

		ctx, giveUp := context.WithCancel(t.Context())
		request := httptest.NewRequestWithContext(ctx, http.MethodGet, server.URL+path+"?count=3", nil)
		answer, done, waits := httptest.NewRecorder(), make(chan struct{}), pool.Waits()
		go func() {
			defer close(done)
			server.Config.Handler.ServeHTTP(answer, request)
		}()
		testkit.Until(t, "the "+operation+" waits", func() bool { return pool.Waits() > waits })
		pool.Release(pool.Limit())
		<-done
		giveUp()

		if got := strings.Count(answer.Body.String(), `"routing_key"`); got != 3 {
			t.Errorf("a %s that had waited for memory returned %d messages, want 3", operation, got)
		}
		testkit.Until(t, "the reservation ends", func() bool { return pool.Used() == 0 })
	}
}

// largestWrite records the size of the largest write.
type largestWrite struct {
	*httptest.ResponseRecorder
	size int
}

func (w *largestWrite) Write(p []byte) (int, error) {
	w.size = max(w.size, len(p))
	return w.ResponseRecorder.Write(p)
}

// JSON needs six bytes for a control character.
func TestEscapedPayloadIsWrittenInPieces(t *testing.T) {
	server := start(t)
	fill(t, server, `{}`, 1, `{}`, strings.Repeat(`\u0000`, 1<<20))
	const get = `{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}`
	for _, r := range []*http.Request{
		httptest.NewRequest(http.MethodGet, server.URL+"/api/queues/%2F/q/find", nil),
		httptest.NewRequest(http.MethodPost, server.URL+"/api/queues/%2F/q/get", strings.NewReader(get)),
	} {
		w := &largestWrite{ResponseRecorder: httptest.NewRecorder()}
		server.Config.Handler.ServeHTTP(w, r)
		if w.Body.Len() < 6<<20 || w.size > 1<<20 {
			t.Errorf("%s wrote %d bytes, %d of them at once; want over 6 MiB in small pieces",
				r.URL, w.Body.Len(), w.size)
		}
	}
}

func TestPeekedMessagesAreStreamed(t *testing.T) {
	want := []api.Peeked{
		{Offset: 7, Exchange: "e", RoutingKey: "k", Properties: []byte{1}, Body: bytes.Repeat([]byte{0xfe}, 100_001)},
		{},
	}
	var text bytes.Buffer
	testkit.Must(t, streamJSON(&text, want))

	var got []api.Peeked
	testkit.Must(t, json.Unmarshal(text.Bytes(), &got))
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the streamed messages differ: %.200v", got)
	}
}

func TestStreamedJSONEqualsMarshaled(t *testing.T) {
	for shift := range 4 {
		long := strings.Repeat("x", shift) + strings.Repeat("é\x00<😀\xff", stringPiece)
		v := object{"b": []object{{"payload": long, "n": 1}, {}}, "a<": nil, "none": []object(nil), "empty": []object{}}
		want, err := json.Marshal(v)
		testkit.Must(t, err)

		var got bytes.Buffer
		testkit.Must(t, streamJSON(&got, v))
		if !bytes.Equal(got.Bytes(), want) {
			t.Errorf("streamed %d bytes, %.80s; want %d bytes, %.80s", got.Len(), &got, len(want), want)
		}
	}
}
