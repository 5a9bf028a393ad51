package admin

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// recordedBackups notes the changes that are requested.
type recordedBackups struct {
	Backups
	asked string
}

func (b *recordedBackups) Create(context.Context) (*api.BackupJob, error) {
	b.asked = "create"
	return &api.BackupJob{}, nil
}

func (b *recordedBackups) Restore(_ context.Context, r api.RestoreRequest) (*api.Restore, error) {
	b.asked = "restore " + r.Topic
	return &api.Restore{Backup: "b", Cluster: "c", Topic: r.Topic, Queue: r.Queue}, nil
}

func (*recordedBackups) CancelRestore(context.Context) (*api.Restore, error) {
	return &api.Restore{Topic: "orders"}, nil
}

func TestRestoresAreAudited(t *testing.T) {
	settings, err := config.NewBroker(nil)
	testkit.Must(t, err)
	var log strings.Builder
	guard := auth.New(auth.Options{
		Config: func() *config.Broker { return settings }, Image: meta.NewImage,
		Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	s := New(Options{Guard: guard, Backups: func() Backups { return &recordedBackups{} }})
	for _, c := range []struct{ method, body, want string }{
		{"POST", `{}`, "restore of the cluster from backup b of cluster c"},
		{"POST", `{"topic": "orders"}`, "restore of topic orders"},
		{"POST", `{"queue": "jobs"}`, "restore of queue jobs"},
		{"POST", `{"dry_run": true}`, ""},
		{"DELETE", "", "cancellation of the restore of topic orders"},
	} {
		log.Reset()
		r, w := httptest.NewRequest(c.method, "/v1/restore", strings.NewReader(c.body)), httptest.NewRecorder()
		r.Header.Set(api.BackupHeader, "yes")
		s.Handler().ServeHTTP(w, r)
		got := log.String()
		if w.Code != 200 || strings.Contains(got, "audit=change") != (c.want != "") || !strings.Contains(got, c.want) {
			t.Errorf("%s %s: status %d, logged %q, want %q", c.method, c.body, w.Code, got, c.want)
		}
	}
}

// A change needs its header. A restore also needs a body that is understood completely.
func TestBackupRoutesRefuseUnclearRequests(t *testing.T) {
	backups := &recordedBackups{}
	s := open(Options{Backups: func() Backups { return backups }})
	for _, c := range []struct {
		method, path, header, body string
		status                     int
		asked                      string
	}{
		{"POST", "/v1/backups", "yes", "", 200, "create"},
		{"POST", "/v1/backups", "", "", 403, ""},
		{"POST", "/v1/backups/latest/verify", "", "", 403, ""},
		{"DELETE", "/v1/backups/b", "", "", 403, ""},
		{"DELETE", "/v1/backups/b?dryrun=true", "yes", "", 409, ""},
		{"DELETE", "/v1/restore", "", "", 403, ""},
		{"POST", "/v1/restore", "yes", `{"topic": "orders"}`, 200, "restore orders"},
		{"POST", "/v1/restore", "", `{"topic": "orders"}`, 403, ""},
		{"POST", "/v1/restore", "yes", `{"topics": "orders"}`, 400, ""},
		{"POST", "/v1/restore", "yes", "", 400, ""},
		{"POST", "/v1/restore/resume", "", `{}`, 403, ""},
		{"POST", "/v1/restore/resume", "yes", `{"topics": "orders"}`, 400, ""},
	} {
		backups.asked = ""
		r, w := httptest.NewRequest(c.method, c.path, strings.NewReader(c.body)), httptest.NewRecorder()
		r.Header.Set(api.BackupHeader, c.header)
		s.Handler().ServeHTTP(w, r)
		if w.Code != c.status || backups.asked != c.asked {
			t.Errorf("%s %s %s: %d, asked %q: %s", c.method, c.path, c.body, w.Code, backups.asked, w.Body)
		}
	}
}
