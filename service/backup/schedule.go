package backup

import (
	"cmp"
	"context"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// settleTime is how long a new controller waits before a scheduled backup, so that the elections that follow a
	// failure or a start can end.
	settleTime = time.Minute
	// retryTime is the pause after a backup that failed or is partial.
	retryTime = 5 * time.Minute
	// reloadTime is the pause after the list of backups could not be read.
	reloadTime = 10 * time.Second
)

// schedule decides when the next backup is due. Its times are readings of this broker's monotonic clock.
type schedule struct {
	leading  time.Time // when this broker became the controller
	complete time.Time // when the newest complete backup was made; zero if there is none
	failed   time.Time // when a later backup failed or turned out partial; zero if none has
	// lossy counts the consecutive backups that lack tiered objects. Such a loss may be permanent, so the pause doubles.
	lossy int
}

// next returns the time of the next scheduled backup, or zero if there is none.
func (c *schedule) next(interval time.Duration) time.Time {
	if interval < 0 {
		return time.Time{}
	}
	due := c.leading.Add(min(interval, settleTime))
	switch {
	case !c.failed.IsZero():
		return c.failed.Add(min(interval, retryTime<<min(max(c.lossy-1, 0), 10)))
	case !c.complete.IsZero() && c.complete.Add(interval).After(due):
		return c.complete.Add(interval)
	}
	return due
}

// runBackups makes the requested and the scheduled backups, one at a time, while this broker is the controller.
func (s *Service) runBackups(ctx context.Context) {
	plan := schedule{leading: time.Now()}
	loaded, reload := false, time.Time{}
	for ; ctx.Err() == nil; _ = retry.Sleep(ctx, tick) {
		if s.jobs.newestStale.Swap(false) {
			loaded, reload = false, time.Time{}
		}
		if !loaded && !time.Now().Before(reload) {
			loaded = s.loadNewest(ctx, &plan)
			reload = time.Now().Add(reloadTime)
		}
		next := plan.next(s.env.node.Config().BackupInterval())
		if r := s.env.node.Image().Restore; r.Running() && r.Topic == "" {
			next = time.Time{}          // the backup would lack the partitions that are not restored yet
			plan.complete = time.Time{} // that was a backup of the empty cluster
		}
		s.jobs.next.Store(&next)
		due := !next.IsZero() && !time.Now().Before(next)
		if due {
			s.jobs.queue(api.JobBackup, nil)
		}
		if j := s.jobs.start(api.JobBackup, s.env.now()); j != nil && j.vhost != "" {
			s.runVHostBackup(ctx, j)
		} else if j != nil {
			m := s.runBackup(ctx, j, &plan)
			if due {
				s.verifier.scheduled.Store(m)
			}
		}
	}
}

// loadNewest finds the newest backup, and the newest that is complete and undamaged. It reports whether it succeeded.
func (s *Service) loadNewest(ctx context.Context, plan *schedule) bool {
	objects, listErr := s.env.catalog.listWithFormer(ctx, s.env.node.ClusterID())
	last, complete, err := s.env.catalog.newest(ctx, objects, s.damage.intact)
	err = cmp.Or(listErr, err)
	s.jobs.setNewest(last, complete, err)
	if err != nil {
		return false
	}
	plan.complete = time.Time{}
	if complete != nil && complete.Cluster == s.env.node.ClusterID() { // a recovery makes a backup due
		plan.complete = time.Now().Add(-max(s.env.now().Sub(complete.Time), 0))
	}
	return true
}

// runBackup returns the manifest of the new backup, or nil if it has failed.
func (s *Service) runBackup(ctx context.Context, j *job, plan *schedule) *manifest {
	began := time.Now()
	m, err := s.creator.create(ctx, "", func(p api.BackupProgress) {
		s.jobs.update(j, func(j *api.BackupJob) { j.Progress = p })
	})
	err = interruption(ctx, err)
	s.jobs.setOutcome(m, err)
	s.damage.surveyIfDue(ctx)
	plan.failed = time.Now()
	plan.lossy++
	if err != nil || m.LostObjects == 0 {
		plan.lossy = 0
	}
	switch {
	case err != nil:
		s.failures.Add(1)
		s.env.log.Error("Backup failed", "err", err)
	case !m.complete():
		first := m.Missing[0]
		s.env.log.Error("Backup is partial", "backup", m.ID, "missing_partitions", m.MissingCount,
			"topic", first.Topic, "partition", first.Partition, "because", first.Reason)
		s.jobs.newestStale.Store(true) // a store that was replaced lacks the last complete backup too
	default:
		s.env.log.Info("Backup complete", "backup", m.ID, "partitions", m.Partitions, "bytes", m.Bytes,
			"uploaded_bytes", m.Uploaded, "took_ms", m.TookMillis, "pause_ms", m.PauseMillis)
		plan.complete, plan.failed = began, time.Time{}
	}
	if err == nil {
		s.jobs.noteBackup(j, m)
	}
	s.jobs.finish(j, s.env.now(), err)
	return m
}
