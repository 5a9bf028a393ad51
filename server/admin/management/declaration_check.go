package management

import "net/http"

// checkSuffix turns the path of a declaration or a binding into that of its dry run. That is a route of its own,
// because a broker that does not know a parameter would ignore it, and make the change.
const checkSuffix = "/check"

// dryRunOf returns a handler that responds as the handler of a declaration or a binding would, but changes nothing.
func (a *handlers) dryRunOf(change func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		sessionOf(r.Context()).DryRun()
		_, err := change(r)
		return noBody, a.unlessCutOff(r.Context(), err)
	}
}
