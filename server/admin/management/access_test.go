package management

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/service/auth/authtest"
)

// ask sends a request to the API and returns its answer.
func ask(t *testing.T, server, method, path, body string) (status int, answer string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, server+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b)
}

// A client without permissions is denied every route or gets an empty list, and learns no names.
func TestStranger(t *testing.T) {
	var rights authtest.Rights
	server := startWith(t, rights.Guard(t)).URL
	for _, path := range []string{"/api/queues/%2F/secret", "/api/exchanges/%2F/secret"} {
		if status, body := ask(t, server, http.MethodPut, path, `{"type": "direct"}`); status != http.StatusCreated && status != http.StatusNoContent {
			t.Fatal(status, body)
		}
	}
	if status, body := ask(t, server, http.MethodPost, "/api/bindings/%2F/e/secret/q/secret", `{"routing_key": "k"}`); status != http.StatusCreated {
		t.Fatal(status, body)
	}
	_, before := ask(t, server, http.MethodGet, "/api/definitions", "")
	rights.Only(t)
	values := strings.NewReplacer("{vhost}", "%2F", "{kind}", "q", "{props}", "k", "{port}", "1", "{protocol}", "amqp")
	(&handlers{}).routes(func(pattern string, _ func(*http.Request) (any, error)) {
		if routePermissions[pattern] == nil && !isChange(pattern) {
			t.Errorf("%s has no row in the table of rights", pattern)
		}
		method, path, _ := strings.Cut(pattern, " ")
		path = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(values.Replace(path), "secret")
		if path == "/api/deletion-check" {
			path += "?kind=topic&name=secret"
		}
		status, body := ask(t, server, method, path, `{"routing_key": "secret", "payload": "x"}`)
		open := status == http.StatusOK && (pattern == "GET /api/whoami" || method == http.MethodGet && strings.HasPrefix(body, "["))
		if status != http.StatusForbidden && !open || strings.Contains(body, "secret") || strings.Contains(body, "orders") {
			t.Errorf("%s: %d %s", pattern, status, body)
		}
	})
	for _, kind := range []string{"queue", "contents", "exchange", "vhost"} {
		status, body := ask(t, server, http.MethodGet, "/api/deletion-check?vhost=%2F&name=secret&kind="+kind, "")
		if status != http.StatusForbidden {
			t.Errorf("checking the deletion of a %s returned %d %s, want 403", kind, status, body)
		}
	}
	if status, body := ask(t, server, http.MethodPost, "/api/exchanges/%2F/amq.default/publish", `{"routing_key": "secret", "payload": "x"}`); status != http.StatusForbidden {
		t.Errorf("publishing to a queue: %d %s", status, body)
	}
	rights.Everything()
	if _, after := ask(t, server, http.MethodGet, "/api/definitions", ""); after != before {
		t.Errorf("a stranger changed something:\n%s\n%s", before, after)
	}
}

// The permissions of AMQP clients also apply to this API.
func TestRightsOfAPI(t *testing.T) {
	var rights authtest.Rights
	server := startWith(t, rights.Guard(t)).URL
	for _, c := range []struct {
		rights, request, body string
		status                int
		want                  string
	}{
		{"create topic q", "PUT /api/queues/%2F/q", `{}`, 201, ""},
		{"create topic q", "PUT /api/queues/%2F/q2", `{}`, 403, "refused for user 'ANONYMOUS'"},
		{"create topic q2", "PUT /api/queues/%2F/q2", `{"arguments": {"x-dead-letter-exchange": "letters"}}`, 403, "refused"},
		{"write topic q", "POST /api/exchanges/%2F/amq.default/publish", `{"routing_key": "q", "payload": "x"}`, 200, `{"routed":true}`},
		{"write topic q", "POST /api/exchanges/%2F/amq.default/publish", `{"routing_key": "q", "payload": "x", "properties": {"headers": {"BCC": ["other"]}}}`, 403, "refused"},
		{"read topic q", "POST /api/queues/%2F/q/get", `{"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}`, 200, `"payload":"x"`},
		{"read topic q", "GET /api/queues", "", 200, `"name":"q"`},
		{"read topic q", "GET /api/definitions", "", 403, ""},
		{"describe cluster kafka-cluster", "GET /api/definitions", "", 200, `"queues":[]`},
		{"delete topic q", "DELETE /api/queues/%2F/q", "", 204, ""},
	} {
		rights.Only(t, c.rights)
		method, path, _ := strings.Cut(c.request, " ")
		if status, body := ask(t, server, method, path, c.body); status != c.status || !strings.Contains(body, c.want) {
			t.Errorf("%s with %s: %d %s", c.request, c.rights, status, body)
		}
	}
}
