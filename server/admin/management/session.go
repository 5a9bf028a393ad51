package management

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"strconv"

	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

type (
	sessionKey struct{}
	adminKey   struct{}
)

// openSession opens the session of one request, and adds it to the request's context. Without authentication, the login
// is whatever name the client sends, as on an AMQP listener without SASL.
func (a *handlers) openSession(r *http.Request) (*http.Request, *gateway.Session) {
	login, _, _ := r.BasicAuth()
	session := a.Gateway.Open(gateway.Client{
		FrontEnd: gateway.HTTP, Identity: auth.IdentityOfRequest(r), Login: cmp.Or(login, "guest"),
		Connection: r.RemoteAddr, Label: "management API",
	})
	ctx := context.WithValue(r.Context(), sessionKey{}, session)
	ctx = context.WithValue(ctx, adminKey{}, session.Admin(gateway.Request{Name: requestName(r)}))
	return r.WithContext(ctx), session
}

func adminOf(ctx context.Context) *gateway.Admin { return ctx.Value(adminKey{}).(*gateway.Admin) }

func sessionOf(ctx context.Context) *gateway.Session {
	return ctx.Value(sessionKey{}).(*gateway.Session)
}

// requestName names a request in the audit log.
func requestName(r *http.Request) string { return r.Method + " " + r.URL.Path }

// statuses maps the kinds of refusals to HTTP's status codes.
var statuses = map[refusal.Kind]int{
	refusal.Denied:      http.StatusForbidden,
	refusal.NotFound:    http.StatusNotFound,
	refusal.Throttled:   http.StatusTooManyRequests,
	refusal.Full:        http.StatusInternalServerError,
	refusal.Isolated:    http.StatusServiceUnavailable,
	refusal.Unavailable: http.StatusServiceUnavailable,
	refusal.Uncertain:   http.StatusServiceUnavailable,
	refusal.Forbidden:   http.StatusBadRequest,
	refusal.Locked:      http.StatusBadRequest,
	refusal.Invalid:     http.StatusBadRequest,
	refusal.NoVHost:     http.StatusBadRequest,
	refusal.Unsupported: http.StatusBadRequest,
	refusal.ReadOnly:    http.StatusBadRequest,
	refusal.BrokersOnly: http.StatusBadRequest,
	refusal.TooLarge:    http.StatusBadRequest,
}

// describeRefusal returns the status and the reason for a refusal with the given text, and sets its headers.
func describeRefusal(w http.ResponseWriter, refused *refusal.Error, text string) (code int, reason string) {
	if over, ok := errors.AsType[*gateway.OverQuota](refused); ok {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(over.Pause.Seconds()))))
	}
	if gateway.IsStorageFull(refused) {
		return http.StatusInsufficientStorage, text
	}
	if denial, ok := errors.AsType[*gateway.Denial](refused); ok {
		text = "access refused for user '" + denial.User + "'"
	}
	return cmp.Or(statuses[refused.Kind], http.StatusBadRequest), text
}
