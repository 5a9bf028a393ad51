package auth

import (
	"context"
	"errors"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// userPrefix precedes the user name in a principal.
const userPrefix = "User:"

// ErrLogin is all that a client learns about a failed login.
var ErrLogin = errors.New("invalid credentials")

// attempt describes an authentication for the audit log.
type attempt struct{ name, host, mechanism string }

// failed logs why an authentication failed, waits for the configured delay and returns the error for the client.
func (g *Guard) failed(ctx context.Context, a attempt, reason error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx) // the client disconnected, or the broker is stopping
	}
	g.logFailure(a, reason)
	_ = retry.Sleep(ctx, g.o.Config().FailedLoginDelay()) // the result is the same either way
	if errors.Is(reason, ErrUnavailable) {
		return ErrUnavailable
	}
	return ErrLogin
}

func (g *Guard) logFailure(a attempt, reason error) {
	g.logins.WithLabelValues("failed").Inc()
	clip := func(s string) string { return strings.Clone(s[:min(len(s), auditName)]) }
	g.failures.denied(g.log, refusal{principal: userPrefix + clip(a.name), host: a.host, api: clip(a.mechanism), name: reason.Error(), login: true})
}

// admit ends an authentication whose credential is valid. Only such a client learns that its team is suspended.
func (g *Guard) admit(ctx context.Context, a attempt) error {
	if err := checkSuspension(g.o.Image(), meta.QualifierOf(a.name)); err != nil {
		_ = g.failed(ctx, a, err) // for the log and the delay
		return err
	}

	g.logins.WithLabelValues("ok").Inc()
	g.log.Debug("security", "audit", "login", "user", userPrefix+a.name, "host", a.host, "mechanism", a.mechanism)
	return nil
}

func newLoginCounter() *prometheus.CounterVec {
	c := prometheus.NewCounterVec(prometheus.CounterOpts{
		Namespace: "balsa", Subsystem: "auth", Name: "logins_total", Help: "Authentications with a password or a token, by result (ok, failed).",
	}, []string{"result"})
	c.WithLabelValues("ok") // export the series from the start
	c.WithLabelValues("failed")
	return c
}

// Collectors returns the metrics of authentications and certificates.
func (g *Guard) Collectors() []prometheus.Collector {
	return []prometheus.Collector{g.logins, expiryCollector{g}}
}
