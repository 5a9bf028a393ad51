package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// This file downloads the logs of this broker's replicas during a restore.

const parallelDownloads = 32

// downloadReport is one broker's progress in a restore.
type downloadReport struct {
	Started bool `json:"started"` // the broker knows its work, so the totals are valid
	Done    bool `json:"done"`
	// A partition is counted by the broker of its first replica. Bytes are counted for every replica.
	Partitions     int                 `json:"partitions"`
	PartitionsDone int                 `json:"partitions_done"`
	Bytes          int64               `json:"bytes"`
	BytesDone      int64               `json:"bytes_done"`
	Problems       []api.BackupProblem `json:"problems,omitempty"`
	// RoomBytes is the only field of the response to an empty restore ID. Older brokers omit it.
	RoomBytes *int64 `json:"room_bytes,omitempty"`
}

// downloadTracker starts a downloader for each restore, and reports its progress to the controller.
type downloadTracker struct {
	env  *env
	room func() int64 // returns the bytes that a restore may still write

	mu       sync.Mutex // guards the fields below
	id       string     // of the restore
	report   downloadReport
	epochs   map[meta.PartitionKey]int32  // with which the restored logs end; the map is never changed
	problems map[uint64]api.BackupProblem // by replica ID; 0 stands for the backup as a whole
}

func (d *downloadTracker) update(change func(*downloadReport)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	change(&d.report)
}

// status serves the controller's request for the progress of a restore.
func (d *downloadTracker) status(_ context.Context, restore string) (downloadReport, error) {
	if err := d.env.unavailable(); err != nil {
		return downloadReport{}, err
	}
	if restore == "" {
		return downloadReport{RoomBytes: new(d.room())}, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.id != restore {
		return downloadReport{}, nil
	}
	report := d.report
	for _, replica := range slices.Sorted(maps.Keys(d.problems))[:min(len(d.problems), maxListed)] {
		report.Problems = append(report.Problems, d.problems[replica])
	}
	return report, nil
}

// followRestores downloads this broker's replicas for each restore that the metadata announces.
func (d *downloadTracker) followRestores() {
	for last := ""; d.env.ctx.Err() == nil; {
		changed, img := d.env.node.Changed(), d.env.node.Image()
		r := img.Restore
		if r.Running() && r.ID != last && r.State == meta.RestoreLoading && !recordOf(img, r.ID).FindingHoles {
			last = r.ID
			d.download(r)
		}
		select {
		case <-changed:
		case <-d.env.ctx.Done():
		}
	}
}

// download returns when this broker has its replicas, or when the restore has ended.
func (d *downloadTracker) download(r *meta.Restore) {
	ctx, stop := retry.CancelWhen(d.env.ctx, tick, func() bool { return !d.env.isRunning(r) })
	defer stop()
	d.mu.Lock()
	d.id, d.report, d.problems = r.ID, downloadReport{}, map[uint64]api.BackupProblem{}
	d.mu.Unlock()
	(&downloader{downloadTracker: d, restore: r}).run(ctx)
}

// downloader restores this broker's replicas for one restore.
type downloader struct {
	*downloadTracker
	restore    *meta.Restore
	committing []int64
	writing    atomic.Int64 // the bytes for which room on the disk is reserved
}

// download is the restore of one replica.
type download struct {
	restoredPartition
	topic   *meta.Topic
	replica uint64
	entry   *entry
	counted bool // this replica counts as its partition in the progress
	done    bool
	loss    *partition.Loss
	// stopped is the extent at which the last attempt has failed, or nil.
	stopped *extent
}

// run retries until all replicas are restored or ctx ends. A replica that fails does not delay the others.
func (w *downloader) run(ctx context.Context) {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 10 * time.Second}
	downloads, err := w.plan(ctx)
	for ; err != nil; downloads, err = w.plan(ctx) {
		w.noteOutcome(ctx, 0, api.BackupProblem{Partition: -1}, err)
		if backoff.Wait(ctx) != nil {
			return
		}
	}
	w.noteOutcome(ctx, 0, api.BackupProblem{}, nil)
	for backoff.Reset(); ; {
		var workers errgroup.Group
		workers.SetLimit(parallelDownloads)
		for _, d := range downloads {
			workers.Go(func() error {
				err := w.restoreReplica(ctx, d)
				d.done = err == nil
				w.noteReplica(ctx, d, err)
				return nil
			})
		}
		_ = workers.Wait() // the workers return no errors
		if downloads = slices.DeleteFunc(downloads, func(d *download) bool { return d.done }); len(downloads) == 0 {
			w.update(func(r *downloadReport) { r.Done = true })
			return
		}
		if backoff.Wait(ctx) != nil {
			return
		}
	}
}

func (w *downloader) noteReplica(ctx context.Context, d *download, err error) {
	if isLoss(err) && !d.topic.Internal {
		selection := cmp.Or(recordOf(w.env.node.Image(), w.restore.ID).Selection, "--topic "+d.topic.Name)
		err = fmt.Errorf("%w; %s", err, lossAdvice(w.restore, selection))
	}
	w.noteOutcome(ctx, d.replica, api.BackupProblem{Topic: d.topic.Name, Partition: d.key.Partition}, err)
}

// noteOutcome records the outcome of an attempt, and logs its error if that is new.
func (w *downloader) noteOutcome(ctx context.Context, replica uint64, problem api.BackupProblem, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	problem.Problem = fmt.Sprintf("broker %d: %v", w.env.node.Self(), err)
	if err == nil || ctx.Err() != nil || errors.Is(err, cluster.ErrNotPlaced) {
		delete(w.problems, replica)
	} else if w.problems[replica] != problem {
		w.problems[replica] = problem
		w.env.log.Error("A download for a restore failed, and is retried",
			"topic", problem.Topic, "partition", problem.Partition, "err", err)
	}
}

// plan lists this broker's replicas. The groups' offsets come first, because every consumer needs them. The others are
// in the same order on all brokers, so that partitions get their majorities one after another.
func (w *downloader) plan(ctx context.Context) (downloads []*download, err error) {
	m, err := w.env.catalog.open(ctx, w.restore.Cluster, w.restore.Backup)
	if err != nil {
		return nil, err
	}
	t, err := m.readTable(ctx, w.env.store)
	if err != nil {
		return nil, err
	}
	w.committing = slices.Sorted(slices.Values(m.Committing))
	img := w.env.node.Image()
	if img.Restore == nil || img.Restore.ID != w.restore.ID {
		return nil, cluster.ErrNotPlaced
	}
	losses, err := skipHoles(img, t)
	if err != nil {
		return nil, err
	}
	report, epochs := downloadReport{Started: true}, map[meta.PartitionKey]int32{}
	for p := range restoredPartitions(img) {
		i := slices.IndexFunc(p.present, func(v meta.Replica) bool { return v.Node == w.env.node.Self() })
		if i < 0 {
			continue
		}
		d := &download{
			restoredPartition: p, topic: img.TopicByID(p.key.Topic), replica: p.present[i].ID, entry: t[p.from],
			counted: i == 0, loss: losses[p.from],
		}
		if d.entry == nil || d.entry.Last == 0 {
			return nil, fmt.Errorf("%s: %w: it lacks %s-%d", m.Table.Object, errDamaged, d.topic.Name, p.key.Partition)
		}
		downloads, epochs[p.key] = append(downloads, d), int32(d.entry.Term+partition.RestoredTermGap)
		report.Bytes += d.entry.size()
		if d.counted {
			report.Partitions++
		}
	}
	slices.SortFunc(downloads, func(a, b *download) int {
		return cmp.Or(boolean.Compare(b.topic.Internal, a.topic.Internal),
			cmp.Compare(a.topic.Name, b.topic.Name), cmp.Compare(a.key.Partition, b.key.Partition))
	})
	w.update(func(r *downloadReport) { *r, w.epochs = report, epochs })
	return downloads, nil
}
