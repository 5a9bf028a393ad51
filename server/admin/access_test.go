package admin

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth/authtest"
	"github.com/balsa-broker/balsa/service/storemaint"
)

// A client without permissions is denied every route except the public ones. Each route is a change or is in
// routePermissions, and that permission grants access to it.
func TestStranger(t *testing.T) {
	var rights authtest.Rights
	called := func() any { return "secret" }
	s := New(Options{
		Guard: rights.Guard(t), Registry: prometheus.NewRegistry(), Status: func(StatusQuery) any { return called() },
		Config: called, Metadata: called, Raft: called, Traffic: called,
		Kafka: func() (KafkaNode, Committed, bool) { return nil, nil, false }, Log: strings.NewReader("secret"), Pprof: true,
		Recovery: func(context.Context, string, int32, int32, bool) (any, error) { return "secret", nil },
		Rebuild:  func(context.Context, string, int32, int32, bool) (any, error) { return "secret", nil },
		Broker:   func(context.Context, int32, api.BrokerAction) (any, error) { return "secret", nil },
		Mirrors:  func() Mirrors { return nil },
		Backups:  func() Backups { return nil },
		Remote:   func() *storemaint.Service { return nil },

		CurveKeys: func() CurveKeys { return nil },
		Management: func() http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) })
		},
	})
	ask := func(pattern string) *httptest.ResponseRecorder {
		method, path, found := strings.Cut(pattern, " ")
		if !found {
			method, path = http.MethodGet, pattern
		}
		path = regexp.MustCompile(`\{(\$|page\.\.\.)\}`).ReplaceAllString(path, "")
		path = regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "1")
		w := httptest.NewRecorder()
		r := httptest.NewRequest(method, path, nil)
		if strings.Contains(pattern, "pprof") { // with the permission these would take half a minute
			ctx, cancel := context.WithCancel(r.Context())
			cancel()
			r = r.WithContext(ctx)
		}
		s.Handler().ServeHTTP(w, r)
		return w
	}
	for _, pattern := range s.patterns {
		op, known := routePermissions[pattern]
		if isChange(pattern) {
			op = kmsg.ACLOperationAlter
		} else if !known {
			t.Errorf("%s has no row in the table of rights", pattern)
			continue
		}
		rights.Only(t)
		if w := ask(pattern); (w.Code == http.StatusForbidden) != (op != 0) || strings.Contains(w.Body.String(), "secret") {
			t.Errorf("%s without rights: %d %s", pattern, w.Code, w.Body)
		}
		if op != 0 && !strings.Contains(pattern, "pprof") {
			rights.Only(t, api.EnumName(op)+" cluster kafka-cluster")
			if w := ask(pattern); strings.Contains(w.Body.String(), "may not do this") {
				t.Errorf("%s with %s: %s", pattern, op, w.Body)
			}
		}
	}
}

// A route that is not in the table is for super users only.
func TestPathWithoutRow(t *testing.T) {
	var rights authtest.Rights
	m := &authorizingMux{mux: http.NewServeMux(), guard: rights.Guard(t)}
	m.HandleFunc("GET /new", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	for want, prepare := range map[int]func(){
		http.StatusNoContent: rights.Everything,
		http.StatusForbidden: func() { rights.Only(t, "all cluster kafka-cluster") },
	} {
		prepare()
		w := httptest.NewRecorder()
		m.mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/new", nil))
		if w.Code != want {
			t.Errorf("status %d, want %d", w.Code, want)
		}
	}
}
