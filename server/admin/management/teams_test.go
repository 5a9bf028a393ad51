package management

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// teams is a cluster in which the user lead administers the virtual host shop. Everything that is not the team's has
// "secret" in its name.
type teams struct {
	t      *testing.T
	api    *API
	node   *cluster.Node
	closed []string // the names of connections
}

const (
	operator  = ""
	teamLead  = "@shop@lead"
	allNames  = `{"configure": ".*", "write": ".*", "read": ".*"}`
	anyPolicy = `{"pattern": "", "definition": {"max-length": 5}}`
)

func startTeams(t *testing.T) *teams {
	var node atomic.Pointer[cluster.Node]
	settings, err := config.NewBroker(map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	})
	testkit.Must(t, err)
	server, n := startNode(t, auth.New(auth.Options{
		Config: func() *config.Broker { return settings }, Image: func() *meta.Image { return node.Load().Image() },
	}))
	node.Store(n)
	w := &teams{t: t, api: server.Config.Handler.(*API), node: n}
	testkit.Until(t, "teams", func() bool { return n.Image().CheckTeam(meta.DefaultVHost) == nil })

	consuming := []Channel{{Number: 1, Consuming: []Consumer{{Tag: "c", Queue: "jobs"}}}}
	w.api.handlers.Connections = func() []Connection {
		return []Connection{
			{Name: "own", User: "@shop@app", VHost: "shop", ChannelDetails: consuming},
			{Name: "secret", User: "secret", VHost: "shop", ChannelDetails: consuming},
			{Name: "secret-2", User: "@secret@secret-2", VHost: "secret", ChannelDetails: consuming},
		}
	}
	w.api.handlers.Close = func(name, _ string) bool {
		w.closed = append(w.closed, name)
		return true
	}

	w.expect(operator, `PUT /api/vhosts/shop`, `PUT /api/vhosts/secret`)
	for _, vhost := range []string{"%2F", "secret"} {
		w.expect(operator, "PUT /api/queues/"+vhost+"/secret", "PUT /api/exchanges/"+vhost+"/secret",
			"POST /api/bindings/"+vhost+"/e/secret/q/secret", "PUT /api/policies/"+vhost+"/secret "+anyPolicy)
	}
	for _, topic := range []string{"@shop@orders", "shop.secret", "@secret@secret-2"} {
		spec := admin.TopicSpec{Name: topic, Partitions: 1, ReplicationFactor: 1}
		_, errs := n.Admin.CreateTopics(t.Context(), []admin.TopicSpec{spec}, false)
		testkit.Must(t, errs[0])
	}
	w.expect(operator,
		`PUT /api/users/secret {"password": "p"}`, `PUT /api/users/@secret@secret-2 {"password": "p"}`,
		`PUT /api/permissions/shop/secret `+allNames, `PUT /api/user-limits/secret/max-channels {"value": 3}`,
		`PUT /api/topic-permissions/shop/secret {"exchange": "x", "write": "", "read": ""}`,
		`PUT /api/vhost-limits/secret/max-queues {"value": 3}`,
		`PUT /api/users/@shop@lead {"password": "p", "tags": "administrator"}`,
		`PUT /api/permissions/shop/@shop@lead `+allNames,
		`PUT /api/queues/shop/jobs`, `PUT /api/exchanges/shop/sales`, `POST /api/bindings/shop/e/sales/q/secret`)
	return w
}

// ask sends a request in the form "METHOD PATH [BODY]".
func (w *teams) ask(user, request string) (status int, body string) {
	id := auth.Identity{Principal: "User:" + user, Operator: user == operator}
	parts := append(strings.SplitN(request, " ", 3), "")
	ctx := auth.WithIdentity(w.t.Context(), id)
	r := httptest.NewRequestWithContext(ctx, parts[0], parts[1], strings.NewReader(parts[2]))
	answer := httptest.NewRecorder()
	w.api.ServeHTTP(answer, r)
	return answer.Code, answer.Body.String()
}

// expect sends requests that must succeed, or else get the answer after " => ": a status, and a part of the body.
func (w *teams) expect(user string, requests ...string) {
	w.t.Helper()
	for _, line := range requests {
		request, want, _ := strings.Cut(line, " => ")
		code, text, _ := strings.Cut(cmp.Or(want, "2"), " ")
		status, body := w.ask(user, request)
		if !strings.HasPrefix(strconv.Itoa(status), code) || !strings.Contains(body, text) {
			w.t.Errorf("%s as %q returned %d %s, want %s", request, user, status, body, cmp.Or(want, "success"))
		}
		if user != operator && strings.Contains(body, "@shop@") {
			w.t.Errorf("%s as %s returned %s, want plain names", request, user, body)
		}
	}
}

// outside returns the state of everything that is not the team's.
func (w *teams) outside() string {
	var all map[string]any
	_, body := w.ask(operator, "GET /api/definitions")
	testkit.Must(w.t, json.Unmarshal([]byte(body), &all))

	var lines []string
	for kind, list := range all {
		entries, _ := list.([]any)
		for _, entry := range entries {
			o, line := entry.(object), fmt.Sprint(kind, entry)
			isOwn := o["vhost"] == "shop" && o["user"] == nil && kind != "parameters"
			if !isOwn && !strings.Contains(line, "@shop@") {
				lines = append(lines, line)
			}
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// Every route is tried by a team's administrator, with the names of other virtual hosts and of their objects. A route
// must be denied unless it is in teamRoutes, or has the same permissions for all users.
func TestAdministratorOfATeamIsAStrangerOutsideIt(t *testing.T) {
	t.Parallel()
	w := startTeams(t)
	before := w.outside()
	forEveryUser := regexp.MustCompile(`^\w+ /api/(shares|queues|exchanges|bindings|consumers|queue-totals$|whoami$|` +
		`deletion-check$|acl-check$|vhosts/\{vhost\}/entry$)`)
	const body = ` {"routing_key": "x", "payload": "x", "pattern": "", "definition": {"max-length": 1}, "value": 1,` +
		` "configure": "", "write": "", "read": "", "password": "x", "users": ["secret", "@secret@secret-2"]}`

	(&handlers{}).routes(func(pattern string, _ func(*http.Request) (any, error)) {
		for _, vhost := range []string{"secret", "%2F", "shop"} {
			for _, name := range []string{"secret", "@secret@secret-2", "shop.secret", "none"} {
				values := strings.NewReplacer("{vhost}", vhost, "{kind}", "q", "{channels}", "channels")
				request := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(values.Replace(pattern), name)
				status, answer := w.ask(teamLead, request+body)

				_, forTeams := teamRoutes[pattern]
				isClosed := !forTeams && !forEveryUser.MatchString(pattern)
				isForeign := vhost == "secret" && strings.Contains(pattern, "{vhost}")
				if status != http.StatusForbidden && (isClosed || isForeign) {
					t.Errorf("%s returned %d %s, want 403", request, status, answer)
				}
				if status >= http.StatusInternalServerError {
					t.Errorf("%s returned %d %s, want no failure", request, status, answer)
				}

				// A response may repeat a name of its request. What the request has created is the team's own.
				if !strings.Contains(request, "secret") && strings.Contains(answer, "secret") {
					t.Errorf("%s returned %d %s, want no foreign name", request, status, answer)
				}
				if strings.HasPrefix(request, "GET ") && status == http.StatusOK && strings.Contains(answer, "secret") {
					t.Errorf("%s returned %s, want no foreign object", request, answer)
				}
				if status < http.StatusMultipleChoices && strings.HasPrefix(request, "PUT ") {
					w.ask(teamLead, "DELETE "+strings.TrimPrefix(request, "PUT "))
				}
			}
		}
	})

	for pattern := range teamRoutes {
		request := strings.ReplaceAll(pattern, "{vhost}", "shop")
		if status, answer := w.ask("@shop@nobody", request); status != http.StatusForbidden {
			t.Errorf("%s returned %d %s to a member without permissions, want 403", request, status, answer)
		}
	}
	if after := w.outside(); after != before || len(w.closed) > 0 {
		t.Errorf("the requests closed %v, and changed\n%s\nto\n%s", w.closed, before, after)
	}
}

func TestAdministratorManagesItsTeamWithPlainNames(t *testing.T) {
	t.Parallel()
	w := startTeams(t)
	w.expect(teamLead,
		`GET /api/whoami => 200 {"name":"lead","tags":["administrator"],"vhost":"shop"}`,
		`GET /api/overview?x => 200 "connections":1,"consumers":0,"exchanges":8,"queues":2`,
		`PUT /api/users/app {"password": "p", "tags": "monitoring"} => 201`,
		`PUT /api/permissions/%2F/app {"configure": "", "write": "", "read": "^jobs$"} => 201`,
		`GET /api/users?columns=name,tags => 200 [{"name":"app","tags":["monitoring"]},{"name":"lead",`,
		`GET /api/permissions?columns=user,vhost => 200 [{"user":"app","vhost":"shop"},{"user":"lead","vhost":"shop"}]`,
		`PUT /api/policies/%2F/short `+anyPolicy+` => 201`,
		`GET /api/queues?columns=topic,policy&topic=jobs => 200 [{"policy":"short","topic":"jobs"}]`,
		`GET /api/queues/%2F/orders => 200 "topic":"orders"`,
		`GET /api/vhosts/%2F/contents => 200 "topics":["orders"],"queues":["jobs"],"exchanges":["sales"]`,
		`GET /api/connections/username/app?columns=name,user => 200 [{"name":"own","user":"app"}]`,
		`DELETE /api/connections/own => 204`,

		// Nothing grants more than the team has.
		`PUT /api/users/secret {"password": "p"} => 400 is taken`,
		`PUT /api/users/app {"tags": "impersonator"} => 403`,
		`PUT /api/users/app {"password": "other", "limits": {"max-channels": 9}} => 403`,
		`PUT /api/users/app {"tags": "administrator"} => 204`,
		`GET /api/deletion-check?kind=topic&name=@secret@secret-2 => 4`,
		`GET /api/deletion-check?kind=queue&vhost=secret&name=secret => 403`,
		`GET /api/deletion-check?kind=vhost&name=shop => 403`,
	)
	w.expect("@shop@app", `GET /api/users => 200 lead`, `GET /api/nodes => 403`, `DELETE /api/users/app => 204`)
	w.expect("@shop@app", `GET /api/users => 403`, `PUT /api/policies/shop/short `+anyPolicy+` => 403`)
	if !slices.Equal(w.closed, []string{"own"}) {
		t.Errorf("closed the connections %v, want the team's own", w.closed)
	}
}

func TestPolicyOfAMemberCannotRouteOutOfItsTeam(t *testing.T) {
	t.Parallel()
	w := startTeams(t)
	policy := func(definition string) string {
		return `PUT /api/policies/shop/p {"pattern": "", "definition": {` + definition + `}}`
	}
	const refused = " => 400 does not belong to vhost"
	w.expect(teamLead,
		policy(`"dead-letter-exchange": ""`)+refused,
		policy(`"dead-letter-exchange": "", "dead-letter-routing-key": "secret"`)+refused,
		policy(`"dead-letter-routing-key": "secret"`)+refused,
		policy(`"alternate-exchange": ""`)+refused,
		`POST /api/policy-preview/shop {"set": {"name": "p", "pattern": "",`+
			` "definition": {"dead-letter-exchange": ""}}}`+refused,
		policy(`"dead-letter-exchange": "sales"`),
		policy(`"dead-letter-exchange": "", "dead-letter-routing-key": "jobs"`),

		// Without the policy's key, each message of this queue would choose its own destination.
		`PUT /api/queues/shop/retry {"arguments": {"x-dead-letter-exchange": ""}}`,
		`DELETE /api/policies/shop/p`+refused,
		`PUT /api/queues/shop/half {"arguments": {"x-dead-letter-exchange": "sales",`+
			` "x-dead-letter-routing-key": "secret"}}`+refused,
	)
	w.expect(operator, policy(`"dead-letter-exchange": ""`))
}
