package server_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/docs"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/admin/management"
	"github.com/balsa-broker/balsa/service/schema/rest"
)

// These tests take their routes from the servers' own tables. See teams_neighbours_test.go for what they assert.

var vhostNames = []string{"a", "a", "/", "/", "b", "*"}

// plausibleFields has values for the fields of paths, queries and forms.
var plausibleFields = map[string][]string{
	"vhost": vhostNames, "owner": vhostNames, "taker": {"a", "b", "/"}, "kind": {"q", "e", "topic", "queue", "vhost"},
	"partition": {"0"}, "offset": {"0"}, "node": {"1"}, "broker": {"1"}, "id": {"1", "2"}, "version": {"1", "latest"},
	"user":      {"app", "app", "outsider", "b-lead", "@b@b-lead", "@a@app", "*"},
	"member":    {"User:app", "User:outsider", "User:@b@b-lead", "Group:tasks"},
	"principal": {"User:app", "User:outsider", "User:@b@b-lead", "User:*"},
	"subject":   {"tasks-value", "orders-value", "taken-value", "b.tasks-value", "@b@tasks-value", "taken@tasks-value"},
	"password":  {"secret"}, "host": {"*"}, "operations": {"read", "all"}, "operation": {"read"}, "props": {"own", "~"},
	"definition": {"max-length=5", "dead-letter-exchange=tasks"}, "partitions": {"2"}, "channels": {"channels"},
	"schema": {`"int"`}, "setting": {"retention.ms"}, "value": {"100000"}, "context": {".", ".b"},
	"everything": {"true"}, "columns": {""}, "count": {"1"},
}

// commonQuery has the query parameters that routes without a description may read.
var commonQuery = []string{"vhost", "name", "topic", "kind", "as", "key", "user", "subject", "queue", "everything"}

// plausibleBody has alternatives for the fields that the bodies of such routes may have, as JSON. NAME is a random
// name.
var plausibleBody = map[string][]string{
	"vhost": {`"a"`, `"b"`, `"/"`}, "name": {"NAME"}, "as": {"NAME"}, "to": {"NAME"}, "exchange": {"NAME"},
	"routing_key": {"NAME"}, "payload": {`"own"`}, "payload_encoding": {`"string"`}, "durable": {"true"},
	"properties": {"{}", `{"headers": {"CC": [NAME]}}`, `{"user_id": NAME}`}, "type": {`"fanout"`, `"direct"`},
	"count": {"1"}, "ackmode": {`"ack_requeue_false"`, `"ack_requeue_true"`}, "encoding": {`"auto"`},
	"arguments": {
		"{}", `{"x-queue-type": "stream"}`, `{"alternate-exchange": NAME}`,
		`{"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": NAME}`,
		`{"x-forward-exchange": "", "x-forward-routing-key": NAME}`,
	},
	"pattern": {`".*"`}, "definition": {
		`{"max-length": 5}`, `{"message-ttl": 0, "dead-letter-exchange": ""}`, `{"dead-letter-routing-key": NAME}`,
	},
	"configure": {`".*"`}, "write": {`".*"`}, "read": {`".*"`}, "value": {"1"}, "password": {`"secret"`},
	"tags": {`""`, `"administrator"`, `"impersonator"`}, "users": {"[NAME]"},
	"queues": {`[{"name": NAME, "vhost": "b", "durable": true}]`},
	"schema": {`"\"int\""`, `"\"long\""`}, "references": {"[]", `[{"name": "x", "subject": NAME, "version": 1}]`},
	"compatibility": {`"NONE"`}, "alias": {"null", "NAME"}, "mode": {`"READWRITE"`},
}

// route is a method and a path with wildcards. The other fields are set if the OpenAPI document describes it.
type route struct {
	method, path string
	query, body  []parameter
}

type parameter struct {
	name     string
	required bool
	choices  []any
}

// describedRoutes returns the routes of the OpenAPI document. Other tests keep it equal to the tables of the console.
func describedRoutes(t *testing.T) map[string]route {
	type schema struct {
		Enum       []any
		Required   []string
		Properties map[string]struct{ Enum []any }
	}
	var document struct {
		Paths map[string]map[string]struct {
			Parameters []struct {
				In, Name string
				Required bool
				Schema   schema
			}
			RequestBody struct {
				Content map[string]struct{ Schema schema }
			}
		}
	}
	testkit.Must(t, json.Unmarshal(docs.OpenAPI, &document))

	routes := map[string]route{}
	for path, methods := range document.Paths {
		for method, operation := range methods {
			r := route{method: strings.ToUpper(method), path: path}
			for _, p := range operation.Parameters {
				if p.In == "query" {
					r.query = append(r.query, parameter{p.Name, p.Required, p.Schema.Enum})
				}
			}
			body := operation.RequestBody.Content["application/json"].Schema
			for _, name := range slices.Sorted(maps.Keys(body.Properties)) {
				required := slices.Contains(body.Required, name)
				r.body = append(r.body, parameter{name, required, body.Properties[name].Enum})
			}
			routes[r.method+" "+path] = r
		}
	}
	return routes
}

// fields chooses values for the required parameters, and for some of the others.
func (n *neighbours) fields(parameters []parameter) url.Values {
	values := url.Values{}
	for _, p := range parameters {
		switch {
		case !p.required && n.IntN(3) > 0:
		case len(p.choices) > 0:
			values.Set(p.name, fmt.Sprint(p.choices[n.IntN(len(p.choices))]))
		default:
			values.Set(p.name, n.value(p.name, plausibleFields))
		}
	}
	return values
}

var wildcard = regexp.MustCompile(`\{[^}]*\}`)

// target returns a random URL of a route.
func (n *neighbours) target(r route) string {
	path := wildcard.ReplaceAllStringFunc(strings.TrimSuffix(r.path, "{$}"), func(name string) string {
		name = strings.Trim(name, "{.}")
		if name == "name" && (strings.Contains(r.path, "/connections") || strings.Contains(r.path, "/clients")) {
			name = "connection"
		}
		return url.PathEscape(cmp.Or(n.value(name, plausibleFields), "amq.default"))
	})

	query := n.fields(r.query)
	if r.query == nil {
		for range n.IntN(3) {
			name := n.pick(commonQuery)
			query.Set(name, n.value(name, plausibleFields))
		}
	}
	return path + "?" + query.Encode()
}

// anyBody returns a JSON object with the fields of many routes.
func (n *neighbours) anyBody() string {
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(plausibleBody)) {
		value := strings.ReplaceAll(n.pick(plausibleBody[name]), "NAME", fmt.Sprintf("%q", n.value("", nil)))
		if n.IntN(8) > 0 {
			fields = append(fields, fmt.Sprintf("%q: %s", name, value))
		}
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

func (n *neighbours) request(kind, method, target, body string) (answer string) {
	n.t.Helper()
	status, answer := n.ask("a-lead", method, target, body)
	n.check(method+" "+kind, status < http.StatusMultipleChoices, target+" "+body, []byte(answer))
	return answer
}

// runRoutes sends requests for the patterns of an http.ServeMux.
func (n *neighbours) runRoutes(kinds int, patterns []string) {
	described := describedRoutes(n.t)
	slices.Sort(patterns)
	n.run(kinds, func() {
		pattern := n.pick(patterns)
		r := described[pattern]
		r.method, r.path, _ = strings.Cut(pattern, " ")
		n.request(r.path, r.method, n.target(r), n.anyBody())
	})
}

func TestATeamsAdministratorGainsNothingOutsideWithTheManagementAPI(t *testing.T) {
	startNeighbours(t).runRoutes(50, management.Patterns())
}

func TestATeamsAdministratorGainsNothingOutsideWithTheHTTPAPI(t *testing.T) {
	n := startNeighbours(t)
	// A pattern without a method leads to the management API. The manual has no data.
	n.runRoutes(10, slices.DeleteFunc(slices.Clone(n.HTTPPatterns()), func(pattern string) bool {
		return strings.HasPrefix(pattern, "/") || strings.HasPrefix(pattern, "GET /docs")
	}))
}

func TestATeamsAdministratorGainsNothingOutsideWithTheRegistry(t *testing.T) {
	n := startNeighbours(t)
	prefixes := []string{
		"", "", "", "/vhosts/{vhost}", "/shares/{topic}", "/vhosts/{vhost}/shares/{topic}", "/contexts/{context}",
	}
	n.run(20, func() {
		r := rest.Routes[n.IntN(len(rest.Routes))]
		target := n.target(route{path: api.RegistryPath + n.pick(prefixes) + "/" + r.Path})
		n.request(r.Path, r.Method, target, n.anyBody())
	})
}

var hiddenInput = regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)"`)

// submit fills in the form of an action as a browser would, and confirms its preview.
func (n *neighbours) submit(path string, fields url.Values) {
	page := n.request(path, http.MethodGet, path+"?"+fields.Encode(), "")
	for range 2 {
		for _, input := range hiddenInput.FindAllStringSubmatch(page, -1) {
			fields.Set(input[1], html.UnescapeString(input[2]))
		}
		fields.Set("confirm", "yes")
		page = n.request(path, http.MethodPost, path, fields.Encode())
	}
}

func TestATeamsAdministratorGainsNothingOutsideWithTheConsole(t *testing.T) {
	n, routes := startNeighbours(t), describedRoutes(t)
	maps.DeleteFunc(routes, func(_ string, r route) bool {
		return !strings.HasPrefix(r.path, "/v1/console/") || strings.HasSuffix(r.path, ".json")
	})
	patterns := slices.Sorted(maps.Keys(routes))

	n.run(60, func() {
		r := routes[n.pick(patterns)]
		fields := n.fields(r.body)
		switch asPage := n.IntN(3) == 0; {
		case asPage && r.method == http.MethodPost:
			n.submit(strings.TrimPrefix(r.path, "/v1"), fields)
		case asPage:
			r.path = strings.TrimPrefix(r.path, "/v1")
			n.request(r.path, r.method, n.target(r), "")
		default:
			object := map[string]string{}
			for name := range fields {
				object[name] = fields.Get(name)
			}
			body, err := json.Marshal(object)
			testkit.Must(t, err)
			n.request(r.path, r.method, n.target(r), string(body))
		}
	})
}
