package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

const parallelChecks = 4

// verifier queues and runs the verifications, on the controller.
type verifier struct {
	env    *env
	damage *damageTracker
	jobs   *jobList
	sweeps *sweepLock

	scheduled atomic.Pointer[manifest] // a scheduled backup of which a part is to be verified
}

func (vr *verifier) queue(ctx context.Context, id string) (*api.BackupJob, error) {
	m, err := vr.env.catalog.findToVerify(ctx, id)
	if err != nil {
		return nil, err
	}
	j := vr.jobs.queue(api.JobVerify, m)
	if j == nil {
		return nil, fmt.Errorf("%d verifications are waiting already, which is the limit", maxQueuedJobs)
	}
	return j, nil
}

// run runs the queued verifications, one at a time, while this broker is the controller.
func (vr *verifier) run(ctx context.Context) {
	turn := remote.Random() // Frequent elections must not favor the first parts.
	for retry.Sleep(ctx, tick) == nil {
		if j := vr.jobs.start(api.JobVerify, vr.env.now()); j != nil {
			err := vr.verify(ctx, j, part{})
			vr.jobs.finish(j, vr.env.now(), interruption(ctx, err))
		} else if vr.verifyPart(ctx, turn) {
			turn++
		}
	}
}

func (vr *verifier) verify(ctx context.Context, j *job, p part) error {
	m := j.manifest
	v := &verification{verifier: vr, job: j, part: p}
	err := vr.sweeps.share(ctx)
	if err == nil {
		err = v.checkAll(ctx)
		vr.sweeps.release()
	}
	if err == nil && v.lost > 0 {
		err = fmt.Errorf("%d of the backup's objects are missing or damaged", v.lost)
		if m.Cluster != vr.env.node.ClusterID() {
			err = fmt.Errorf("%w. If cluster %s still runs, verify the backup there now: until then it does not know "+
				"of the damage, and may delete its own copy of the records", err, m.Cluster)
		}
	}
	if err != nil {
		vr.env.log.Error("A backup failed its verification", "backup", m.ID, "err", interruption(ctx, err))
	}
	if v.lost > 0 || len(vr.damage.known().backups) > 0 {
		vr.damage.surveyIfDue(ctx, m.Cluster)
	}
	vr.jobs.update(j, func(j *api.BackupJob) { j.Backup = vr.damage.known().describe(m) })
	// The next backup uploads the affected partitions again.
	if v.lost > 0 && m.Cluster == vr.env.node.ClusterID() {
		vr.jobs.queue(api.JobBackup, nil)
	}
	return err
}

// verification downloads the objects of one backup, and compares them with their checksums.
type verification struct {
	*verifier
	job  *job
	part part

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
	for _, key := range t.keys() {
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

// checkAll returns an error if the verification cannot be completed. Missing and damaged objects are added to the job.
func (v *verification) checkAll(ctx context.Context) error {
	m := v.job.manifest
	for _, d := range []*document{&m.Image, &m.Table} {
		if err := v.check(ctx, nil, d.Object, &objectUse{extents: []*extent{&d.extent}}); err != nil {
			return err
		}
	}
	if v.lost > 0 {
		return nil
	}
	b, err := v.env.catalog.readContents(ctx, m)
	if err != nil {
		return err
	}
	uses := b.table.uses()
	v.part.narrow(uses)
	v.begin(uses)
	checks, ctx := errgroup.WithContext(ctx)
	checks.SetLimit(parallelChecks)
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		checks.Go(func() error {
			err := v.check(ctx, b.image, name, uses[name])
			if err == nil {
				v.noteChecked(uses[name])
			}
			return err
		})
	}
	return checks.Wait()
}

// check verifies one object. It adds a loss to the job only while the backup's manifest is in the store.
func (v *verification) check(ctx context.Context, img *meta.Image, name string, use *objectUse) error {
	m := v.job.manifest
	err := v.damage.verifyObject(ctx, m.Cluster, name, use)
	if isLoss(err) {
		err = cmp.Or(v.env.catalog.checkPresent(ctx, m.name()), err)
	}
	if !isLoss(err) {
		return err
	}
	v.noteLoss(problemsOf(img, use.partitions, err))
	return nil
}

// problemsOf describes a problem for each of the first few partitions that it affects, or else for the backup.
func problemsOf(img *meta.Image, partitions []meta.PartitionKey, err error) (problems []api.BackupProblem) {
	if img == nil || len(partitions) == 0 {
		return []api.BackupProblem{{Partition: -1, Problem: err.Error()}}
	}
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
	v.jobs.update(v.job, func(j *api.BackupJob) { j.Progress = v.estimate.of(v.progress) })
}

func (v *verification) noteLoss(problems []api.BackupProblem) {
	v.env.log.Error("An object of a backup is missing or damaged", "backup", v.job.manifest.ID,
		"err", problems[0].Problem)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lost++
	v.jobs.update(v.job, func(j *api.BackupJob) {
		j.ProblemCount = v.lost
		// The list is copied, because earlier responses share it.
		j.Problems = slices.Concat(j.Problems, problems[:min(len(problems), maxListed-len(j.Problems))])
	})
}
