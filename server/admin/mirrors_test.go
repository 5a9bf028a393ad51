package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/authtest"
)

func TestRuleM14MirrorsNeedAlterOnCluster(t *testing.T) {
	var rights authtest.Rights
	s := New(Options{Guard: rights.Guard(t), Mirrors: func() Mirrors { return nil }})
	routes := []string{"POST /v1/mirrors", "POST /v1/mirror-reversal", "GET /v1/mirror-definitions"}
	for _, do := range api.MirrorActions {
		method, path := do.Route(api.MirrorPath("old"))
		routes = append(routes, method+" "+path)
	}
	// A request that is allowed finds that the broker is starting.
	for operation, want := range map[string]int{"describe": http.StatusForbidden, "alter": http.StatusServiceUnavailable} {
		rights.Only(t, operation+" cluster kafka-cluster")
		for _, route := range routes {
			method, path, _ := strings.Cut(route, " ")
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
			r.Header.Set(api.MirrorHeader, "yes")
			s.Handler().ServeHTTP(w, r)
			if w.Code != want {
				t.Errorf("%s with %s: %d %s", route, operation, w.Code, w.Body)
			}
		}
	}
}

func TestHTTPPortWithoutLoginHidesCredentials(t *testing.T) {
	c, err := config.NewBroker(map[string]string{
		"listeners": "SASL_PLAINTEXT://127.0.0.1:9092", "balsa.amqp.listen": "", "balsa.rocketmq.listen": "",
		"balsa.http.security": "plaintext",
	})
	testkit.Must(t, err)
	guard := auth.New(auth.Options{Config: func() *config.Broker { return c }, Image: meta.NewImage})
	s := New(Options{Guard: guard, Mirrors: func() Mirrors { return nil }, MirrorChecks: struct{ MirrorChecks }{}})
	port, tunnel := Security{Guard: guard}.authenticate(s.Handler(), nil), s.Handler()
	const admitted = http.StatusServiceUnavailable // the broker is starting
	for _, c := range []struct {
		handler http.Handler
		route   string
		want    int
	}{
		{port, "GET /v1/mirror-definitions", http.StatusForbidden},
		{port, "HEAD /v1/mirror-definitions", http.StatusForbidden},
		{port, "GET /v1/mirror-verifications/1", http.StatusForbidden},
		{port, "GET /v1/mirrors", admitted},
		{tunnel, "GET /v1/mirror-definitions", admitted},
	} {
		method, path, _ := strings.Cut(c.route, " ")
		w := httptest.NewRecorder()
		c.handler.ServeHTTP(w, httptest.NewRequest(method, path, nil))
		if w.Code != c.want {
			t.Errorf("%s: %d %s, want %d", c.route, w.Code, w.Body, c.want)
		}
	}
}
