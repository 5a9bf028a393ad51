package management

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/queuetest"
)

// expect sends a request, given as "METHOD PATH BODY". It checks the status, and that the answer contains the JSON want.
func expect(t *testing.T, server *httptest.Server, request string, status int, want string) (http.Header, string) {
	t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, server.URL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(resp.Body)
	var got, wanted any
	if want != "" {
		if err := json.Unmarshal([]byte(want), &wanted); err != nil {
			t.Fatal(err)
		}
		_ = json.Unmarshal(answer, &got)
	}
	if resp.StatusCode != status || !contains(got, wanted) {
		t.Errorf("%.200s\n got %d %.2000s\nwant %d %s", request, resp.StatusCode, answer, status, want)
	}
	return resp.Header, string(answer)
}

func TestPublishRefusesWhatAMQPRefuses(t *testing.T) {
	server := start(t)
	expect(t, server, `PUT /api/queues/%2F/q {"arguments": []}`, 201, ``)
	publish := func(key, properties string) string {
		return `POST /api/exchanges/%2F/amq.default/publish {"routing_key": "` + key + `", "payload": "x", "properties": ` + properties + `}`
	}
	long := strings.Repeat("x", 256)
	for request, reason := range map[string]string{
		publish("q", `{"headers": {"h": "`+strings.Repeat("x", 200_000)+`"}}`):                  "frame",
		publish("q", `{"headers": {"a": [{"`+long+`": 1}]}}`):                                   "a name in a field table has 256 bytes",
		publish("q", `{"headers": {"a": `+strings.Repeat("[", 40)+strings.Repeat("]", 40)+`}}`): "deeper",
		publish("q", `{"message_id": "`+long+`"}`):                                              "message_id has 256 bytes",
		publish("q", `{"expiration": "soon"}`):                                                  "invalid expiration",
		publish("q", `{"user_id": "admin"}`):                                                    "user_id",
		publish("q", `{"reply_to": "amq.rabbitmq.reply-to"}`):                                   "fast reply consumer",
		publish(long, `{}`): "routing key has 256 bytes",
		`POST /api/bindings/%2F/e/amq.direct/q/q {"routing_key": "` + long + `"}`: "routing key has 256 bytes",
		`PUT /api/exchanges/%2F/x {"arguments": {"` + long + `": 1}}`:             "a name in a field table",
	} {
		if _, answer := expect(t, server, request, 400, ``); !strings.Contains(answer, reason) {
			t.Errorf("%s does not say %q", answer, reason)
		}
	}
	expect(t, server, publish("q", `[]`), 200, `{"routed": true}`)
	expect(t, server, publish("q", `{"headers": [], "user_id": "guest", "message_id": "`+long[1:]+`"}`), 200, `{"routed": true}`)
	expect(t, server, `POST /api/queues/%2F/q/get {"count": 9, "ackmode": "ack_requeue_false", "encoding": "auto"}`, 200,
		`[{"payload": "x"}, {"properties": {"message_id": "`+long[1:]+`"}}]`)
}

func TestGetThatFindsNoMemoryRemovesNoMessage(t *testing.T) {
	queues := queue.New(queue.Options{})
	server, _ := startQueues(t, queues, nil)
	expect(t, server, `PUT /api/queues/%2F/q {}`, 201, ``)
	for _, payload := range []string{"small", strings.Repeat("x", 200_000)} {
		expect(t, server, `POST /api/exchanges/%2F/amq.default/publish {"routing_key": "q", "properties": {}, "payload": "`+payload+`"}`, 200, ``)
	}
	const path, body = "/api/queues/%2F/q/get", `{"count": 2, "ackmode": "ack_requeue_false", "encoding": "auto"}`
	pool := &queues.Memory.Responses
	pool.Add(pool.Limit())
	ctx, giveUp := context.WithCancel(t.Context())
	refused, done := httptest.NewRecorder(), make(chan struct{})
	go func() {
		defer close(done)
		server.Config.Handler.ServeHTTP(refused, httptest.NewRequestWithContext(ctx, http.MethodPost, server.URL+path, strings.NewReader(body)))
	}()
	testkit.Until(t, "the request waits", func() bool { return pool.Waits() == 1 })
	giveUp()
	<-done
	if refused.Code != http.StatusServiceUnavailable {
		t.Errorf("got %d %.200s", refused.Code, refused.Body)
	}

	pool.Release(pool.Limit())
	queuetest.AwaitReady(t, queues, "q", 2)
	expect(t, server, "POST "+path+" "+body, 200, `[{"payload": "small"}, {"payload_bytes": 200000}]`)
	testkit.Until(t, "the reservation ends", func() bool { return pool.Used() == 0 })
}
