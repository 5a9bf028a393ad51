package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/tiered"
)

const parallelChecks = 4

func (s *Service) queueVerification(ctx context.Context, id string) (*api.BackupJob, error) {
	m, err := s.findToVerify(ctx, id)
	if err != nil {
		return nil, err
	}
	j := s.jobs.queue(api.JobVerify, m)
	if j == nil {
		return nil, fmt.Errorf("%d verifications are waiting already, which is the limit", maxQueuedJobs)
	}
	return j, nil
}

// findToVerify finds a backup of any cluster by its ID. The latest backup is this cluster's, or else the one that a
// restore would use.
func (s *Service) findToVerify(ctx context.Context, id string) (*manifest, error) {
	if id != api.LatestBackup {
		return s.open(ctx, "", id)
	}
	last, complete, err := s.newest(ctx)
	switch {
	case err != nil:
		return nil, err
	case last == nil:
		return s.chooseForCluster(ctx, api.RestoreRequest{})
	case last.err != nil:
		return nil, last.err
	}
	return cmp.Or(complete, last), nil
}

// runVerifications runs the queued verifications, one at a time, while this broker is the controller.
func (s *Service) runVerifications(ctx context.Context) {
	for retry.Sleep(ctx, tick) == nil {
		j := s.jobs.start(api.JobVerify, s.now())
		if j == nil {
			continue
		}
		v := &verification{s: s, job: j}
		err := v.run(ctx)
		if err == nil && v.lost > 0 {
			err = fmt.Errorf("%d of the backup's objects are missing or damaged", v.lost)
		}
		if err != nil {
			s.log.Error("A backup failed its verification", "backup", j.manifest.ID, "err", err)
		}
		// Later backups may share the damaged objects. The next one uploads their partitions again.
		if v.lost > 0 && j.manifest.Cluster == s.node.ClusterID() {
			s.jobs.queue(api.JobBackup, nil)
		}
		s.jobs.finish(j, s.now(), err)
	}
}

// verification downloads every object of one backup, and compares it with its checksums.
type verification struct {
	s   *Service
	job *job

	mu       sync.Mutex // guards the fields below
	progress api.BackupProgress
	estimate estimate
	left     map[meta.PartitionKey]int // the objects of each partition that are not checked yet
	lost     int
}

// objectUse says what a backup needs of one object.
type objectUse struct {
	tiered     *tiered.Object // nil for an object that a backup has written
	extents    []*extent
	partitions []meta.PartitionKey
}

// uses returns the use of each object of a table.
func (t table) uses() map[string]*objectUse {
	uses := map[string]*objectUse{}
	add := func(key meta.PartitionKey, x *extent, o *tiered.Object) {
		use := uses[x.Object]
		if use == nil {
			use = &objectUse{tiered: o}
			uses[x.Object] = use
		}
		use.extents = append(use.extents, x)
		if n := len(use.partitions); n == 0 || use.partitions[n-1] != key {
			use.partitions = append(use.partitions, key)
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(t), compareKeys) {
		for x := range t[key].extents() {
			add(key, x, nil)
		}
		for i := range t[key].Tiered {
			o := &t[key].Tiered[i]
			add(key, &extent{Object: o.Key(), Size: o.Size}, o)
		}
	}
	return uses
}

func (u *objectUse) size() (total int64) {
	for _, x := range u.extents {
		total += x.Size
	}
	return total
}

// run returns an error if the verification cannot be completed. Missing and damaged objects are added to the job.
func (v *verification) run(ctx context.Context) error {
	s, m := v.s, v.job.manifest
	if err := s.users.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.users.Release(1)
	for _, d := range []*document{&m.Image, &m.Table} {
		_, err := s.readExtents(ctx, d.Object, []*extent{&d.extent})
		if isLoss(err) {
			v.noteLoss(d.Object, []api.BackupProblem{{Partition: -1, Problem: err.Error()}})
		} else if err != nil {
			return err
		}
	}
	if v.lost > 0 {
		return nil
	}
	img, err := m.readImage(ctx, s.store)
	if err != nil {
		return err
	}
	t, err := m.readTable(ctx, s.store)
	if err != nil {
		return err
	}
	uses := t.uses()
	v.begin(uses)
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(parallelChecks)
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		checks.Go(func() error {
			use := uses[name]
			err := v.check(ctx, name, use)
			if isLoss(err) {
				if !strings.Contains(err.Error(), name) {
					err = fmt.Errorf("%s: %w", name, err)
				}
				v.noteLoss(name, problemsOf(img, use.partitions, err))
			} else if err != nil {
				return err
			}
			v.noteChecked(use)
			return nil
		})
	}
	return checks.Wait()
}

// check verifies one object. It retries while the store fails, so that one error does not end hours of work.
func (v *verification) check(ctx context.Context, name string, use *objectUse) (err error) {
	for attempt := 1; ; attempt++ {
		if use.tiered != nil {
			err = tiered.Verify(ctx, v.s.store, use.tiered)
		} else {
			_, err = v.s.readExtents(ctx, name, use.extents)
		}
		if err == nil || isLoss(err) || attempt == storeAttempts || retry.Sleep(ctx, tick<<attempt) != nil {
			return err
		}
	}
}

// readExtents downloads an object up to the end of the last of some extents, and verifies its header and those extents.
func (s *Service) readExtents(ctx context.Context, name string, extents []*extent) ([]byte, error) {
	size := int64(len(objectHeader))
	for _, x := range extents {
		size = max(size, x.end())
	}
	object := make([]byte, size)
	if err := s.store.Get(ctx, name, 0, object); err != nil {
		return nil, err
	}
	if string(object[:len(objectHeader)]) != objectHeader {
		return nil, fmt.Errorf("%s: %w: wrong header", name, errDamaged)
	}
	for _, x := range extents {
		if err := x.check(object[x.Offset:x.end()]); err != nil {
			return nil, err
		}
	}
	return object, nil
}

// problemsOf describes a problem for each of the first few partitions that it affects.
func problemsOf(img *meta.Image, partitions []meta.PartitionKey, err error) (problems []api.BackupProblem) {
	for _, key := range partitions[:min(len(partitions), maxListed)] {
		problem := api.BackupProblem{Topic: key.Topic.String(), Partition: key.Partition, Problem: err.Error()}
		if t := img.TopicByID(key.Topic); t != nil {
			problem.Topic = t.Name
		}
		problems = append(problems, problem)
	}
	return problems
}

func (v *verification) begin(uses map[string]*objectUse) {
	v.left = map[meta.PartitionKey]int{}
	for _, use := range uses {
		v.progress.Bytes += use.size()
		for _, key := range use.partitions {
			v.left[key]++
		}
	}
	v.progress.Step, v.progress.Partitions = "verifying", v.job.manifest.Partitions
	v.progress.PartitionsDone = v.progress.Partitions - len(v.left)
	v.estimate = newEstimate(v.progress)
	v.noteChecked(&objectUse{})
}

func (v *verification) noteChecked(use *objectUse) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.progress.BytesDone += use.size()
	for _, key := range use.partitions {
		v.left[key]--
		if v.left[key] == 0 {
			v.progress.PartitionsDone++
		}
	}
	v.s.jobs.update(v.job, func(j *api.BackupJob) { j.Progress = v.estimate.of(v.progress) })
}

func (v *verification) noteLoss(object string, problems []api.BackupProblem) {
	v.s.log.Error("An object of a backup is missing or damaged", "backup", v.job.manifest.ID,
		"err", problems[0].Problem)
	v.s.jobs.noteDamaged(object)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lost++
	v.s.jobs.update(v.job, func(j *api.BackupJob) {
		j.ProblemCount = v.lost
		// The list is copied, because earlier responses share it.
		j.Problems = slices.Concat(j.Problems, problems[:min(len(problems), maxListed-len(j.Problems))])
	})
}
