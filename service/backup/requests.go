package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
)

// This file serves an operator's requests, most of them on the controller. The methods of api.Client describe them.

// controllerWait is how long a request waits for a controller that is ready.
const controllerWait = 5 * time.Second

const (
	actionStatus  = "status"
	actionCreate  = "create"
	actionVerify  = "verify"
	actionRestore = "restore"
	actionDelete  = "delete"
	// actionCreateOfVHost is separate, so that an older controller refuses it.
	actionCreateOfVHost = "create-of-vhost"
	// actionCommit goes from the controller to the coordinator of a group.
	actionCommit = "commit"
	// actionCountHeld goes to all brokers.
	actionCountHeld    = "count-held"
	actionCountWritten = "count-written" // goes to all brokers
)

type request struct {
	Action  string             `json:"action"`
	Backup  string             `json:"backup,omitempty"`
	VHost   string             `json:"vhost,omitempty"`
	Restore api.RestoreRequest `json:"restore,omitzero"`
	Commit  offsetCommit       `json:"commit,omitzero"`
	DryRun  bool               `json:"dry_run,omitempty"`
	Topic   meta.TopicID       `json:"topic,omitzero"`
	Held    []meta.TopicID     `json:"held,omitempty"`
}

// answer has the fields that belong to the request's action.
type answer struct {
	// NotController means that the broker has done nothing, so that the request can be repeated.
	NotController bool `json:"not_controller,omitempty"`

	Status  *api.BackupStatus   `json:"status,omitempty"`
	Job     *api.BackupJob      `json:"job,omitempty"`
	Restore *api.Restore        `json:"restore,omitempty"`
	Deleted *api.BackupDeletion `json:"deleted,omitempty"`
	Waiting []int32             `json:"waiting,omitempty"` // see countWritten
	Written heldCount           `json:"written,omitzero"`
	Held    []heldCount         `json:"held,omitempty"`
}

// Status returns the state of the cluster's backups, verifications and restores.
func (s *Service) Status(ctx context.Context) (*api.BackupStatus, error) {
	if err := s.awaitAvailable(ctx); errors.Is(err, errNoController) {
		return nil, err
	} else if err != nil {
		status := s.newStatus()
		status.Unavailable = err.Error()
		return status, nil //nolint:nilerr // the status reports it
	}
	a, err := s.askController(ctx, request{Action: actionStatus})
	return a.Status, err
}

// maxBackupsListed limits the response of List.
const maxBackupsListed = 2000

// List lists the backups of a cluster, newest first. An empty ID means all clusters that use the store.
func (s *Service) List(ctx context.Context, cluster string) (*api.BackupList, error) {
	if s.env.store == nil {
		return nil, remote.ErrNotConfigured
	}
	objects, err := s.env.catalog.listManifests(ctx, cluster)
	if err != nil {
		return nil, err
	}
	list := &api.BackupList{Backups: []api.Backup{}}
	for m, err := range s.env.catalog.readManifests(ctx, objects[:min(len(objects), maxBackupsListed)]) {
		if err != nil {
			return nil, err
		}
		list.Backups = append(list.Backups, *s.damage.known().describe(m))
	}
	return list, nil
}

// Create queues a backup.
func (s *Service) Create(ctx context.Context) (*api.BackupJob, error) {
	a, err := s.askController(ctx, request{Action: actionCreate})
	return a.Job, err
}

// Verify queues the verification of the backup with an ID, or of api.LatestBackup.
func (s *Service) Verify(ctx context.Context, backup string) (*api.BackupJob, error) {
	a, err := s.askController(ctx, request{Action: actionVerify, Backup: backup})
	return a.Job, err
}

// Restore checks a restore, and starts it unless it is a dry run.
func (s *Service) Restore(ctx context.Context, r api.RestoreRequest) (*api.Restore, error) {
	a, err := s.askController(ctx, request{Action: actionRestore, Restore: r})
	return a.Restore, err
}

// CancelRestore ends the restore of one topic or queue, and deletes that topic or queue.
func (s *Service) CancelRestore(ctx context.Context) (*api.Restore, error) {
	return s.restorer.cancel(ctx, false)
}

// PlanCancel makes the checks of CancelRestore.
func (s *Service) PlanCancel(ctx context.Context) (*api.Restore, error) {
	return s.restorer.cancel(ctx, true)
}

// Delete deletes the backup with an ID, unless it is a dry run.
func (s *Service) Delete(ctx context.Context, backup string, dryRun bool) (*api.BackupDeletion, error) {
	a, err := s.askController(ctx, request{Action: actionDelete, Backup: backup, DryRun: dryRun})
	return a.Deleted, err
}

// ResumeRestored ends the hold of restored topics and queues. It needs no object store.
func (s *Service) ResumeRestored(ctx context.Context, r api.ResumeRequest) (*api.Resumed, error) {
	return s.holds.resume(ctx, r)
}

var errNoController = errors.New(api.NoController)

// awaitAvailable is unavailable, but gives a broker that has just started time to get its metadata.
func (s *Service) awaitAvailable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.env.timeout(controllerWait))
	defer cancel()
	for {
		err := s.env.unavailable()
		if !errors.Is(err, errNoController) || retry.Sleep(ctx, tick) != nil {
			return err
		}
	}
}

func (s *Service) askController(ctx context.Context, q request) (answer, error) {
	if err := s.awaitAvailable(ctx); err != nil {
		return answer{}, err
	}
	declined := func(a answer) bool { return a.NotController }
	repeatable := q.Action == actionStatus || q.Action == actionCreate || q.Action == actionVerify
	for attempt := 1; ; attempt++ {
		asked := s.env.node.Controller()
		a, err := methodRequest.CallController(ctx, s.env.node, s.env.timeout(controllerWait), q, declined)
		_, refused := errors.AsType[calls.Refusal](err)
		timedOut := ctx.Err() != nil && s.env.node.Controller() == asked
		switch {
		case errors.Is(err, calls.ErrNoController) || errors.Is(err, cluster.ErrNotSent):
			return answer{}, errNoController
		case err == nil || refused || !repeatable || timedOut:
			return a, err
		case attempt == maxAttempts || retry.Sleep(ctx, tick) != nil: // the controller has failed during the call
			return answer{}, fmt.Errorf("%w (%w)", errNoController, err)
		}
	}
}

func (s *Service) serveRequest(ctx context.Context, q request) (a answer, err error) {
	switch q.Action {
	case actionCommit:
		return a, s.restorer.serveCommit(ctx, q.Commit)
	case actionCountWritten:
		return s.downloads.countWritten(ctx, q.Topic), nil
	case actionCountHeld:
		return answer{Held: s.holds.serveCountHeld(ctx, q.Held)}, nil
	}
	if s.env.store == nil {
		return a, fmt.Errorf("broker %d, the controller: %w", s.env.node.Self(), s.env.unavailable())
	}
	if !s.jobs.leading.Load() || !s.env.node.Metadata.IsController() {
		return answer{NotController: true}, nil
	}
	switch q.Action {
	case actionStatus:
		a.Status = s.newStatus()
		s.jobs.describe(a.Status, s.damage.known(), s.env.now())
		s.restorer.describe(a.Status)
	case actionCreate:
		a.Job = s.jobs.queue(api.JobBackup, nil)
		a.NotController = a.Job == nil
	case actionCreateOfVHost:
		a.Job, err = s.queueOfVHost(q.VHost)
	case actionVerify:
		a.Job, err = s.verifier.queue(ctx, q.Backup)
		if err != nil && s.env.ctx.Err() != nil {
			return answer{NotController: true}, nil //nolint:nilerr // the next controller serves the request
		}
	case actionRestore:
		a.Restore, err = s.restorer.begin(ctx, q.Restore)
	case actionDelete:
		a.Deleted, err = s.delete(ctx, q.Backup, q.DryRun)
	default:
		err = fmt.Errorf("unknown action %.100q", q.Action)
	}
	return a, err
}

func (s *Service) newStatus() *api.BackupStatus {
	millis := func(d time.Duration) int64 {
		if d < 0 {
			return -1
		}
		return d.Milliseconds()
	}
	c := s.env.node.Config()
	status := &api.BackupStatus{
		IntervalMillis: millis(c.BackupInterval()), RetentionMillis: millis(c.BackupRetention()),
		Jobs: []api.BackupJob{}, Exclude: c.BackupExclude(),
		UploadRate: max(c.BackupUploadRate(), 0), DownloadRate: max(c.BackupDownloadRate(), 0),
	}
	return status
}
