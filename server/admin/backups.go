package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const maxRestoreRequest = 16 << 10

// Backups provides /v1/backups and /v1/restore. The methods of api.Client describe the operations.
type Backups interface {
	List(ctx context.Context, cluster string) (*api.BackupList, error)
	Status(ctx context.Context) (*api.BackupStatus, error)
	Create(ctx context.Context) (*api.BackupJob, error)
	CreateOfVHost(ctx context.Context, vhost string) (*api.BackupJob, error)
	Verify(ctx context.Context, backup string) (*api.BackupJob, error)
	Restore(ctx context.Context, r api.RestoreRequest) (*api.Restore, error)
	CancelRestore(ctx context.Context) (*api.Restore, error)
	PlanCancel(ctx context.Context) (*api.Restore, error)
	Delete(ctx context.Context, backup string, dryRun bool) (*api.BackupDeletion, error)
	ResumeRestored(ctx context.Context, r api.ResumeRequest) (*api.Resumed, error)
}

// backupRoutes adds the routes. Those that may read the object store share a limit on concurrent requests.
func (s *Server) backupRoutes(mux *authorizingMux) {
	limited := limiter("requests for backups")
	mux.HandleFunc("GET /v1/backups", limited(s.backups(func(b Backups, r *http.Request) (any, error) {
		return b.List(r.Context(), r.URL.Query().Get("cluster"))
	})))
	mux.HandleFunc("GET /v1/backups/status", s.backups(withoutArguments(Backups.Status)))
	mux.HandleFunc("POST /v1/backups", s.backups(auditedByURL(createBackup)))
	verify := func(b Backups, r *http.Request) (any, error) { return b.Verify(r.Context(), r.PathValue("backup")) }
	mux.HandleFunc("POST /v1/backups/{backup}/verify", limited(s.backups(auditedByURL(verify))))
	remove := withArguments("backup", "dry_run", Backups.Delete)
	mux.HandleFunc("DELETE /v1/backups/{backup}", limited(s.backups(auditedByURL(remove))))
	mux.HandleFunc("POST /v1/restore", limited(withSelection(s, s.restore)))
	mux.HandleFunc("POST /v1/restore/resume", limited(withSelection(s, s.resumeRestored)))
	mux.HandleFunc("GET /v1/restore/cancel", limited(s.backups(withoutArguments(Backups.PlanCancel))))
	mux.HandleFunc("DELETE /v1/restore", s.backups(func(b Backups, r *http.Request) (any, error) {
		result, err := b.CancelRestore(r.Context())
		auditFailure(r, err)
		if err == nil {
			audit(r, "cancellation of the "+describeRestore(result))
		}
		return result, err
	}))
}

func createBackup(b Backups, r *http.Request) (any, error) {
	if query := r.URL.Query(); query.Has("vhost") {
		return b.CreateOfVHost(r.Context(), query.Get("vhost"))
	}
	return b.Create(r.Context())
}

// backups responds with the result of an operation.
func (s *Server) backups(operation func(Backups, *http.Request) (any, error)) http.HandlerFunc {
	return storeHandler(api.BackupHeader, s.o.Backups, operation)
}

// withSelection passes the body to an operation. It rejects unknown fields, because a misspelled "topic" or "dry_run"
// would change what is affected.
func withSelection[T any](s *Server, operation func(Backups, *http.Request, T) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request T
		body := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRestoreRequest))
		body.DisallowUnknownFields()
		if err := body.Decode(&request); err != nil && r.Header.Get(api.BackupHeader) == "yes" {
			writeText(w, http.StatusBadRequest, "the body must describe the request in JSON: "+err.Error()+"\n")
			return
		}
		s.backups(func(b Backups, r *http.Request) (any, error) { return operation(b, r, request) })(w, r)
	}
}

func (s *Server) resumeRestored(b Backups, r *http.Request, request api.ResumeRequest) (any, error) {
	result, err := b.ResumeRestored(r.Context(), request)
	auditFailure(r, err)
	if err == nil && !request.DryRun && len(result.Topics) > 0 {
		audit(r, "end of the hold on "+humanize.List(result.Topics, 10))
	}
	return result, err
}

func (s *Server) restore(b Backups, r *http.Request, request api.RestoreRequest) (any, error) {
	result, err := b.Restore(r.Context(), request)
	auditFailure(r, err)
	if err == nil && !request.DryRun {
		audit(r, describeRestore(result))
	}
	return result, err
}

// describeRestore names a restore in the audit log.
func describeRestore(r *api.Restore) string {
	return fmt.Sprintf("restore of %s from backup %s of cluster %s", operations.RestoreSubject(r), r.Backup, r.Cluster)
}
