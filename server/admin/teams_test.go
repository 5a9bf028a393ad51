package admin

import (
	"cmp"
	"context"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// listedClients is a broker with fixed connections.
type listedClients struct {
	all    []api.Connection
	closed []string
}

func (c *listedClients) Connections() []api.Connection { return slices.Clone(c.all) }

func (c *listedClients) Close(name, _ string) bool {
	c.closed = append(c.closed, name)
	return true
}

// teamGuard returns a guard for which @shop@lead has every permission that a rule can give in the virtual host shop.
// Rules for all users open everything else, to no effect for a member.
func teamGuard(t *testing.T) *auth.Guard {
	cluster := meta.ACLResource{Type: kmsg.ACLResourceTypeCluster, Name: auth.ClusterName}
	allow := func(principal string, on meta.ACLResource) meta.ACL {
		return meta.ACL{ACLResource: on, Principal: principal, Host: "*", Operation: kmsg.ACLOperationAll, Allow: true}
	}

	img := meta.NewImage()
	img.Features = meta.Features{Epoch: 1, Levels: map[string]int16{meta.FeatureBalsa: meta.TeamsLevel}}
	for _, command := range []meta.Command{
		meta.SetVHost{Name: "shop", Exists: true},
		meta.SetACLs{Add: []meta.ACL{
			allow("User:@shop@lead", cluster.Qualified("shop")),
			allow("User:@shop@lead", meta.WholeVHost("shop").Resource()),
			allow("User:*", cluster), allow("User:*", meta.ACLResource{Type: kmsg.ACLResourceTypeGroup, Name: "*"}),
		}},
	} {
		var err error
		img, _, err = meta.Apply(img, img.Version+1, command)
		testkit.Must(t, err)
	}
	settings, err := config.NewBroker(map[string]string{
		"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
	})
	testkit.Must(t, err)
	return auth.New(auth.Options{
		Config: func() *config.Broker { return settings }, Image: func() *meta.Image { return img },
	})
}

type fixedRocketMQGroups struct{ RocketMQ }

func (fixedRocketMQGroups) Groups(context.Context) []api.RocketMQGroup {
	return []api.RocketMQGroup{{Group: "secret"}, {Group: "@shop@billing"}}
}

func askAs(s *Server, user, method, path string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
	r.Header.Set(api.BrokerHeader, "yes")
	s.Handler().ServeHTTP(w, r.WithContext(auth.WithIdentity(r.Context(), auth.Identity{Principal: "User:" + user})))
	return w
}

// A team's administrator is denied every route that is not listed here, and learns nothing from the others.
func TestAdministratorOfATeamIsAStrangerToTheCluster(t *testing.T) {
	open := map[string]int{
		"GET /{$}": 200, "GET /healthz": 200, "GET /readyz": 200, "GET " + api.InSyncProbe: 200,
		"GET /v1/clients": 200, "DELETE /v1/clients/{name}": 404, "GET /v1/rocketmq/groups": 200,
		"GET /v1/zeromq/server-key": http.StatusServiceUnavailable, "GET /v1/usage": http.StatusServiceUnavailable,
		"GET /metrics/kafka": http.StatusServiceUnavailable,
	}

	// The routes of roles act in the client's home, with a gateway that this server lacks.
	const role, member = api.RolesPath + "/{role}", api.RolesPath + "/{role}/members/{member}"
	for _, pattern := range []string{
		"GET " + api.RolesPath, "PUT " + role, "DELETE " + role, "PUT " + member, "DELETE " + member,
	} {
		open[pattern] = http.StatusServiceUnavailable
	}

	// Every option is set, so that every route exists. A handler that is reached by mistake may panic.
	clients := &listedClients{all: []api.Connection{{Name: "1", User: "secret", VHost: "shop"}, {User: "@secret@lead"}}}
	o := Options{
		Guard: teamGuard(t), Clients: clients, RocketMQ: fixedRocketMQGroups{}, Pprof: true,
		Registry: prometheus.NewRegistry(), Log: strings.NewReader("secret"), History: new(History),
		Holdups: new(holdup.Board), Drops: drops.New(nil), Doors: struct{ Doors }{},
		Credentials: struct{ BrokerCredentials }{}, MirrorChecks: struct{ MirrorChecks }{},
	}
	for about, field := range reflect.ValueOf(&o).Elem().Fields() {
		if field.Kind() != reflect.Func || about.Name == "Console" {
			continue
		}
		field.Set(reflect.MakeFunc(field.Type(), func([]reflect.Value) (results []reflect.Value) {
			for result := range field.Type().Outs() {
				results = append(results, reflect.Zero(result))
			}
			return results
		}))
	}
	s := New(o)
	for pattern := range routePermissions {
		if !slices.Contains(s.patterns, pattern) {
			t.Errorf("the server of this test lacks %s, want all routes", pattern)
		}
	}

	for _, pattern := range s.patterns {
		method, path, hasMethod := strings.Cut(pattern, " ")
		if !hasMethod || strings.HasPrefix(path, manualRoot) { // Package management tests its own routes.
			continue
		}
		path = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(strings.TrimSuffix(path, "{$}"), "1")
		w, want := askAs(s, "@shop@lead", method, path), cmp.Or(open[pattern], http.StatusForbidden)
		if w.Code != want || strings.Contains(w.Body.String(), "secret") {
			t.Errorf("%s returned %d %s, want %d and no foreign name", pattern, w.Code, w.Body, want)
		}
	}
	if len(clients.closed) > 0 {
		t.Errorf("the requests closed the connections %v, want none", clients.closed)
	}
}

func TestMembersReachOnlyTheirOwnTeam(t *testing.T) {
	clients := &listedClients{all: []api.Connection{{Name: "own", User: "@shop@app"}}}
	s := New(Options{Guard: teamGuard(t), Clients: clients, RocketMQ: fixedRocketMQGroups{}})
	const explain = "GET /v1/access?operation=read&resource=topic"
	for _, c := range []struct {
		user, request string
		status        int
		says          string
	}{
		{"@shop@lead", "GET /v1/clients", 200, `"user":"app"`},
		{"@shop@lead", "DELETE /v1/clients/own", 200, "own"},
		{"@shop@lead", "GET /v1/rocketmq/groups", 200, `"billing"`},
		{"@shop@app", "GET /v1/clients", 403, "app may not"},
		{"@shop@app", "DELETE /v1/clients/own", 403, "app may not"},
		{"@shop@lead", explain + "&user=lead&name=orders", 200, "this rule allows it"},
		{"@shop@lead", explain + "&user=lead&name=@pay@orders", 200, "outside"},
		{"@shop@lead", explain + "&user=lead&name=orders&vhost=pay", 403, "may not"},
		{"@shop@app", explain + "&user=app&name=orders", 200, "allowed"},
		{"@shop@app", explain + "&user=lead&name=orders", 403, "may not"},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		w := askAs(s, c.user, method, path)
		body := w.Body.String()
		if w.Code != c.status || !regexp.MustCompile(c.says).MatchString(body) || strings.Contains(body, "@shop@") {
			t.Errorf("%s as %s returned %d %s, want %d with %s", c.request, c.user, w.Code, body, c.status, c.says)
		}
	}
}
