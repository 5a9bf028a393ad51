package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
)

// GET plans a rebuild. POST executes it, but only with the confirmation header.
func TestRebuild(t *testing.T) {
	asked := ""
	s := open(Options{Rebuild: func(_ context.Context, topic string, part, node int32, do bool) (any, error) {
		asked = fmt.Sprint(topic, " ", part, " ", node, " ", do)
		if topic == "none" {
			return nil, errors.New("unknown topic")
		}
		return map[string]int{"successor": 2}, nil
	}})
	for _, c := range []struct {
		method, path, header string
		status               int
		asked                string
	}{
		{"GET", "/v1/rebuild/or.ders/3/2", "", 200, "or.ders 3 2 false"},
		{"GET", "/v1/rebuild/orders/3/2", "yes", 200, "orders 3 2 false"},
		{"POST", "/v1/rebuild/orders/3/2", "yes", 200, "orders 3 2 true"},
		{"POST", "/v1/rebuild/orders/3/2", "", 403, ""},
		{"POST", "/v1/rebuild/orders/x/2", "yes", 400, ""},
		{"POST", "/v1/rebuild/orders/1/x", "yes", 400, ""},
		{"POST", "/v1/rebuild/orders/1", "yes", 404, ""},
		{"DELETE", "/v1/rebuild/orders/1/2", "yes", 405, ""},
		{"GET", "/v1/rebuild/none/1/2", "", 409, "none 1 2 false"},
	} {
		asked = ""
		r := httptest.NewRequest(c.method, c.path, nil)
		if c.header != "" {
			r.Header.Set(api.RebuildHeader, c.header)
		}
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		if w.Code != c.status || asked != c.asked || c.status == http.StatusOK && !strings.Contains(w.Body.String(), `"successor": 2`) {
			t.Errorf("%s %s: %d, asked %q: %s", c.method, c.path, w.Code, asked, w.Body)
		}
	}
}
