package console

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
)

const maxLoginForm = 16 << 10

// cookieName returns the name of the session cookie. The name includes the broker ID, because browsers send a host's
// cookies to all of its ports.
func (c *Console) cookieName() string { return fmt.Sprintf("balsa-session-%d", c.o.Config().NodeID()) }

// setCookie sets the cookie of a session. A negative age removes it.
func (c *Console) setCookie(w http.ResponseWriter, r *http.Request, value string, age time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: c.cookieName(), Value: value, Path: "/", MaxAge: int(age.Seconds()), HttpOnly: true,
		Secure: usesHTTPS(r), SameSite: http.SameSiteStrictMode,
	})
}

// toLogin redirects to the login page, which returns to the current page afterwards.
func (v *visit) toLogin(w http.ResponseWriter) {
	next := v.r.URL.RequestURI()
	if v.r.Method != http.MethodGet {
		next = ""
	}
	redirect(w, v.r, link("login", "next", next), http.StatusSeeOther)
}

// afterLogin returns the page to open after a login. It never returns a URL of another site.
func afterLogin(next string) string {
	u, err := url.Parse(next)
	if err != nil || u.Scheme != "" || u.Host != "" || strings.Contains(next, `\`) || !strings.HasPrefix(next, "/") || path.Clean(u.Path) != u.Path {
		return link("overview")
	}
	if at := u.Path + "/"; !strings.HasPrefix(at, pageRoot) && !strings.HasPrefix(at, "/docs/") {
		return link("overview")
	}
	return u.RequestURI()
}

type loginForm struct {
	Next, User, Error string
	SignOn            bool // the page offers single sign-on
}

func (v *visit) showLogin(w http.ResponseWriter, status int, form loginForm) {
	form.SignOn = v.c.offersSignOn()
	v.render(w, status, &page{Template: "login", Title: "Log in", D: form})
}

func (c *Console) loginPage(w http.ResponseWriter, r *http.Request) {
	v := &visit{c: c, r: r, query: r.URL.Query()}
	if !c.o.Security.Login() {
		redirect(w, r, link("overview"), http.StatusSeeOther)
		return
	}
	form := loginForm{Next: v.query.Get("next")}
	if err := v.checkHost(); err != nil {
		form.Error = sentence(err.Error())
	}
	v.showLogin(w, http.StatusOK, form)
}

func (c *Console) login(w http.ResponseWriter, r *http.Request) {
	v := &visit{c: c, r: r}
	var id auth.Identity
	err := v.readForm(w, maxLoginForm)
	switch {
	case err != nil:
	case !c.o.Security.Login():
		err = forbidden("this port has no login")
	default:
		user, password := r.PostForm.Get("user"), r.PostForm.Get("password")
		id, err = c.o.Security.Guard.PasswordOn(r.Context(), config.HTTPName, r.RemoteAddr, user, password)
	}
	if err != nil {
		if _, suspended := errors.AsType[*auth.SuspensionError](err); !suspended && errors.Is(err, auth.ErrLogin) {
			err = errors.New("the name or the password is wrong")
		}
		form := loginForm{Next: r.PostForm.Get("next"), User: r.PostForm.Get("user"), Error: sentence(err.Error())}
		v.showLogin(w, http.StatusForbidden, form)
		return
	}
	redirect(w, r, v.beginSession(w, id, c.o.Config().ConsoleSession(), r.PostForm.Get("next")), http.StatusSeeOther)
}

// beginSession logs a user in, and returns the page to open. The argument next is the page that the user has asked for.
func (v *visit) beginSession(w http.ResponseWriter, id auth.Identity, age time.Duration, next string) string {
	c := v.c
	c.setCookie(w, v.r, c.sessions.begin(id, time.Now().Add(age), c.o.Security.Guard.Watch), age)
	c.o.Logger.Info("A user has logged in to the console", "user", id.Principal, "host", id.Host)

	next = afterLogin(next)
	if next == link("overview") {
		v.id = id
		next = v.home()
	}
	return next
}

func (c *Console) logout(w http.ResponseWriter, v *visit) error {
	if err := v.readForm(w, maxLoginForm); err != nil {
		return err
	}
	c.sessions.end(v.session)
	c.setCookie(w, v.r, "", -time.Second)
	redirect(w, v.r, link("login"), http.StatusSeeOther)
	return nil
}
