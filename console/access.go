package console

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

// ChangeHeader must be "yes" in a POST to /v1/console. A web page of another site cannot make a browser send it.
const ChangeHeader = "X-Balsa-Console"

// identify finds the visitor: by the cookie of a session, or as on all other paths of the port.
func (v *visit) identify() (err error) {
	if cookie, err := v.r.Cookie(v.c.cookieName()); err == nil && v.r.Header.Get("Authorization") == "" {
		if v.session = v.c.sessions.find(cookie.Value, time.Now()); v.session != nil {
			v.id = auth.Identity{Principal: v.session.principal, Host: auth.NormalHost(hostOf(v.r.RemoteAddr))}
			return nil
		}
	}
	v.id, err = v.c.o.Security.Identity(v.r)
	return err
}

// hostOf returns an address without its port.
func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return strings.Trim(address, "[]")
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || (err == nil && ip.Unmap().IsLoopback())
}

// underOwnName says whether the request names this broker as its host. Another site can point a name of its own at the broker's address. A browser
// then takes the console for a part of that site, and only the name tells the difference.
func (v *visit) underOwnName() bool {
	asked := strings.TrimSuffix(hostOf(v.r.Host), ".")
	b := v.c.o.Config()
	own := slices.Concat(b.ConsoleHosts(), b.AdvertisedListeners(), []string{v.c.hostname, b.HTTPListen(), b.ClusterAdvertise(), b.GossipAdvertise()})
	if at, ok := v.r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		own = append(own, at.String())
	}
	return isLoopback(asked) || slices.ContainsFunc(own, func(address string) bool {
		if _, rest, named := strings.Cut(address, "://"); named {
			address = rest
		}
		return asked != "" && strings.EqualFold(hostOf(address), asked)
	})
}

// fromThisMachine says whether the visitor is on the broker's machine. A proxy there brings visitors from elsewhere.
func (v *visit) fromThisMachine() bool {
	proxied := slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Real-Ip", "Via"}, func(h string) bool { return v.r.Header.Get(h) != "" })
	return !proxied && isLoopback(hostOf(v.r.RemoteAddr)) && isLoopback(hostOf(v.r.Host))
}

func (v *visit) anonymous() bool { return v.id.Principal == auth.Anonymous }

// mayRead returns an error if the console shows this visitor no records. The broker checks the visitor's rights besides.
func (v *visit) mayRead() error {
	if !v.anonymous() {
		return nil
	}
	b := v.c.o.Config()
	const setting = "balsa.console.anonymous.access"
	switch b.ConsoleAnonymous() {
	case config.ConsoleNowhere:
		return forbidden("without a login the console shows no records and changes nothing (%s=nowhere)", setting)
	case config.ConsoleLoopback:
		if !b.OpenListener() {
			return forbidden("clients of this broker log in, and its HTTP port does not ask for that: set balsa.http.security=login to see records and change things")
		}
		if !v.fromThisMachine() && v.underOwnName() {
			return forbidden("without a login the console shows records and changes things only on the broker's own machine; "+
				"set balsa.http.security=login, or %s=everywhere to let everybody who reaches this port", setting)
		}
	}
	return v.checkHost()
}

func (v *visit) checkHost() error {
	if !v.underOwnName() {
		return forbidden("%s is not a name of this broker; if it is to be one, add it to balsa.console.hosts", words.Name(hostOf(v.r.Host)))
	}
	return nil
}

// mayChange returns an error if the console changes nothing for this visitor.
func (v *visit) mayChange() error { return cmp.Or(v.mayRead(), v.checkHost()) }

// token is what a form must bring along. Another site can neither read nor guess it. It ends with the session, or with the process.
func (v *visit) token() string {
	if !v.underOwnName() {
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
