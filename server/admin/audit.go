package admin

import (
	"fmt"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/admin"
)

// auditKey is the context key of the lines that describe the change of a request.
type auditKey struct{}

// audit describes a change that a request has made. The gateway logs it when the handler has returned.
func audit(r *http.Request, what string) {
	lines := r.Context().Value(auditKey{}).(*[]string)
	*lines = append(*lines, what)
}

// auditURL logs a change whose URL says everything about it, unless it was rejected.
func auditURL(r *http.Request, err error) {
	what := fmt.Sprintf("%.1000s", r.URL.RequestURI())
	switch {
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
	case err == nil:
		audit(r, what)
	case admin.OutcomeUnknown(err):
		audit(r, what+" (outcome unknown)")
	}
}

// auditFailure logs a request that has failed, but may still take effect.
func auditFailure(r *http.Request, err error) {
	if err != nil {
		auditURL(r, err)
	}
}
