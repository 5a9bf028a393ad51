package admin

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// auditedChecks fails every check, and ends a verification according to the name of its mirror.
type auditedChecks struct{ MirrorChecks }

func (auditedChecks) Check(*http.Request, api.MirrorCheckRequest) (*api.MirrorCheck, error) {
	return nil, errors.New("not a broker")
}

func (auditedChecks) StartVerification(_ *http.Request, mirror, _ string) (*api.Verification, error) {
	return &api.Verification{}, map[string]error{"slow": context.DeadlineExceeded, "none": meta.ErrNotFound}[mirror]
}

// auditedMirrors applies every action to one topic.
type auditedMirrors struct{ Mirrors }

func (auditedMirrors) Change(context.Context, string, api.MirrorAction, api.MirrorChange) (*api.MirrorResult, error) {
	return &api.MirrorResult{Topics: []string{"orders"}}, nil
}

func TestChecksAndTimeoutsAreAudited(t *testing.T) {
	settings, err := config.NewBroker(nil)
	testkit.Must(t, err)
	var log strings.Builder
	guard := auth.New(auth.Options{
		Config: func() *config.Broker { return settings }, Image: meta.NewImage,
		Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	mirrors := func() Mirrors { return auditedMirrors{} }
	s := New(Options{Guard: guard, Mirrors: mirrors, MirrorChecks: auditedChecks{}})
	for path, want := range map[string]string{
		"/v1/mirrors/m/reset":                  "1 topic: orders",
		"/v1/mirror-check":                     "check of the source old:9092",
		"/v1/mirror-verifications?mirror=m":    "mirror=m",
		"/v1/mirror-verifications?mirror=slow": "mirror=slow (outcome unknown)",
		"/v1/mirror-verifications?mirror=none": "",
	} {
		log.Reset()
		body := strings.NewReader(`{"settings": {"bootstrap.servers": "old:9092"}}`)
		r := httptest.NewRequest(http.MethodPost, path, body)
		r.Header.Set(api.MirrorHeader, "yes")
		s.Handler().ServeHTTP(httptest.NewRecorder(), r)
		if got := log.String(); strings.Count(got, "audit=change") != min(1, len(want)) || !strings.Contains(got, want) {
			t.Errorf("%s: logged %q, want %q", path, got, want)
		}
	}
}
