package backup

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

// This file takes a restore through its states, on the controller. All that it needs is in the metadata, so the next
// controller continues it.

// restoreWatch is the progress of the restore with the ID id, as the controller last saw it.
type restoreWatch struct {
	mu       sync.Mutex // guards all fields
	id       string
	progress api.BackupProgress
	problems []api.BackupProblem
	estimate *estimate // set when all brokers have first reported
}

// describe returns the description of r with its progress, or nil if r is nil.
func (w *restoreWatch) describe(r *meta.Restore) *api.Restore {
	if r == nil {
		return nil
	}
	out := &api.Restore{
		ID: r.ID, State: api.JobRunning, Backup: r.Backup, Cluster: r.Cluster, Topic: r.Topic, Queue: r.Queue,
		BackupTime: time.UnixMilli(r.BackupTime).UTC(), Started: time.UnixMilli(r.Started).UTC(),
		Progress: api.BackupProgress{Step: "starting", LeftMillis: -1},
	}
	if vhost := r.Team(); vhost != "" {
		out.Topic, out.VHost = "", vhost
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.id == r.ID {
		out.Progress, out.Problems = w.progress, w.problems
	}
	if !r.Running() {
		out.State, out.Finished = api.JobDone, time.UnixMilli(r.Finished).UTC()
		out.Progress.Step, out.Progress.LeftMillis, out.Problems = "", 0, nil
	}
	if r.State == meta.RestoreCancelled {
		out.State = api.JobCancelled
	}
	return out
}

// describe adds the last restore and its holds to a status.
func (rs *restorer) describe(status *api.BackupStatus) {
	img := rs.env.node.Image()
	status.Restore, status.Held = rs.watch.describe(img.Restore), len(heldTopics(img))
	if r := status.Restore; r != nil {
		state := recordOf(img, r.ID)
		r.Lost, r.LostCount = state.Lost, state.LostCount
	}
}

// setProblem records why a step of the controller is held up.
func (w *restoreWatch) setProblem(r *meta.Restore, err error) {
	w.set(r.ID, w.describe(r).Progress, false, []api.BackupProblem{{Partition: -1, Problem: err.Error()}})
}

// set records the progress. The argument whole says whether it covers all brokers.
func (w *restoreWatch) set(id string, p api.BackupProgress, whole bool, problems []api.BackupProblem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.id != id {
		w.id, w.estimate = id, nil
	}
	if whole && w.estimate == nil {
		w.estimate = new(newEstimate(p))
	}
	p.LeftMillis = -1
	if whole && len(problems) == 0 {
		p = w.estimate.of(p)
	}
	w.progress, w.problems = p, problems[:min(len(problems), maxListed)]
}

// direct runs while this broker is the controller.
func (rs *restorer) direct(ctx context.Context) {
	backoff := retry.Backoff{Min: time.Second, Max: 30 * time.Second}
	for retry.Sleep(ctx, tick) == nil {
		img := rs.env.node.Image()
		r := img.Restore
		if !r.Running() {
			continue
		}
		if err := rs.continueRestore(ctx, img); err == nil || !rs.env.isRunning(r) {
			backoff.Reset()
		} else if ctx.Err() == nil {
			rs.env.log.Error("A step of a restore failed, and is retried", "backup", r.Backup, "err", err)
			_ = backoff.Wait(ctx) // the loop ends with ctx
		}
	}
}

const stepChecking = "checking the objects"

func (e *env) isRunning(r *meta.Restore) bool {
	now := e.node.Image().Restore
	return now.Running() && now.ID == r.ID
}

// continueRestore takes the next step of the running restore.
func (rs *restorer) continueRestore(ctx context.Context, img *meta.Image) error {
	r := img.Restore
	t := img.Topic(r.Topic)
	exists := r.Topic == "" || img.HasVHost(r.Team()) || (t != nil && r.Created(t.ID))
	if !exists {
		return rs.advance(ctx, r, meta.RestoreCancelled) // a user has deleted the topic or the virtual host
	}
	switch state := recordOf(img, r.ID); {
	case r.State == meta.RestoreImporting && r.Team() != "":
		return rs.runStep(ctx, img, "restoring the metadata", rs.importTeam)
	case r.State == meta.RestoreImporting:
		return rs.runStep(ctx, img, "restoring the metadata", rs.importMetadata)
	case state.FindingHoles:
		return rs.runStep(ctx, img, stepChecking, rs.findHoles)
	case img.AwaitsOffsets(r.Topic, false):
		return rs.runStep(ctx, img, "restoring the offsets of groups", rs.restoreOffsets)
	case state.Unchecked:
		return rs.runStep(ctx, img, stepChecking, rs.checkObjectsLate)
	}
	return rs.checkDownloads(ctx, img)
}

// runStep shows a step and its failure in the progress, and ends the step if the restore is cancelled.
func (rs *restorer) runStep(
	ctx context.Context, img *meta.Image, name string, step func(context.Context, *meta.Image) error,
) error {
	r := img.Restore
	if rs.watch.describe(r).Progress.Step != name {
		rs.watch.set(r.ID, api.BackupProgress{Step: name}, false, nil)
	}
	ctx, stop := retry.CancelWhen(ctx, tick, func() bool { return !rs.env.isRunning(r) })
	defer stop()
	err := step(ctx, img)
	if err != nil {
		rs.watch.setProblem(r, err)
	}
	return err
}

// checkObjectsLate is checkObjects for a running restore.
func (rs *restorer) checkObjectsLate(ctx context.Context, img *meta.Image) error {
	b, err := rs.openRestored(ctx, img)
	if err != nil {
		return err
	}
	lost, err := rs.damage.findLost(ctx, b)
	if err != nil {
		return err
	}
	if len(lost) > 0 {
		return fmt.Errorf("the backup lacks objects of %s: %s",
			some(b.describeLost(lost)), lossAdvice(img.Restore, "--topic NAME"))
	}
	state := recordOf(img, img.Restore.ID)
	state.Unchecked = false
	return rs.env.changeParameters(ctx, state.with(img.Restore.ID))
}

// restoredPartition is a partition that gets its log from the running restore.
type restoredPartition struct {
	key, from meta.PartitionKey // in this cluster, and in the backup
	voters    []meta.Replica    // all replicas that were to download the log
	// present has those voters that the metadata still lists, on the disks on which they were placed.
	present []meta.Replica
}

// restoredPartitions yields the partitions of the running restore, except those of deleted topics.
func restoredPartitions(img *meta.Image) iter.Seq[restoredPartition] {
	return func(yield func(restoredPartition) bool) {
		for id, t := range img.Restore.Topics() {
			for i, voters := range t.Voters {
				_, p, exists := img.Lookup(id, int32(i))
				if !exists || len(voters) == 0 {
					continue
				}
				lost := func(v meta.Replica) bool {
					listed, _, ok := p.Find(v.ID)
					broker := img.Brokers[v.Node]
					return !ok || broker == nil || broker.Incarnation != listed.Incarnation
				}
				present := slices.DeleteFunc(slices.Clone(voters), lost)
				key := meta.PartitionKey{Topic: id, Partition: p.ID}
				from := meta.PartitionKey{Topic: t.From, Partition: p.ID}
				if !yield(restoredPartition{key, from, voters, present}) {
					return
				}
			}
		}
	}
}

// checkDownloads collects the brokers' progress. It ends the restore when every replica has its log, and every
// partition has a leader. A replica that fell asleep with its group counts as in sync, so none may be left out.
func (rs *restorer) checkDownloads(ctx context.Context, img *meta.Image) error {
	r := img.Restore
	involved := map[int32]bool{}
	for p := range restoredPartitions(img) {
		for _, v := range p.present {
			involved[v.Node] = true
		}
	}
	callCtx, cancel := context.WithTimeout(ctx, rs.env.timeout(markTimeout))
	outcomes := methodDownload.CallAll(callCtx, rs.env.node, slices.Sorted(maps.Keys(involved)), r.ID)
	cancel()
	total := api.BackupProgress{Step: "downloading"}
	var problems []api.BackupProblem
	whole, done := true, true
	for _, o := range outcomes {
		report := o.Result
		if o.Err != nil {
			problems = append(problems, api.BackupProblem{
				Partition: -1, Problem: fmt.Sprintf("the restore waits for broker %d: %v", o.Node, o.Err),
			})
		}
		whole, done = whole && report.Started, done && report.Done
		total.Partitions += report.Partitions
		total.PartitionsDone += report.PartitionsDone
		total.Bytes += report.Bytes
		total.BytesDone += report.BytesDone
		problems = append(problems, report.Problems...)
	}
	if done {
		total.Step = "electing leaders"
		done, problems = rs.allLed(img)
	}
	rs.watch.set(r.ID, total, whole, problems)
	if !done {
		return nil
	}
	if err := rs.advance(ctx, r, meta.RestoreDone); err != nil {
		return err
	}
	rs.env.log.Info("Restore complete", "backup", r.Backup, "topic", r.Topic, "partitions", total.Partitions)
	return nil
}

// allLed reports whether every restored partition has a leader. It also lists those that can never get one.
func (rs *restorer) allLed(img *meta.Image) (all bool, problems []api.BackupProblem) {
	all = true
	for p := range restoredPartitions(img) {
		if _, led := rs.env.node.Leader(p.key.Topic, p.key.Partition); led {
			continue
		}
		all = false
		if len(p.present) <= len(p.voters)/2 {
			problems = append(problems, api.BackupProblem{
				Topic: img.TopicByID(p.key.Topic).Name, Partition: p.key.Partition,
				Problem: "most of its replicas were lost during the restore: delete the topic, and restore it alone",
			})
		}
	}
	return all, problems
}
