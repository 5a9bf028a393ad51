package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/segment/remote"
)

const (
	maxEndedJobs  = 20
	maxQueuedJobs = 8
)

// job is a backup or a verification. Its description is guarded by jobList.mu.
type job struct {
	api.BackupJob
	manifest *manifest // the backup to verify
	vhost    string    // the only one to back up, or ""
}

// jobList is what the controller knows about backups. It is empty on other brokers.
type jobList struct {
	leading     atomic.Bool               // this broker does the work of the controller
	next        atomic.Pointer[time.Time] // of the next scheduled backup
	newestStale atomic.Bool               // last and complete must be looked up again

	mu             sync.Mutex // guards the fields below
	jobs           []*job     // oldest first
	last, complete *manifest
	loaded         bool  // last and complete are known
	err            error // of the last attempt
	loadErr        error // of the last search for last and complete
}

func (l *jobList) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading.Store(false)
	l.next.Store(nil)
	l.jobs = nil
	l.last, l.complete, l.loaded = nil, nil, false
	l.err, l.loadErr = nil, nil
}

// queue adds a job, or returns an equal job that has not started yet. It returns nil if the queue is full, or if this
// broker is not the controller.
func (l *jobList) queue(kind string, m *manifest) *api.BackupJob {
	return l.add(&job{Kind: kind, manifest: m})
}

// add is queue for a job that has its kind and its subject.
func (l *jobList) add(next *job) *api.BackupJob {
	l.mu.Lock()
	defer l.mu.Unlock()
	queued := 0
	for _, j := range l.jobs {
		if j.State != api.JobQueued || j.Kind != next.Kind {
			continue
		}
		if m := next.manifest; j.vhost == next.vhost && (m == nil || j.manifest.name() == m.name()) {
			return new(j.BackupJob)
		}
		queued++
	}
	ofCluster := next.Kind == api.JobBackup && next.vhost == "" // there is always room for one
	if !l.leading.Load() || (queued >= maxQueuedJobs && !ofCluster) {
		return nil
	}
	next.BackupJob = api.BackupJob{
		ID: fmt.Sprintf("%016x", remote.Random()), Kind: next.Kind, State: api.JobQueued,
		Backup: next.manifest.describe(), Progress: api.BackupProgress{Step: "waiting", LeftMillis: -1},
	}
	l.jobs = append(l.jobs, next)
	return new(next.BackupJob)
}

// noteBackup records the backup that a job has made.
func (l *jobList) noteBackup(j *job, m *manifest) {
	l.update(j, func(j *api.BackupJob) {
		j.Backup = m.describe()
		j.Progress = api.BackupProgress{
			Partitions: m.Partitions, PartitionsDone: m.Partitions, Bytes: m.Uploaded, BytesDone: m.Uploaded,
		}
	})
}

// start returns the oldest queued job of a kind as running, or nil.
func (l *jobList) start(kind string, now time.Time) *job {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.jobs {
		if j.State == api.JobQueued && j.Kind == kind {
			j.State, j.Started = api.JobRunning, now
			return j
		}
	}
	return nil
}

func (l *jobList) update(j *job, change func(*api.BackupJob)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&j.BackupJob)
}

// interruption replaces the error of a job that has ended because this broker stops or is no longer the controller.
func interruption(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return errNotController
	}
	return err
}

// finish ends a job, and forgets the oldest ended job if there are too many.
func (l *jobList) finish(j *job, now time.Time, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	j.State, j.Finished, j.Progress.Step, j.Progress.LeftMillis = api.JobDone, now, "", 0
	if err != nil {
		j.State, j.Error = api.JobFailed, err.Error()
	}
	if errors.Is(err, errNotController) {
		j.State = api.JobCancelled // a waiting command starts it again
	}
	ended := slices.DeleteFunc(slices.Clone(l.jobs), func(j *job) bool { return !j.Ended() })
	if len(ended) > maxEndedJobs {
		oldest := slices.MinFunc(ended, func(a, b *job) int { return a.Finished.Compare(b.Finished) })
		l.jobs = slices.DeleteFunc(l.jobs, func(j *job) bool { return j == oldest })
	}
}

// setNewest records the result of a search for the newest backups.
func (l *jobList) setNewest(last, complete *manifest, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loadErr = err
	if err == nil {
		l.last, l.complete, l.loaded = last, complete, true
	}
}

// setOutcome records the result of a backup.
func (l *jobList) setOutcome(m *manifest, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
	if err != nil {
		return
	}
	l.last, l.loaded, l.loadErr = m, true, nil
	if m.complete() {
		l.complete = m
	}
}

// describe fills in the fields of the status that concern backups and verifications. It reports whether the newest
// backups are known.
func (l *jobList) describe(status *api.BackupStatus, known *damageRecord, now time.Time) (loaded bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	status.Last, status.DamagedCount, status.Damaged = known.describe(l.last), len(known.backups), known.list()
	for _, b := range []*api.Backup{known.describe(l.complete), status.Last} {
		if b != nil && b.Complete() {
			status.LastComplete = b
		}
	}
	if err := cmp.Or(l.err, l.loadErr); err != nil {
		status.Error = err.Error()
	}
	if next := l.next.Load(); next != nil && !next.IsZero() {
		status.Next = now.Add(max(time.Until(*next), 0)).Round(time.Second)
	}
	for _, j := range l.jobs {
		status.Jobs = append(status.Jobs, j.BackupJob)
	}
	return l.loaded
}

// estimate computes the time left from the progress since a starting point.
type estimate struct {
	since time.Time
	first api.BackupProgress
}

func newEstimate(first api.BackupProgress) estimate { return estimate{time.Now(), first} }

// of returns p with its time left. Bytes decide the time of large partitions, and their number that of small ones, so
// it extrapolates both. Partitions may be reported much later than their bytes, so their number counts only when it is
// large.
func (e estimate) of(p api.BackupProgress) api.BackupProgress {
	const manyPartitions = 1000
	elapsed := float64(time.Since(e.since).Milliseconds())
	left := func(first, done, total int64) int64 {
		if done <= first {
			return -1
		}
		return int64(elapsed * float64(max(total-done, 0)) / float64(done-first))
	}
	p.LeftMillis = left(e.first.BytesDone, p.BytesDone, p.Bytes)
	if p.Partitions-p.PartitionsDone >= manyPartitions {
		byPartitions := left(int64(e.first.PartitionsDone), int64(p.PartitionsDone), int64(p.Partitions))
		p.LeftMillis = max(p.LeftMillis, byPartitions)
	}
	return p
}
