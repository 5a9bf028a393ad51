package console

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/hostaddr"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth"
)

// ChangeHeader is the header that a POST to /v1/console must set to "yes". A page on another site cannot make a browser
// send this header.
const ChangeHeader = "X-Balsa-Console"

// identify authenticates the visitor by the session cookie. Without a valid session, it authenticates the request in
// the same way as the other routes of the HTTP port.
func (v *visit) identify() (err error) {
	if cookie, err := v.r.Cookie(v.c.cookieName()); err == nil && v.r.Header.Get("Authorization") == "" {
		if v.session = v.c.sessions.find(cookie.Value, time.Now()); v.session != nil {
			v.id = v.session.identity
			v.id.Host = auth.NormalHost(hostaddr.Name(v.r.RemoteAddr))
			return nil
		}
	}
	v.id, err = v.c.o.Security.Identity(v.r)
	return err
}

func (v *visit) anonymous() bool { return v.id.Principal == auth.Anonymous }

// mayRead returns an error if the console must not show records to this visitor. The broker also checks the visitor's
// ACLs.
func (v *visit) mayRead() error {
	return asForbidden(v.c.o.Security.Guard.AdmitHTTP(v.r, v.id, auth.Browsers))
}

// permits reports whether the visitor has a permission, without logging a denial. It decides what a page leaves out.
func (v *visit) permits(r auth.Right) bool {
	guard := v.c.o.Security.Guard
	return !guard.Checks(v.id) || guard.Permits(v.id, v.stored(r))
}

// require returns an error, and logs the denial, unless the visitor has the permission that an action needs. The
// brokers check it too, but only after the preview.
func (v *visit) require(action string, r auth.Right) error {
	guard := v.c.o.Security.Guard
	if !guard.Checks(v.id) {
		return nil
	}
	if _, ok := guard.Authorize(v.id, "console "+action, v.stored(r)); ok {
		return nil
	}
	resource := "the " + api.EnumName(r.Type) + " " + humanize.Name(r.Name)
	if r.Type == kmsg.ACLResourceTypeCluster {
		resource = "the cluster"
		if vhost := meta.QualifierOf(r.Name); vhost != meta.DefaultVHost {
			resource = "the cluster resource of the virtual host " + humanize.Name(vhost)
		}
	}
	return forbidden("you may not do this; it needs %s on %s", api.EnumName(r.Operation), resource)
}

func (v *visit) checkHost() error { return asForbidden(v.c.o.Security.Guard.CheckHost(v.r)) }

func asForbidden(err error) error {
	if err == nil {
		return nil
	}
	return forbidden("%v", err)
}

// mayChange returns an error if the console must not make changes for this visitor.
func (v *visit) mayChange() error { return cmp.Or(v.mayRead(), v.checkHost()) }

// token returns the CSRF token that a form must submit. It is valid until the session ends or the broker restarts.
func (v *visit) token() string {
	if !v.c.o.Security.Guard.IsOwnHost(v.r) {
		return ""
	}
	mac := hmac.New(sha256.New, v.c.key)
	mac.Write([]byte(v.id.Principal + "\x00"))
	if v.session != nil {
		mac.Write(v.session.key[:])
	}
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// readForm reads the body of a POST of at most limit bytes, and checks its token.
func (v *visit) readForm(w http.ResponseWriter, limit int64) error {
	if err := v.checkHost(); err != nil {
		return err
	}
	v.r.Body = http.MaxBytesReader(w, v.r.Body, limit)
	if err := v.r.ParseForm(); err != nil {
		return operations.Invalid("the form cannot be read: %v", err)
	}
	if !hmac.Equal([]byte(v.r.PostForm.Get("token")), []byte(v.token())) {
		return forbidden("this form is out of date, or it is not one of this console: load it again")
	}
	return nil
}
