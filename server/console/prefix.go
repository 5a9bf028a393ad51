package console

// A reverse proxy may serve the console below a path of its own. It removes that prefix from each request, and names it
// in a header. The console works with its own paths throughout, and adds the prefix to what it sends.

import (
	"net/http"
	"regexp"
	"strings"
)

const maxPrefixBytes = 200

// validPrefix admits only characters that need no escaping, and no path that a browser would take for another host.
var validPrefix = regexp.MustCompile(`^(/[\w~-][\w.~-]*)+$`)

// prefixOf returns the path below which the browser sees this port, or "".
func prefixOf(r *http.Request) string {
	prefix := strings.TrimSuffix(r.Header.Get("X-Forwarded-Prefix"), "/")
	if len(prefix) > maxPrefixBytes || !validPrefix.MatchString(prefix) {
		return ""
	}
	return prefix
}

// redirect sends the browser to a path of this port.
func redirect(w http.ResponseWriter, r *http.Request, path string, status int) {
	http.Redirect(w, r, prefixOf(r)+path, status)
}

// ownPath matches the beginning of an attribute with a path. Templates escape the quotes in all data.
var ownPath = regexp.MustCompile(` (href|src|action|data-events)="/`)

// finish adapts rendered HTML to the visitor's permissions and to the proxy.
func (v *visit) finish(html string) string {
	html = v.withoutForbidden(html)
	if prefix := prefixOf(v.r); prefix != "" {
		return ownPath.ReplaceAllString(html, ` ${1}="`+prefix+"/")
	}
	return html
}
