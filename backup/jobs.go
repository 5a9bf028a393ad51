package backup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/remote"
)

const (
	maxEndedJobs  = 20
	maxQueuedJobs = 8
)

// job is a backup or a verification. Its description is guarded by jobList.mu.
type job struct {
	api.BackupJob
	manifest *manifest // the backup to verify
}

// jobList is what the controller knows about backups. It is empty on other brokers.
type jobList struct {
	mu             sync.Mutex // guards all fields
	leading        bool
	jobs           []*job // oldest first
	last, complete *manifest
	loaded         bool  // last and complete are known
	err            error // of the last attempt
	next           time.Time
	damaged        map[string]bool // objects that later backups must not use
}

func (l *jobList) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading = true
}

func (l *jobList) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leading, l.jobs, l.last, l.complete, l.loaded, l.err, l.next = false, nil, nil, nil, false, nil, time.Time{}
}

func (l *jobList) isLeading() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.leading
}

// queue adds a job, or returns an equal job that has not started yet. It returns nil if the queue is full, or if this
// broker is not the controller.
func (l *jobList) queue(kind string, m *manifest) *api.BackupJob {
	l.mu.Lock()
	defer l.mu.Unlock()
	queued := 0
	for _, j := range l.jobs {
		if j.State != api.JobQueued || j.Kind != kind {
			continue
		}
		if m == nil || j.manifest.name() == m.name() {
			return new(j.BackupJob)
		}
		queued++
	}
	if !l.leading || queued == maxQueuedJobs {
		return nil
	}
	j := &job{manifest: m, BackupJob: api.BackupJob{
		ID: fmt.Sprintf("%016x", remote.Random()), Kind: kind, State: api.JobQueued, Backup: m.describe(),
		Progress: api.BackupProgress{Step: "waiting", LeftMillis: -1},
	}}
	l.jobs = append(l.jobs, j)
	return new(j.BackupJob)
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

// finish ends a job, and forgets the oldest ended job if there are too many.
func (l *jobList) finish(j *job, now time.Time, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	j.State, j.Finished, j.Progress.Step, j.Progress.LeftMillis = api.JobDone, now, "", 0
	if err != nil {
		j.State, j.Error = api.JobFailed, err.Error()
	}
	ended := slices.DeleteFunc(slices.Clone(l.jobs), func(j *job) bool { return !j.Ended() })
	if len(ended) > maxEndedJobs {
		oldest := slices.MinFunc(ended, func(a, b *job) int { return a.Finished.Compare(b.Finished) })
		l.jobs = slices.DeleteFunc(l.jobs, func(j *job) bool { return j == oldest })
	}
}

// setNewest records the outcome of a backup, or of a search for backups. A nil manifest leaves the known one in place.
func (l *jobList) setNewest(last, complete *manifest, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last, l.complete, l.err = cmp.Or(last, l.last), cmp.Or(complete, l.complete), err
	l.loaded = l.loaded || err == nil
}

func (l *jobList) setNext(next time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next = next
}

func (l *jobList) noteDamaged(object string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.damaged == nil {
		l.damaged = map[string]bool{}
	}
	l.damaged[object] = true
}

func (l *jobList) damagedObjects() map[string]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.damaged)
}

// forgetDamaged is called when a complete backup has done without these objects.
func (l *jobList) forgetDamaged(objects map[string]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.damaged, func(name string, _ bool) bool { return objects[name] })
}

// describe fills in the fields of the status that concern backups and verifications. It reports whether the newest
// backups are known.
func (l *jobList) describe(status *api.BackupStatus, now time.Time) (loaded bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	status.Last, status.LastComplete = l.last.describe(), l.complete.describe()
	if l.err != nil {
		status.Error = l.err.Error()
	}
	if !l.next.IsZero() {
		status.Next = now.Add(max(time.Until(l.next), 0)).Round(time.Second)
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
