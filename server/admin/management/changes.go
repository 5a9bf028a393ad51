package management

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// auditBytes limits the URL and the settings in an audit line.
const auditBytes = 1000

// settingsKey is the context key of the settings that describe the change of a request. They are in an atomic pointer,
// because an import handles its entries concurrently.
type settingsKey struct{}

// auditSettings adds settings, which must not be secret, to the audit line of a request.
func auditSettings(ctx context.Context, settings map[string]any) {
	if noted, ok := ctx.Value(settingsKey{}).(*atomic.Pointer[object]); ok && len(settings) > 0 {
		noted.Store(&settings)
	}
}

// isChange reports whether a route makes administrative changes. Publishing and getting messages do not count.
func isChange(pattern string) bool {
	onlyReads := strings.HasPrefix(pattern, "GET ") || strings.Contains(pattern, ReviewPath) ||
		strings.HasSuffix(pattern, policyPreviewPath) || strings.HasSuffix(pattern, aclCheckPath) ||
		strings.HasSuffix(pattern, checkSuffix)
	movesMessages := strings.HasSuffix(pattern, "/publish") || strings.HasSuffix(pattern, "/get")
	return strings.Contains(pattern, " /api/") && !onlyReads && !movesMessages
}

// administered runs the handler of a change as an operation of gateway.Admin. Without rights, that needs an
// administrator.
func (a *handlers) administered(
	pattern string, rights permissionFunc, f func(*http.Request) (any, error),
) func(*http.Request) (any, error) {
	return func(r *http.Request) (result any, err error) {
		operation := func() ([]string, error) {
			before := a.Node.Image().Version
			var settings atomic.Pointer[object]
			result, err = f(r.WithContext(context.WithValue(r.Context(), settingsKey{}, &settings)))
			return describeChange(r, pattern, settings.Load(), err, a.Node.Image().Version != before), err
		}

		admin := adminOf(r.Context()).LoggedAs("HTTP")
		switch _, forTeams := teamRoutes[pattern]; {
		case forTeams:
			err = admin.OperateInTeam(r.Context(), operation)
		case rights == nil:
			err = admin.Operate(r.Context(), operation)
		default:
			err = admin.OperateWith(r.Context(), rights(r), operation)
		}
		return result, a.unlessCutOff(r.Context(), err)
	}
}

// unlessCutOff passes the error of an invalid change to gateway.BlameIsolation.
func (a *handlers) unlessCutOff(ctx context.Context, err error) error {
	if _, byMetadata := errors.AsType[*meta.Error](err); byMetadata || refusal.KindOf(err) == refusal.Invalid {
		return gateway.BlameIsolation(ctx, a.Node, err)
	}
	return err
}

// describeChange returns the audit line of a request that has ended with err, if it needs one.
func describeChange(r *http.Request, pattern string, settings *object, err error, metadataChanged bool) []string {
	imports := strings.Contains(pattern, "/definitions")
	// The lines for changes of users and permissions already name the request.
	ownLines := strings.Contains(pattern, "/users/") || strings.Contains(pattern, "permissions/") ||
		strings.Contains(pattern, "/whoami/")

	what := fmt.Sprintf("%s %.*s", r.Method, auditBytes, strings.TrimSuffix(r.URL.Path+"?"+r.URL.RawQuery, "?"))
	switch {
	case imports && err == nil:
	case imports && metadataChanged:
		what += " (in part)"
	case admin.OutcomeUnknown(err):
		what += " (outcome unknown)"
	case err != nil || (ownLines && adminOf(r.Context()).HasLogged()):
		return nil
	case settings != nil:
		encoded, _ := json.Marshal(*settings) // they were decoded from JSON
		what += fmt.Sprintf(" %.*s", auditBytes, encoded)
	}
	return []string{what}
}
