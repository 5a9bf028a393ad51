package management

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/service/auth"
)

// auditBytes limits the URL and the settings in an audit line.
const auditBytes = 1000

// auditEntry collects what the handler of one request adds to the audit log. It is in the request's context.
type auditEntry struct {
	mu       sync.Mutex // guards all fields, because an import handles its entries concurrently
	settings any
	written  bool // the handler has written its own lines
}

type auditKey struct{}

func updateAudit(ctx context.Context, update func(*auditEntry)) {
	if e, ok := ctx.Value(auditKey{}).(*auditEntry); ok {
		e.mu.Lock()
		defer e.mu.Unlock()
		update(e)
	}
}

// auditSettings adds settings, which must not be secret, to the audit line of a request.
func auditSettings(ctx context.Context, settings map[string]any) {
	if len(settings) > 0 {
		updateAudit(ctx, func(e *auditEntry) { e.settings = settings })
	}
}

// audit logs a change. On the routes for users and permissions, it replaces the line that audited would write.
func (a *handlers) audit(r *http.Request, what string) {
	updateAudit(r.Context(), func(e *auditEntry) { e.written = true })
	a.Guard.Changed(auth.IdentityOfRequest(r), r.Method+" "+r.URL.Path, what)
}

// audited wraps f so that each request that changed something is written to the audit log. Publishing does not count
// as a change, and getMessages writes its own line.
func (a *handlers) audited(pattern string, f func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	if strings.HasPrefix(pattern, "GET ") || !strings.Contains(pattern, " /api/") ||
		strings.HasSuffix(pattern, "/publish") || strings.HasSuffix(pattern, "/get") ||
		strings.Contains(pattern, ReviewPath) || strings.HasSuffix(pattern, policyPreviewPath) {
		return f
	}
	imports := strings.Contains(pattern, "/definitions")
	ownLines := strings.Contains(pattern, "/users/") || strings.Contains(pattern, "permissions/")
	return func(r *http.Request) (any, error) {
		before, entry := a.Node.Image().Version, &auditEntry{}
		result, err := f(r.WithContext(context.WithValue(r.Context(), auditKey{}, entry)))
		what := fmt.Sprintf("%s %.*s", r.Method, auditBytes, strings.TrimSuffix(r.URL.Path+"?"+r.URL.RawQuery, "?"))
		switch {
		case imports && err == nil:
		case imports && a.Node.Image().Version != before:
			what += " (in part)"
		case cluster.OutcomeUnknown(err):
			what += " (outcome unknown)"
		case err != nil || (entry.written && ownLines):
			return result, err
		case entry.settings != nil:
			settings, _ := json.Marshal(entry.settings) // they were decoded from JSON
			what += fmt.Sprintf(" %.*s", auditBytes, settings)
		}
		a.Guard.Changed(auth.IdentityOfRequest(r), "HTTP", what)
		return result, err
	}
}
