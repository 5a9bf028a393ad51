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

// GET plans a recovery. POST executes it, but only with the confirmation header.
func TestRecovery(t *testing.T) {
	asked := ""
	s := open(Options{Recovery: func(_ context.Context, topic string, part, node int32, accept bool) (any, error) {
		asked = fmt.Sprint(topic, " ", part, " ", node, " ", accept)
		if topic == "none" {
			return nil, errors.New("unknown topic")
		}
		return map[string]int{"choice": 2}, nil
	}})
	for _, c := range []struct {
		method, path, header string
		status               int
		asked                string
	}{
		{"GET", "/v1/recovery/or.ders/3", "", 200, "or.ders 3 -1 false"},
		{"GET", "/v1/recovery/orders/3?node=2", "yes", 200, "orders 3 2 false"},
		{"POST", "/v1/recovery/orders/3?node=2", "yes", 200, "orders 3 2 true"},
		{"GET", "/v1/recovery", "", 200, " -1 -1 false"},
		{"POST", "/v1/recovery/orders", "yes", 200, "orders -1 -1 true"},
		{"POST", "/v1/recovery", "", 403, ""},
		{"GET", "/v1/recovery/orders/-1", "", 400, ""},
		{"POST", "/v1/recovery/orders/3", "", 403, ""},
		{"POST", "/v1/recovery/orders/x", "yes", 400, ""},
		{"POST", "/v1/recovery/orders/1?node=x", "yes", 400, ""},
		{"DELETE", "/v1/recovery/orders/1", "yes", 405, ""},
		{"GET", "/v1/recovery/none/1", "", 409, "none 1 -1 false"},
	} {
		asked = ""
		r := httptest.NewRequest(c.method, c.path, nil)
		if c.header != "" {
			r.Header.Set(api.AcceptHeader, c.header)
		}
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		if w.Code != c.status || asked != c.asked || c.status == http.StatusOK && !strings.Contains(w.Body.String(), `"choice": 2`) {
			t.Errorf("%s %s: %d, asked %q: %s", c.method, c.path, w.Code, asked, w.Body)
		}
	}
}
