package management

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/clustertest"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/gateway/gatewaytest"
	"github.com/balsa-broker/balsa/service/link"
	"github.com/balsa-broker/balsa/service/queue"
)

// start serves the API of a cluster of one broker. It has one client, until that is closed.
func start(t *testing.T) *httptest.Server {
	t.Helper()
	return startWith(t, nil)
}

func startWith(t *testing.T, guard *auth.Guard) *httptest.Server {
	t.Helper()
	server, _ := startNode(t, guard)
	return server
}

func startNode(t *testing.T, guard *auth.Guard) (*httptest.Server, *cluster.Node) {
	t.Helper()
	return startQueues(t, queue.New(queue.Options{}), guard)
}

func startQueues(t *testing.T, queues *queue.Service, guard *auth.Guard) (*httptest.Server, *cluster.Node) {
	t.Helper()
	n := clustertest.Start(t, cluster.Options{
		Listeners: []meta.Listener{{Name: "PLAINTEXT", Host: "127.0.0.1", Port: 9092}},
		Machine:   func(t *meta.Topic, p int32) partition.StateMachine { return queues.Machine(t, p) },
	})
	queues.Start(n)
	t.Cleanup(func() { n.Kill(); queues.Close() })
	testkit.Until(t, "the cluster", func() bool { return n.Ready() == nil })
	clients := []Connection{{
		Name: "127.0.0.1:4000 -> 127.0.0.1:5672", Node: "balsa@1", VHost: "/", User: "guest", ClientProperties: map[string]any{"connection_name": "mine"},
		Channels: 1, ChannelDetails: []Channel{{Number: 1, Consumers: 2, Consuming: []Consumer{{Tag: "a", Queue: "q", Prefetch: 5}, {Tag: "b", Queue: "orders"}}}},
	}}
	handler, err := New(Options{
		Node: n, Queues: queues, Version: "test", Links: link.New(link.Options{Node: n}),
		Subjects:    func(context.Context, []string) ([]string, error) { return nil, nil },
		Gateway:     gatewaytest.New(gateway.Options{Guard: guard, Queues: queues}),
		Listeners:   func() []Listener { return []Listener{{"amqp", "127.0.0.1", 5672}} },
		Connections: func() []Connection { return clients },
		Close: func(name, _ string) bool {
			found := len(clients) > 0 && clients[0].Name == name
			clients = nil
			return found
		},
		Peer: func(int32) api.Client {
			t.Error("there is no other broker to ask")
			return api.Client{}
		},
	})
	testkit.Must(t, err)
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server, n
}

// contains says whether got has all that want has: the fields of an object, and the things of a list in their order.
func contains(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		g, ok := got.(map[string]any)
		for k, v := range want {
			ok = ok && contains(g[k], v)
		}
		return ok
	case []any:
		g, ok := got.([]any)
		if !ok || len(g) != len(want) {
			return false
		}
		for i := range want {
			if !contains(g[i], want[i]) {
				return false
			}
		}
		return true
	}
	return reflect.DeepEqual(got, want)
}

// The steps are requests of RabbitMQ's clients and tools, and what they get. "want" is a part of the answer.
func TestAPI(t *testing.T) {
	server := start(t)
	for _, step := range []struct {
		request string // method, path, body
		status  int
		want    string
	}{
		{`GET /api/overview`, 200, `{"node": "balsa@1", "object_totals": {"queues": 0, "exchanges": 7, "connections": 1, "channels": 1}}`},
		{`GET /api/nodes`, 200, `[{"name": "balsa@1", "running": true, "disk_free_alarm": false}]`},
		{`GET /api/nodes/balsa@2`, 404, `{"error": "Object Not Found"}`},
		{`GET /api/whoami`, 200, `{"name": "guest", "tags": ["administrator"]}`},

		{`PUT /api/vhosts/app`, 201, ``},
		{`PUT /api/vhosts/app {}`, 204, ``},
		{`GET /api/vhosts`, 200, `[{"name": "/"}, {"name": "app"}]`},

		{`PUT /api/queues/%2F/orders {"durable": true, "arguments": {"x-message-ttl": 60000, "x-queue-type": "quorum"}}`, 201, ``},
		{`PUT /api/queues/%2F/orders {"durable": "true", "auto_delete": "false", "arguments": {"x-message-ttl": 60000, "x-queue-type": "quorum"}}`, 204, ``},
		{`PUT /api/queues/%2F/orders {"durable": true}`, 400, `{"error": "bad_request"}`},
		{`PUT /api/queues/app/a%2Fb {}`, 201, ``},
		{`PUT /api/queues/none/q {}`, 404, `{"error": "Object Not Found"}`},
		{`PUT /api/queues/%2F/bad {`, 400, `{"error": "bad_request"}`},
		{`GET /api/queues/`, 200, `[{"name": "orders", "vhost": "/"}, {"name": "a/b", "vhost": "app"}]`},
		{`GET /api/queues/app/a%2Fb`, 200, `{"name": "a/b", "state": "running", "type": "classic", "messages": 0}`},
		{`GET /api/queues/none`, 404, `{"error": "Object Not Found"}`},
		{
			`GET /api/queues?columns=name,messages&sort=name&sort_reverse=true&page=1&page_size=1`, 200,
			`{"items": [{"name": "orders", "messages": 0}], "item_count": 1, "page_count": 2, "total_count": 2}`,
		},
		{`GET /api/queues?page=0`, 400, `{"error": "bad_request"}`},
		{`GET /api/queues?name=^o&use_regex=true`, 200, `[{"name": "orders"}]`},

		{`PUT /api/exchanges/%2F/sales {"type": "topic", "arguments": {"alternate-exchange": "amq.fanout"}}`, 201, ``},
		{`PUT /api/exchanges/%2F/sales {"type": "direct"}`, 400, `{"error": "bad_request"}`},
		{`GET /api/exchanges/%2F/sales`, 200, `{"type": "topic", "durable": true, "arguments": {"alternate-exchange": "amq.fanout"}}`},
		{`GET /api/exchanges/%2F/amq.default`, 200, `{"name": "", "type": "direct"}`},

		{`POST /api/bindings/%2F/e/sales/q/orders {"routing_key": "eu.#"}`, 201, ``},
		{`POST /api/bindings/%2F/e/sales/q/orders {"routing_key": "", "arguments": {"a": 1}}`, 201, ``},
		{`POST /api/bindings/%2F/e/sales/e/amq.fanout {"routing_key": "x~y z/ü"}`, 201, ``},
		{`POST /api/bindings/%2F/e/sales/q/none {}`, 404, `{"error": "Object Not Found"}`},
		{`GET /api/queues/%2F/orders/bindings`, 200, `[{"source": "", "routing_key": "orders"}, {"source": "sales", "routing_key": "eu.#", "properties_key": "eu.%23"}, {"source": "sales", "arguments": {"a": 1}}]`},
		{`GET /api/exchanges/%2F/sales/bindings/source`, 200, `[{"destination": "amq.fanout", "destination_type": "exchange", "properties_key": "x%7Ey+z%2F%C3%BC"}, {"destination": "orders"}, {"destination": "orders"}]`},
		{`GET /api/exchanges/%2F/amq.fanout/bindings/destination`, 200, `[{"source": "sales"}]`},
		{`GET /api/bindings/%2F/e/sales/q/orders/eu.%2523`, 200, `{"routing_key": "eu.#"}`},
		{`DELETE /api/bindings/%2F/e/sales/e/amq.fanout/x%257Ey%2Bz%252F%25C3%25BC`, 204, ``},
		{`DELETE /api/bindings/%2F/e/sales/e/amq.fanout/none`, 404, `{"error": "Object Not Found"}`},

		{`POST /api/exchanges/%2F/sales/publish {"properties": {"headers": {"n": 5}, "delivery_mode": 2}, "routing_key": "eu.new", "payload": "aGk=", "payload_encoding": "base64"}`, 200, `{"routed": true}`},
		{`POST /api/exchanges/%2F/amq.direct/publish {"properties": {}, "routing_key": "x", "payload": "x", "payload_encoding": "string"}`, 200, `{"routed": false}`},
		{`GET /api/queues/%2F/orders/peek?count=5`, 200, `[{"routing_key": "eu.new", "body": "aGk="}]`},
		{`POST /api/queues/%2F/orders/get {"count": "1", "ackmode": "ack_requeue_true", "encoding": "auto"}`, 200, `[{"payload": "hi", "exchange": "sales", "redelivered": false, "properties": {"headers": {"n": 5}}}]`},
		{`POST /api/queues/%2F/orders/get {"count": 5, "ackmode": "ack_requeue_false", "encoding": "base64"}`, 200, `[{"payload": "aGk=", "redelivered": true, "message_count": 0}]`},
		{`POST /api/queues/%2F/orders/get {"count": 5}`, 400, `{"error": "bad_request"}`},
		{`GET /api/queues/%2F/orders`, 200, `{"message_stats": {"publish": 1, "deliver_get": 2, "publish_details": {}, "deliver_get_details": {}, "ack_details": {}}}`},
		{`GET /api/overview`, 200, `{"message_stats": {"publish": 1, "deliver_get": 2}}`},
		{`DELETE /api/queues/%2F/orders/delayed?message-id=none`, 200, `{"cancelled": 0}`},
		{`DELETE /api/queues/%2F/orders/delayed`, 400, `{"error": "bad_request"}`},
		{`DELETE /api/queues/%2F/orders/contents`, 204, ``},

		{`PUT /api/policies/%2F/short {"pattern": "^orders$", "definition": {"max-length": 5}, "priority": "3", "apply-to": "queues"}`, 201, ``},
		{`PUT /api/policies/%2F/short {"pattern": "(", "definition": {"max-length": 5}}`, 400, `{"error": "bad_request"}`},
		{`GET /api/policies`, 200, `[{"name": "short", "vhost": "/", "priority": 3, "definition": {"max-length": 5}, "apply-to": "queues"}]`},
		{`GET /api/queues/%2F/orders`, 200, `{"policy": "short", "effective_policy_definition": {"max-length": 5}}`},
		{`DELETE /api/policies/%2F/short`, 204, ``},
		{`DELETE /api/policies/%2F/short`, 404, `{"error": "Object Not Found"}`},

		{`GET /api/connections/`, 200, `[{"name": "127.0.0.1:4000 -> 127.0.0.1:5672", "client_properties": {"connection_name": "mine"}}]`},
		{`GET /api/channels`, 200, `[{"name": "127.0.0.1:4000 -> 127.0.0.1:5672 (1)", "consumer_count": 2}]`},
		{`GET /api/consumers/%2F`, 200, `[{"consumer_tag": "a", "prefetch_count": 5, "queue": {"name": "q", "vhost": "/"}}, {"consumer_tag": "b"}]`},
		{`GET /api/queues/%2F/orders`, 200, `{"consumer_details": [{"consumer_tag": "b", "ack_required": true}]}`},
		{`DELETE /api/connections/127.0.0.1:4000%20-%3E%20127.0.0.1:5672`, 204, ``},
		{`DELETE /api/connections/127.0.0.1:4000%20-%3E%20127.0.0.1:5672`, 404, `{"error": "Object Not Found"}`},

		{`GET /api/health/checks/alarms`, 200, `{"status": "ok"}`},
		{`GET /api/health/checks/node-is-quorum-critical`, 200, `{"status": "ok"}`},
		{`GET /api/health/checks/port-listener/9092`, 200, `{"status": "ok", "port": 9092}`},
		{`GET /api/health/checks/port-listener/1`, 503, `{"reason": "No active listener"}`},
		{`GET /api/aliveness-test/%2F`, 200, `{"status": "ok"}`},
		{`GET /api/parameters`, 200, `[]`},
		{`GET /api/nothing`, 404, `{"error": "Object Not Found"}`},

		{`DELETE /api/exchanges/%2F/sales?if-unused=maybe`, 400, `{"reason": "if-unused must be true or false"}`},
		{`DELETE /api/queues/%2F/orders?if-empty=yes`, 400, `{"reason": "if-empty must be true or false"}`},
		{`DELETE /api/exchanges/%2F/sales`, 204, ``},
		{`DELETE /api/queues/%2F/orders?if-empty=true`, 204, ``},
		{`DELETE /api/queues/%2F/orders`, 404, `{"error": "Object Not Found"}`},
		{`DELETE /api/vhosts/app`, 204, ``},
		{`GET /api/queues`, 200, `[]`},
	} {
		status, body := request(t, server, step.request)
		var got, want any
		if step.want != "" {
			if err := json.Unmarshal([]byte(step.want), &want); err != nil {
				t.Fatal(step.want, err)
			}
			if err := json.Unmarshal(body, &got); err != nil {
				t.Errorf("%s: %v", step.request, err)
			}
		}
		if status != step.status || !contains(got, want) || want == nil && len(body) > 0 {
			t.Errorf("%s\n got %d %s\nwant %d %s", step.request, status, body, step.status, step.want)
		}
	}
}

// request sends a request that is written as "METHOD PATH BODY".
func request(t *testing.T, server *httptest.Server, text string) (status int, body []byte) {
	t.Helper()
	method, rest, _ := strings.Cut(text, " ")
	path, content, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(t.Context(), method, server.URL+path, strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	r.SetBasicAuth("guest", "guest")
	response, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	body, err = io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, body
}

// Pages of other sites cannot make a browser change anything.
func TestForeignPagesAreRefused(t *testing.T) {
	server := start(t)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL+"/api/definitions", strings.NewReader(`{"queues": [{"name": "q", "vhost": "/"}]}`))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Origin", "https://example.com")
	response, err := server.Client().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if response.StatusCode != http.StatusForbidden {
		t.Error(response.Status)
	}
	if _, body := request(t, server, "GET /api/queues"); string(body) != "[]" {
		t.Errorf("%s", body)
	}
}

// What RabbitMQ exported is there after an import, and exported again.
func TestDefinitions(t *testing.T) {
	server := start(t)
	b, err := os.ReadFile(filepath.Join("testdata", "rabbitmq-3.10.json")) // by rabbitmqctl export_definitions
	if err != nil {
		t.Fatal(err)
	}
	file := string(b)
	if status, body := request(t, server, "POST /api/definitions "+file); status != http.StatusNoContent {
		t.Fatalf("%d %s", status, body)
	}
	_, exported := request(t, server, "GET /api/definitions")
	var before, after map[string]any
	if err := json.Unmarshal([]byte(file), &before); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(exported, &after); err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{"queues", "exchanges", "bindings", "policies"} {
		was, is := before[part].([]any), after[part].([]any)
		if len(was) != len(is) || len(was) == 0 {
			t.Errorf("%s: %d, want %d", part, len(is), len(was))
		}
		for _, one := range was {
			if !slices.ContainsFunc(is, func(other any) bool { return contains(other, one) }) {
				t.Errorf("%s: %v is missing in %v", part, one, is)
			}
		}
	}
	if !contains(after["vhosts"], []any{map[string]any{"name": "/"}, map[string]any{"name": "app"}}) {
		t.Errorf("vhosts: %v", after["vhosts"])
	}
	status, body := request(t, server, `POST /api/definitions {"parameters": [{"component": "mqtt", "name": "mine"}],
		"queues": [{"name": "new", "vhost": "/"}, {"name": "bad", "vhost": "none"}], "more": 1}`)
	if status != http.StatusBadRequest || !contains(decoded(body), map[string]any{"not_taken": []any{
		"more: Balsa does not have this",
		"parameters mqtt mine: Balsa does not have the plugin that provides the component 'mqtt'",
		"queues bad in vhost none: declare queue 'bad' in vhost 'none': there is no vhost 'none'",
	}}) {
		t.Errorf("%d %s", status, body)
	}
	if status, _ := request(t, server, "GET /api/queues/%2F/new"); status != http.StatusOK {
		t.Errorf("the rest was not taken: %d", status)
	}
}

func decoded(b []byte) (v any) {
	_ = json.Unmarshal(b, &v)
	return v
}
