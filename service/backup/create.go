package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/service/coordinator/txn"
)

const (
	// maxAttempts is how often a backup takes its marks before it accepts a partial result.
	maxAttempts = 4
	// holdTimeout allows for a broker that must first load its sleeping replicas.
	holdTimeout = 15 * time.Second
	// callTimeout limits the other calls outside the pause, and silenceLimit the time in which all polls may fail.
	callTimeout  = 10 * time.Second
	silenceLimit = 20 * time.Second
	// markTimeout limits each step during the pause. It is longer than maxPause, because the marks are still valid if
	// no transaction has used the end of the pause.
	markTimeout = 5 * time.Second
)

// creator makes backups, on the controller. It directs the participants of all brokers.
type creator struct {
	env        *env
	damage     *damageTracker
	writer     *writer
	drafts     *draftStore
	sweeps     *sweepLock
	restore    *restoreWatch // only read
	version    string        // of Balsa
	pageWeight int
}

// creation is the making of one backup, on the controller.
type creation struct {
	*creator
	report func(api.BackupProgress)
	vhost  string // the only one to back up, or ""

	after  string    // the ID of the newest backup, if there is one
	before *manifest // the newest readable backup; empty if there is none
	sizes  inventory // of the objects of the earlier backups

	repairRequested bool

	mu sync.Mutex // guards the fields below and attempt.entries while the brokers upload
	// reusable has an entry for each partition from which an upload can continue: from the earlier backups, and then
	// from the earlier attempts.
	reusable     table
	drafted      table // the logs that were uploaded since the newest backup
	draftChanged bool
	uploaded     int64
}

// attempt is one consistent set of marks, with the uploads for them.
type attempt struct {
	*creation
	session uint64
	brokers []int32         // those that have taken every step so far
	failed  map[int32]error // the others

	takesPages map[int32]bool  // see stepResult.TakesPages
	unreadable map[string]bool // see stepResult.Unreadable
	excluded   exclusion

	time       time.Time
	pause      time.Duration
	image      *meta.Image
	committing []int64
	entries    table     // has every included partition of image, and the unconfirmed ones of the transaction log
	found      inventory // of the objects of entries, after the uploads
	lost       map[meta.PartitionKey][]lostTieredObject
}

// create makes a backup. If it fails, the next backup continues its uploads.
func (cr *creator) create(ctx context.Context, vhost string, report func(api.BackupProgress)) (*manifest, error) {
	if err := cr.sweeps.share(ctx); err != nil {
		return nil, err
	}
	defer cr.sweeps.release()
	began := time.Now()
	c := &creation{creator: cr, report: report, vhost: vhost, before: &manifest{}, reusable: table{}, drafted: table{}}
	report(api.BackupProgress{Step: "reading the previous backup", LeftMillis: -1})
	if err := c.loadEarlier(ctx); err != nil {
		return nil, err
	}
	m, err := c.runAttempts(ctx, began)
	if err != nil {
		c.saveDraft(ctx)
		return nil, err
	}
	if vhost == "" { // otherwise the next backup of the cluster still needs it
		cr.drafts.drop(ctx)
	}
	return m, nil
}

func (c *creation) runAttempts(ctx context.Context, began time.Time) (*manifest, error) {
	backoff := retry.Backoff{Min: time.Second, Max: 8 * time.Second}
	for n := 1; ; n++ {
		a := &attempt{creation: c, session: remote.Random(), failed: map[int32]error{}}
		err := a.run(ctx)
		if err == nil && n == maxAttempts {
			a.omitDeletedTopics()
		}
		missing := a.missing()
		final := err == nil && (len(missing) == 0 || n == maxAttempts)
		if final {
			if a.lost, err = a.findLostTiered(ctx); err != nil {
				return nil, err
			}
		}
		switch {
		case final && a.requestRepair(ctx) && n < maxAttempts:
			continue // a repair may have changed the lists of objects
		case final:
			return a.finish(ctx, began)
		case n == maxAttempts:
			return nil, err
		case err == nil:
			err = fmt.Errorf("%s-%d: %s", missing[0].Topic, missing[0].Partition, missing[0].Reason)
		}
		c.env.log.Info("A backup takes its marks again", "attempt", n, "missing_partitions", len(missing), "err", err)
		if backoff.Wait(ctx) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// run takes the marks and uploads the logs. It returns nil even if partitions are missing.
func (a *attempt) run(ctx context.Context) error {
	a.report(api.BackupProgress{Step: "marking the partitions", LeftMillis: -1})
	defer a.end()
	if err := a.takeMarks(ctx); err != nil {
		return err
	}
	if err := a.omitOtherVHosts(); err != nil {
		return err
	}
	if err := a.omitExcluded(); err != nil {
		return err
	}
	tasks, err := a.confirm(ctx)
	if err != nil {
		return err
	}
	if err := a.uploadAll(ctx, tasks); err != nil {
		return err
	}
	a.omitUnrestored()
	return a.confirmUploads(ctx)
}

// end ends the brokers' sessions. A broker that does not receive the request ends its session after sessionTimeout.
func (a *attempt) end() {
	all := slices.AppendSeq(slices.Clone(a.brokers), maps.Keys(a.failed))
	a.send(a.env.ctx, all, time.Second, stepRequest{Step: stepEnd})
}

// send requests a step from the given brokers, and returns their outcomes in the same order.
func (a *attempt) send(
	ctx context.Context, brokers []int32, timeout time.Duration, q stepRequest,
) []calls.Outcome[stepResult] {
	ctx, cancel := context.WithTimeout(ctx, a.env.timeout(timeout))
	defer cancel()
	q.Session = a.session
	return methodStep.CallAll(ctx, a.env.node, brokers, q)
}

// step takes a step on all brokers, and returns the results of those that remain in a.brokers. A broker that fails
// takes no further steps, so none of its marks can be taken out of order.
func (a *attempt) step(ctx context.Context, timeout time.Duration, q stepRequest) (results []stepResult) {
	var remaining []int32
	for _, o := range a.send(ctx, a.brokers, timeout, q) {
		if o.Err != nil {
			a.failed[o.Node] = o.Err
			continue
		}
		remaining, results = append(remaining, o.Node), append(results, o.Result)
	}
	a.brokers = remaining
	return results
}

func (a *attempt) latestImage(ctx context.Context) (*meta.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, a.env.timeout(markTimeout))
	defer cancel()
	img, err := a.env.node.Metadata.LatestImage(ctx)
	if err != nil {
		return nil, fmt.Errorf("reading the metadata: %w", err)
	}
	return img, nil
}

// takeMarks makes all brokers note their marks, then takes the image, and then makes them note the ends of their logs
// (safety rule T8). Transactions are paused throughout (safety rule T9).
func (a *attempt) takeMarks(ctx context.Context) error {
	img, err := a.latestImage(ctx)
	if err != nil {
		return err
	}
	a.brokers = a.env.node.LiveBrokers()
	a.step(ctx, holdTimeout, stepRequest{Step: stepHold, Version: img.Version})

	a.time = a.env.now()
	paused := time.Now()
	a.step(ctx, markTimeout, stepRequest{Step: stepPause})
	a.step(ctx, markTimeout, stepRequest{Step: stepMark})
	a.step(ctx, markTimeout, stepRequest{Step: stepMarkInternal})
	if a.image, err = a.latestImage(ctx); err != nil {
		return err
	}
	a.step(ctx, markTimeout, stepRequest{Step: stepLast, Version: a.image.Version})
	if err := a.noteSchemasLast(ctx); err != nil {
		return err
	}
	a.step(ctx, markTimeout, stepRequest{Step: stepResume})
	a.pause = min(time.Since(paused), maxPause)
	return nil
}

// noteSchemasLast notes the ends of the schema registries' topics after all other ends. A schema is registered before
// it is used, so the backup then has the schemas of all its records.
func (a *attempt) noteSchemasLast(ctx context.Context) error {
	topic := a.env.node.Config().SchemaTopic()
	for _, t := range registries(a.env.node.Image(), topic) {
		if a.image.Topic(t.Name) == nil {
			return errors.New("the first schema was registered while the backup took its marks")
		}
	}
	if len(registries(a.image, topic)) > 0 {
		a.step(ctx, markTimeout, stepRequest{Step: stepLastSchemas, Topic: topic})
	}
	return nil
}

// confirm collects the marks in a.entries. It returns for each broker the partitions that have changed, with their
// reusable entries.
func (a *attempt) confirm(ctx context.Context) (map[int32]table, error) {
	a.entries = make(table, a.image.PartitionCount)
	a.takesPages, a.unreadable = map[int32]bool{}, map[string]bool{}
	tasks, unchanged := map[int32]table{}, map[int32]bool{}
	for i, result := range a.step(ctx, callTimeout, stepRequest{Step: stepConfirm}) {
		broker := a.brokers[i]
		confirmed, err := decodeTable(result.Table)
		if err != nil {
			return nil, fmt.Errorf("broker %d: %w", broker, err)
		}
		tasks[broker], a.takesPages[broker] = table{}, result.TakesPages
		for _, name := range result.Unreadable {
			a.unreadable[name] = true
		}
		for n, key := range confirmed.keys() {
			now := confirmed[key]
			// Two brokers may stand in for a sleeping partition at once. They have the same log.
			if _, _, exists := a.image.Lookup(key.Topic, key.Partition); !exists || a.entries[key] != nil {
				continue
			}
			switch earlier := cmp.Or(a.reusable[key], &entry{}); {
			case now.Last == 0:
				a.entries[key] = now
			case earlier.sameAs(now) && result.vouchesFor(n, earlier): // rule T14
				a.entries[key] = earlier
			default:
				a.entries[key], tasks[broker][key] = &entry{Missing: "its upload was interrupted"}, earlier.logOnly()
			}
		}
		a.committing = append(a.committing, result.Committing...)
		for _, p := range result.Unchanged {
			unchanged[p] = true
		}
	}
	a.noteUnconfirmed(unchanged)
	return tasks, ctx.Err()
}

// sameAs reports whether the entry of an earlier backup is also the backup of a log with the marks in now.
func (e *entry) sameAs(now *entry) bool {
	return e.Last == now.Last && e.Term == now.Term && e.Mark == now.Mark && e.Losses == now.Losses &&
		e.Base >= now.Base
}

// noteUnconfirmed adds the partitions that no broker has confirmed. The argument unchanged has the confirmed partitions
// of the transaction log.
func (a *attempt) noteUnconfirmed(unchanged map[int32]bool) {
	for t := range a.image.Topics() {
		for i := range t.Partitions {
			key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
			switch {
			case t.Name == txn.Topic && !unchanged[key.Partition]: // rule T9
				a.entries[key] = &entry{Missing: "its transactions could not be paused, so they may be incomplete"}
			case included(t) && a.entries[key] == nil:
				a.entries[key] = &entry{Missing: a.whyUnconfirmed(key)}
			}
		}
	}
}

func (a *attempt) whyUnconfirmed(key meta.PartitionKey) string {
	leader, ok := a.env.node.Leader(key.Topic, key.Partition)
	switch {
	case !ok:
		return "it has no leader"
	case a.failed[leader.Node] != nil:
		return fmt.Sprintf("its leader, broker %d, failed: %v", leader.Node, a.failed[leader.Node])
	}
	return "its leader has changed, or has lost its majority"
}

// missing lists the partitions that the attempt lacks, in the order of their names.
func (a *attempt) missing() (list []api.MissingPartition) {
	for key, e := range a.entries {
		if e.Missing != "" {
			name := a.image.TopicByID(key.Topic).Name
			list = append(list, api.MissingPartition{Topic: name, Partition: key.Partition, Reason: e.Missing})
		}
	}
	slices.SortFunc(list, compareMissing)
	return list
}

// omitDeletedTopics removes the topics that are incomplete because they were deleted during the attempt. Otherwise a
// cluster that deletes topics all the time would never have a complete backup.
func (a *attempt) omitDeletedTopics() {
	now, deleted := a.env.node.Image(), map[meta.TopicID]bool{}
	for key, e := range a.entries {
		if e.Missing != "" && now.TopicByID(key.Topic) == nil {
			deleted[key.Topic] = true
		}
	}
	maps.DeleteFunc(a.entries, func(key meta.PartitionKey, _ *entry) bool { return deleted[key.Topic] })
	a.image = a.image.WithoutTopics(slices.Collect(maps.Keys(deleted))...)
}
