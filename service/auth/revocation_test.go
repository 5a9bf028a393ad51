package auth

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// watched is a session that records why it has ended.
type watched struct{ reason atomic.Pointer[error] }

func watch(g *Guard, id Identity) *watched {
	w := &watched{}
	g.Watch(id, func(reason error) { w.reason.Store(&reason) })
	return w
}

// expect fails the test unless the reason contains want. If want is empty, the session must continue.
func (w *watched) expect(t *testing.T, when, want string) {
	t.Helper()
	got := ""
	if reason := w.reason.Load(); reason != nil {
		got = (*reason).Error()
	}
	if (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("%s, the reason for the session's end is %q, want %q", when, got, want)
	}
}

// revocations is a cluster at meta.ClosedLevel whose guard sees each change at once.
type revocations struct {
	*users
	g *Guard
}

func newRevocations(t *testing.T) revocations {
	u := newUsers(t)
	u.img.Load().Features.Levels[meta.FeatureBalsa] = meta.ClosedLevel
	return revocations{u, u.guard(nil, map[string]string{"connection.failed.authentication.delay.ms": "0"})}
}

func (r revocations) apply(c meta.Command) {
	r.t.Helper()
	img, _, err := meta.Apply(r.img.Load(), r.img.Load().Version+1, c)
	testkit.Must(r.t, err)
	r.img.Store(img)
	followOnce(r.t.Context(), r.g)
}

// rotate sets alice's password as `balsa user password` does.
func (r revocations) rotate(password string, keepOld time.Duration) {
	r.t.Helper()
	c := NextCredential(r.img.Load().User("alice"), meta.ScramSHA256, password)
	changes := []meta.UserChange{{Name: "alice", Mechanism: meta.ScramSHA256, Credential: &c}}
	if keepOld > 0 {
		p, err := r.img.Load().KeepOldPassword("alice", changes, time.Now(), keepOld)
		testkit.Must(r.t, err)
		r.apply(meta.SetParameters{Changes: []meta.Parameter{p}})
	}
	r.apply(meta.SetUsers{Secret: "secret", Changes: changes})
}

func (r revocations) plain(password string) (Identity, error) {
	return r.g.Password(r.t.Context(), "10.0.0.1", "alice", password)
}

func (r revocations) scram(password string) (Identity, error) {
	client, err := hashes[meta.ScramSHA256].NewClient("alice", password, "")
	testkit.Must(r.t, err)
	login, err := r.g.NewLogin(&net.TCPAddr{}, "IN", "SCRAM-SHA-256")
	testkit.Must(r.t, err)

	var challenge []byte
	for talk := client.NewConversation(); ; {
		response, err := talk.Step(string(challenge))
		if id, _, ok := login.Identity(); ok || err != nil {
			return id, err
		}
		if challenge, err = login.Step(r.t.Context(), []byte(response)); err != nil {
			return Identity{}, err
		}
	}
}

func (r revocations) session(login func(revocations, string) (Identity, error), password string) *watched {
	r.t.Helper()
	id, err := login(r, password)
	if err != nil {
		r.t.Fatalf("a login with %q: %v, want success", password, err)
	}
	return watch(r.g, id)
}

func TestSessionsFollowThePassword(t *testing.T) {
	for name, login := range map[string]func(revocations, string) (Identity, error){
		"PLAIN": revocations.plain, "SCRAM": revocations.scram,
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRevocations(t)
			refuses := func(password string) {
				t.Helper()
				if _, err := login(r, password); !errors.Is(err, ErrLogin) {
					t.Errorf("%s with %q: %v, want %v", name, password, err, ErrLogin)
				}
			}
			r.rotate("first", 0)
			first := r.session(login, "first")
			r.rotate("first", 0)
			first.expect(t, "after the same password was set", "")

			// Both passwords are valid for the period, also if the command is repeated.
			r.rotate("second", time.Hour)
			r.rotate("second", time.Hour)
			time.Sleep(time.Hour - time.Second)
			late, second := r.session(login, "first"), r.session(login, "second")
			first.expect(t, "during the rotation", "")
			refuses("third")
			time.Sleep(2 * time.Second)
			first.expect(t, "after the rotation", "has changed")
			late.expect(t, "after the rotation", "has changed")
			second.expect(t, "after the rotation", "")
			r.rotate("second", time.Hour)
			refuses("first")

			// A change without a period also ends a rotation.
			r.rotate("third", time.Hour)
			r.rotate("fourth", 0)
			second.expect(t, "after a further change", "has changed")
			refuses("second")
			refuses("third")
		})
	}
}

func TestImportedPasswordCanBeRotated(t *testing.T) {
	r := newRevocations(t)
	c, err := ImportedCredential("kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR", "")
	testkit.Must(t, errors.Join(err, r.setPlainOnly("alice", c)))
	old := r.session(revocations.plain, "test12")

	r.rotate("new", time.Hour)
	old.expect(t, "during the rotation", "")
	r.session(revocations.plain, "test12")
	r.session(revocations.scram, "new")

	r.apply(meta.SetParameters{Changes: []meta.Parameter{{ParameterKey: meta.OldPasswordKey("alice")}}})
	old.expect(t, "after the rotation was ended", "has changed")
}

func TestSessionOutlastsItsOwnChangeOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRevocations(t)
		r.rotate("first", 0)
		id, err := r.plain("first")
		testkit.Must(t, err)
		own, other := watch(r.g, id), r.session(revocations.plain, "first")

		done := r.g.Postpone(id)
		r.rotate("second", 0)
		time.Sleep(time.Minute)
		own.expect(t, "during its own change", "")
		other.expect(t, "during the change of another session", "has changed")

		r.g.Postpone(id) // never done
		done()
		time.Sleep(2 * answerTime)
		own.expect(t, "after its answer", "has changed")
	})
}

func TestRenewedSessionDependsOnTheNewPassword(t *testing.T) {
	r := newRevocations(t)
	r.rotate("first", 0)
	id, err := r.plain("first")
	testkit.Must(t, err)
	session := watch(r.g, id)

	r.rotate("second", time.Hour)
	next, err := r.plain("second")
	testkit.Must(t, err)
	r.g.Renew(id, next)
	r.apply(meta.SetParameters{Changes: []meta.Parameter{{ParameterKey: meta.OldPasswordKey("alice")}}})
	session.expect(t, "after the end of the first password", "")
	r.rotate("third", 0)
	session.expect(t, "after the end of the second password", "has changed")
}

func TestHTTPRequestEndsWithItsPassword(t *testing.T) {
	r := newRevocations(t)
	r.rotate("first", 0)
	id, err := r.plain("first")
	testkit.Must(t, err)
	ctx, forget := r.g.WatchRequest(httptest.NewRequestWithContext(t.Context(), "GET", "/", nil), id)
	defer forget()

	r.rotate("second", 0)
	if got := fmt.Sprint(context.Cause(ctx)); !strings.Contains(got, "has changed") {
		t.Errorf("after a new password, the request's context has the cause %s, want that change", got)
	}
}

func TestListenerForTokensAcceptsNoPassword(t *testing.T) {
	u := newUsers(t)
	u.set("alice", meta.ScramSHA256, "right")
	for mechanisms, want := range map[string]error{oauthBearer: ErrLogin, oauthBearer + ",SCRAM-SHA-512": nil} {
		g := u.guard(nil, map[string]string{"sasl.enabled.mechanisms": mechanisms})
		if _, err := g.PasswordOn(t.Context(), "IN", "10.0.0.1", "alice", "right"); !errors.Is(err, want) {
			t.Errorf("a password on a listener with %s: %v, want %v", mechanisms, err, want)
		}
	}
}

func TestRevokedCertificateIsRefused(t *testing.T) {
	dir, ca := t.TempDir(), authority(t)
	root, _ := ca.PEM()
	r := newRevocations(t)
	r.g = r.guard(nil, map[string]string{
		"listeners": "SSL://127.0.0.1:1", "ssl.client.auth": "required",
		"ssl.keystore.location":   write(t, dir, "store.pem", issue(t, ca, "broker", time.Hour)),
		"ssl.truststore.location": write(t, dir, "ca.crt", root),
	})
	stolen := trusting(t, ca, issue(t, ca, "alice", time.Hour))
	reissued := trusting(t, ca, issue(t, ca, "alice", time.Hour))
	leaf := stolen.Certificates[0].Leaf
	state := tls.ConnectionState{}
	state.PeerCertificates = append(state.PeerCertificates, leaf)

	for id, want := range map[string]string{
		meta.CertificateID(leaf.SerialNumber, leaf.RawIssuer):       "is revoked",
		meta.CertificateID(leaf.SerialNumber, nil):                  "is revoked",
		meta.CertificateID(leaf.SerialNumber, []byte("another CA")): "",
	} {
		testkit.Must(t, meta.CheckCertificateID(id))
		session := watch(r.g, Identity{}.WithCertificate(state))
		key := meta.ParameterKey{Component: meta.RevokedCertificate, Name: id}
		r.apply(meta.SetParameters{Changes: []meta.Parameter{{ParameterKey: key, Value: "{}"}}})

		session.expect(t, "after the revocation of "+id, want)
		if _, _, err, _ := connect(t, r.g, stolen); (err != nil) != (want != "") {
			t.Errorf("connecting after the revocation of %s: %v, want %q", id, err, want)
		}
		if _, _, err, _ := connect(t, r.g, reissued); err != nil {
			t.Errorf("connecting with another certificate of the name: %v, want success", err)
		}
		r.apply(meta.SetParameters{Changes: []meta.Parameter{{ParameterKey: key}}})
	}
}
