package management

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/auth/authtest"
)

// Consumers trust the property user_id, so it is the name of whoever publishes, as in AMQP.
func TestUserIDIsTheLogin(t *testing.T) {
	var rights authtest.Rights
	server := startWith(t, rights.Guard(t))
	for _, c := range []struct {
		login, basic, userID string // basic: a name that nobody has checked
		checked              bool
		status               int
	}{
		{userID: "", status: 200},
		{userID: "guest", status: 200},
		{userID: "admin", status: 400},
		{basic: "ann", userID: "ann", status: 200}, // without logins every name is right
		{login: "ann", userID: "ann", status: 200},
		{login: "ann", basic: "admin", userID: "admin", status: 400},
		{login: "ann", userID: "guest", status: 400},
		{checked: true, basic: "admin", userID: "admin", status: 400},
	} {
		if rights.Everything(); c.checked {
			rights.Only(t, "write topic amq.fanout")
		}
		body, _ := json.Marshal(object{"payload": "x", "properties": object{"user_id": c.userID}})
		ctx := t.Context()
		if c.login != "" {
			ctx = auth.WithIdentity(ctx, auth.Identity{Principal: "User:" + c.login})
		}
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/api/exchanges/%2F/amq.fanout/publish", strings.NewReader(string(body)))
		if c.basic != "" {
			r.SetBasicAuth(c.basic, "any")
		}
		w := httptest.NewRecorder()
		if server.Config.Handler.ServeHTTP(w, r); w.Code != c.status || c.status == 400 && !strings.Contains(w.Body.String(), "authenticated user was") {
			t.Errorf("%+v: %d %s", c, w.Code, w.Body)
		}
	}
}
