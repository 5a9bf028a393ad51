package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
)

// A GET changes nothing, and neither does a request without the confirmation header.
func TestBroker(t *testing.T) {
	asked := ""
	s := open(Options{Broker: func(_ context.Context, node int32, do api.BrokerAction) (any, error) {
		asked = fmt.Sprint(node, " ", do)
		if node == 9 {
			return nil, errors.New("broker 9 is not registered")
		}
		return map[string]any{"state": "drained"}, nil
	}})
	for _, c := range []struct {
		method, path, header string
		status               int
		asked                string
	}{
		{"GET", "/v1/brokers/2", "", 200, "2 0"},
		{"POST", "/v1/brokers/2/drain", "yes", 200, "2 1"},
		{"DELETE", "/v1/brokers/2/drain", "yes", 200, "2 2"},
		{"POST", "/v1/brokers/2/decommission", "yes", 200, "2 3"},
		{"DELETE", "/v1/brokers/2/decommission", "yes", 200, "2 4"},
		{"POST", "/v1/brokers/2/decommission", "", 403, ""},
		{"POST", "/v1/brokers/2/drain", "", 403, ""},
		{"DELETE", "/v1/brokers/2/drain", "no", 403, ""},
		{"GET", "/v1/brokers/2/drain", "yes", 405, ""},
		{"POST", "/v1/brokers/2", "yes", 405, ""},
		{"GET", "/v1/brokers/x", "", 400, ""},
		{"GET", "/v1/brokers/-1", "", 400, ""},
		{"GET", "/v1/brokers/99999999999", "", 400, ""},
		{"GET", "/v1/brokers/9", "", 409, "9 0"},
	} {
		asked = ""
		r := httptest.NewRequest(c.method, c.path, nil)
		if c.header != "" {
			r.Header.Set(api.BrokerHeader, c.header)
		}
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, r)
		if w.Code != c.status || asked != c.asked {
			t.Errorf("%s %s: %d, asked %q", c.method, c.path, w.Code, asked)
		}
		if c.status == 200 && !strings.Contains(w.Body.String(), `"state": "drained"`) {
			t.Errorf("%s %s: %s", c.method, c.path, w.Body)
		}
	}
}
