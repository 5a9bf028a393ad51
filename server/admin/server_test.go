package admin

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/balsa-broker/balsa/service/auth"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestPaths(t *testing.T) {
	reg := prometheus.NewRegistry()
	g := prometheus.NewGauge(prometheus.GaugeOpts{Name: "balsa_test", Help: "A test."})
	reg.MustRegister(g)
	g.Set(7)
	var notReady atomic.Value
	notReady.Store("no controller")
	full := open(Options{
		Ready: func() error {
			if s := notReady.Load().(string); s != "" {
				return errors.New(s)
			}
			return nil
		},
		Registry: reg,
		Status:   func(StatusQuery) any { return map[string]int{"controller": 2} },
		Config:   func() any { return make(chan int) }, // cannot be encoded
		Pprof:    true,
	})
	bare := open(Options{})
	for _, c := range []struct {
		s            *Server
		method, path string
		status       int
		body         string
	}{
		{full, "GET", "/", 200, "/readyz"},
		{full, "GET", "/healthz", 200, "ok"},
		{bare, "GET", "/docs", 200, "# Manual"},
		{full, "HEAD", "/healthz", 200, ""},
		{full, "GET", "/readyz", 503, "not ready: no controller"},
		{full, "GET", "/metrics", 200, "balsa_test 7"},
		{full, "GET", "/v1/cluster", 200, `"controller": 2`},
		{full, "GET", "/v1/config", 500, "cannot encode"},
		{full, "GET", "/debug/pprof/", 200, "goroutine"},
		{full, "GET", "/debug/pprof/heap?gc=1&debug=1", 200, "heap profile"},
		{full, "GET", "/debug/pprof/trace?seconds=0.01", 200, "trace"},
		{full, "GET", "/debug/pprof/profile?seconds=1000", 400, "seconds"},
		{full, "GET", "/debug/pprof/nothing", 404, "unknown"},
		{full, "POST", "/readyz", 405, ""},
		{full, "GET", "/nothing", 404, ""},
		{bare, "GET", "/readyz", 200, "ready"},
		{bare, "GET", "/metrics", 404, ""},
		{bare, "GET", "/v1/cluster", 404, ""},
		{bare, "GET", "/debug/pprof/", 404, ""},
	} {
		w := httptest.NewRecorder()
		c.s.Handler().ServeHTTP(w, httptest.NewRequest(c.method, c.path, nil))
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("%s %s: %d %q", c.method, c.path, w.Code, w.Body.String())
		}
	}
	notReady.Store("")
	w := httptest.NewRecorder()
	full.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/readyz", nil))
	if w.Code != 200 {
		t.Error("ready broker says", w.Code)
	}
}

func TestStatusLimit(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	s := open(Options{Status: func(StatusQuery) any { entered <- struct{}{}; <-leave; return 1 }})
	done := make(chan int, maxStatusRequests)
	for range maxStatusRequests {
		go func() {
			w := httptest.NewRecorder()
			s.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/v1/cluster", nil))
			done <- w.Code
		}()
		<-entered
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/v1/cluster", nil))
	if w.Code != http.StatusTooManyRequests {
		t.Error("one too many:", w.Code)
	}
	close(leave)
	for range maxStatusRequests {
		if code := <-done; code != 200 {
			t.Error(code)
		}
	}
}

func TestServeAndShutdown(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := open(Options{})
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	resp, err := http.Get("http://" + l.Addr().String() + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	if string(body) != "ok\n" || resp.Header.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("%q", body)
	}
	http.DefaultClient.CloseIdleConnections()
	if err := s.Shutdown(context.Background()); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}

func TestDefaultExchangeMayHaveItsEmptyName(t *testing.T) {
	echo := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { w.Write([]byte(r.URL.EscapedPath())) })
	s := open(Options{Management: func() http.Handler { return echo }})
	for _, path := range []string{
		"/api/exchanges/%2F//publish", "/api/exchanges/a%2Fb//bindings/source", "/api/bindings/%2F/e//q/a%2F%2Fb",
		"/api/exchanges/%2F/",
	} {
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		if want := strings.Replace(path, "//", "/amq.default/", 1); w.Body.String() != want {
			t.Errorf("%s: %d %s", path, w.Code, w.Body)
		}
	}
}

// open is like New, with a guard that allows everything unless the options have one.
func open(o Options) *Server {
	o.Guard = cmp.Or(o.Guard, auth.Open())
	return New(o)
}
