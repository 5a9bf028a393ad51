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
)

// This file passes an operator's requests to the controller. The methods of api.Client describe them.

// controllerWait is how long a request waits for a controller that is ready.
const controllerWait = 5 * time.Second

const (
	actionStatus  = "status"
	actionCreate  = "create"
	actionVerify  = "verify"
	actionRestore = "restore"
	actionCancel  = "cancel"
	// actionCommit goes from the controller to the coordinator of a group. It needs meta.RestoreHoldLevel.
	actionCommit = "commit"
	// actionCountHeld goes to all brokers, and needs the same level.
	actionCountHeld = "count-held"
)

type request struct {
	Action  string             `json:"action"`
	Backup  string             `json:"backup,omitempty"`
	Restore api.RestoreRequest `json:"restore,omitzero"`
	Commit  offsetCommit       `json:"commit,omitzero"`
	Held    []meta.TopicID     `json:"held,omitempty"`
}

// answer has the field that belongs to the request's action.
type answer struct {
	// NotController means that the broker has done nothing, so that the request can be repeated.
	NotController bool `json:"not_controller,omitempty"`

	Status  *api.BackupStatus `json:"status,omitempty"`
	Job     *api.BackupJob    `json:"job,omitempty"`
	Restore *api.Restore      `json:"restore,omitempty"`
	Held    []heldCount       `json:"held,omitempty"`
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
	a, err := s.askController(ctx, request{Action: actionCancel})
	return a.Restore, err
}

var errNoController = errors.New(api.NoController)

// awaitAvailable is unavailable, but gives a broker that has just started time to learn the feature levels.
func (s *Service) awaitAvailable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout(controllerWait))
	defer cancel()
	for {
		unknown := s.store != nil && s.node.Image().Features.Epoch == 0
		err := s.unavailable()
		if (!unknown && !errors.Is(err, errNoController)) || retry.Sleep(ctx, tick) != nil {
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
		asked := s.node.Controller()
		a, err := methodRequest.CallController(ctx, s.node, s.timeout(controllerWait), q, declined)
		_, refused := errors.AsType[calls.Refusal](err)
		timedOut := ctx.Err() != nil && s.node.Controller() == asked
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
		return a, s.serveCommit(ctx, q.Commit)
	case actionCountHeld:
		return answer{Held: s.serveCountHeld(ctx, q.Held)}, nil
	}
	if s.store == nil {
		return a, fmt.Errorf("broker %d, the controller: %w", s.node.Self(), s.unavailable())
	}
	if !s.jobs.isLeading() || !s.node.IsController() {
		return answer{NotController: true}, nil
	}
	switch q.Action {
	case actionStatus:
		a.Status = s.newStatus()
		s.jobs.describe(a.Status, s.knownDamage(), s.now())
		s.describeRestores(a.Status)
	case actionCreate:
		a.Job = s.jobs.queue(api.JobBackup, nil)
		a.NotController = a.Job == nil
	case actionVerify:
		a.Job, err = s.queueVerification(ctx, q.Backup)
		if err != nil && s.ctx.Err() != nil {
			return answer{NotController: true}, nil //nolint:nilerr // the next controller serves the request
		}
	case actionRestore:
		a.Restore, err = s.beginRestore(ctx, q.Restore)
	case actionCancel:
		a.Restore, err = s.cancelRestore(ctx)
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
	c := s.node.Config()
	status := &api.BackupStatus{
		IntervalMillis: millis(c.BackupInterval()), RetentionMillis: millis(c.BackupRetention()),
		Jobs: []api.BackupJob{}, Exclude: c.BackupExclude(),
		UploadRate: max(c.BackupUploadRate(), 0), DownloadRate: max(c.BackupDownloadRate(), 0),
	}
	if err := mayExclude(s.node.Image()); err != nil && status.Exclude != "" {
		status.ExcludeIgnored = err.Error()
	}
	return status
}
