package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/partition"
)

// This file downloads the log of one replica.

// restoreReplica returns nil if the replica has its log, or is no longer wanted.
func (w *downloader) restoreReplica(ctx context.Context, d *download) error {
	largest := int64(0)
	for x := range d.entry.extents() {
		largest = max(largest, x.Size)
	}
	memory := 2 * largest // the next piece is downloaded while one is written
	if err := w.env.node.Memory().Copies.Acquire(ctx, memory); err != nil {
		return err
	}
	defer w.env.node.Memory().Copies.Release(memory)

	var counted int64
	count := func(n int64) {
		counted += n
		w.update(func(r *downloadReport) { r.BytesDone += n })
	}
	err := w.env.node.RestoreReplica(d.key, d.replica, d.entry.size(), func() (partition.Source, error) {
		return w.source(ctx, d, count)
	})
	if err != nil {
		count(-counted)
		return err
	}
	count(d.entry.size() - counted)
	if d.counted {
		w.update(func(r *downloadReport) { r.PartitionsDone++ })
	}
	return nil
}

// source returns the log of a partition. It calls count with the size of each piece that has been written.
func (w *downloader) source(ctx context.Context, d *download, count func(int64)) (s partition.Source, err error) {
	if d.stopped != nil { // nothing else is downloaded again while this extent fails
		if _, err := w.read(ctx, d, *d.stopped, false); err != nil {
			return s, err
		}
		d.stopped = nil
	}
	e := d.entry
	s = partition.Source{
		Mark: e.Mark, Last: e.Last, Term: e.Term, Time: time.UnixMilli(w.restore.BackupTime), Loss: d.loss,
		Commits: func(producer int64) bool {
			_, commits := slices.BinarySearch(w.committing, producer)
			return commits
		},
		Frames: func(write func(uint64, []byte) error) error { return w.readPieces(ctx, d, write, count) },
	}
	for _, v := range d.voters {
		s.Voters = append(s.Voters, partition.Replica{Node: v.Node, ID: v.ID})
	}
	if e.Base > 0 && (d.loss == nil || !d.loss.Checkpoint) {
		s.Checkpoint, err = w.read(ctx, d, e.Checkpoint, false)
	}
	return s, err
}

func (w *downloader) readPieces(
	ctx context.Context, d *download, write func(first uint64, frames []byte) error, count func(int64),
) error {
	var previous errgroup.Group // the write of the previous piece
	for i, p := range d.entry.Pieces {
		content, err := w.read(ctx, d, p.extent, i > 0)
		if err := cmp.Or(previous.Wait(), err); err != nil {
			return err
		}
		previous.Go(func() error {
			defer count(p.Size)
			return w.withRoom(ctx, d, p.Size, func() error { return write(p.First, content) })
		})
	}
	return previous.Wait()
}

// read downloads an extent. An error discards the partial log, so a download that has begun waits for the store. One
// that has not begun makes room for other replicas.
func (w *downloader) read(ctx context.Context, d *download, x extent, begun bool) ([]byte, error) {
	patience, failed := time.Second, false
	if begun {
		patience = readPatience
	}
	content, err := x.readPatiently(ctx, w.env.throttled, patience, func(err error) error {
		failed = true
		return w.noteWait(ctx, d, err)
	})
	if err != nil {
		d.stopped = &x
	} else if failed {
		w.noteReplica(ctx, d, nil)
	}
	return content, err
}

var errNoRoom = errors.New("the download waits for disk space, so that other topics can still be written")

// withRoom calls write once the disk has room for size bytes.
func (w *downloader) withRoom(ctx context.Context, d *download, size int64, write func() error) error {
	waited := false
	for w.writing.Add(size) > w.room() {
		w.writing.Add(-size)
		waited = true
		if err := cmp.Or(w.noteWait(ctx, d, errNoRoom), retry.Sleep(ctx, time.Second)); err != nil {
			return err
		}
	}
	defer w.writing.Add(-size)
	if waited {
		w.noteReplica(ctx, d, nil)
	}
	return write()
}

// noteWait reports why a download waits. It returns an error if the topic has been deleted.
func (w *downloader) noteWait(ctx context.Context, d *download, reason error) error {
	if w.env.node.Image().TopicByID(d.key.Topic) == nil {
		return cluster.ErrNotPlaced
	}
	w.noteReplica(ctx, d, reason)
	return nil
}
