package partition

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// Every read tries the local files first, so a partition that is not tiered pays nothing. A read that finds its offset
// evicted goes to the broker's cache of objects. It never waits for the store: it starts a download, and the download's
// end closes the channel of Changed.

var (
	// ErrDownloading means that the records are only in the object store, and are being downloaded. The caller should
	// retry when the channel of Changed is closed.
	ErrDownloading = tiered.ErrPending
	// ErrRemote means that records cannot be read from the object store. They still belong to the log, so the caller
	// must retry and must not skip them (rule T7).
	ErrRemote = errors.New("partition: tiered records cannot be read")
)

// evicted reports whether a local read has missed the batch at offset because it is only in the object store. The other
// arguments are the result of that read.
func (t *Tier) evicted(offset int64, ranges []segment.Range, err error) bool {
	return len(ranges) == 0 && !t.list.Load().empty() && (err == nil || errors.Is(err, segment.ErrNotFound)) &&
		offset < t.log.StartOffset() && offset >= t.replica.LogStart()
}

// openReader returns the partition's reader of objects.
func (t *Tier) openReader() (*tiered.Reader, error) {
	if t.o.TierCache == nil {
		return nil, fmt.Errorf("%w: %w", ErrRemote, remote.ErrNotConfigured)
	}
	if t.reader.Load() == nil {
		t.reader.CompareAndSwap(nil, t.o.TierCache.NewReader(t.replica.notifyChanged, t.logger))
	}
	return t.reader.Load(), nil
}

// tierError converts the error of a read at offset.
func tierError(offset int64, err error) error {
	if err == nil || errors.Is(err, ErrDownloading) {
		return err
	}
	return fmt.Errorf("%w at offset %d: %w", ErrRemote, offset, err)
}

// read reads from the list of objects. If the result has no parts and its Next is greater than q.Offset, the caller
// must continue there.
func (t *Tier) read(q tiered.Query) (tiered.Result, error) {
	reader, err := t.openReader()
	if err != nil {
		return tiered.Result{}, err
	}
	list := t.Objects()
	if len(list) == 0 || q.Offset < list[0].From || q.Offset >= list[len(list)-1].To {
		if q.Offset < t.replica.LogStart() { // the list has changed since the caller checked
			return tiered.Result{}, ErrOffsetOutOfRange
		}
		return tiered.Result{}, tierError(q.Offset, errors.New("no object has this offset"))
	}
	res, err := reader.Read(list, q)
	return res, tierError(q.Offset, err)
}

// readEvictedBatch is ReadBatch for an offset that is only in the object store. Later blocks are downloaded in advance,
// up to the offset aheadUntil.
func (t *Tier) readEvictedBatch(offset, end, aheadUntil int64, buf []byte) (record.Batch, error) {
	read, err := t.read(tiered.Query{Offset: offset, Limit: end, MinOne: true, AheadUntil: aheadUntil})
	switch {
	case err != nil:
		return nil, err
	case len(read.Parts) > 0:
		defer read.Parts[0].Release()
		return append(buf[:0], read.Parts[0].Data...), nil
	case read.Next > offset:
		return t.replica.ReadBatch(read.Next, end, buf)
	}
	return nil, ErrOffsetOutOfRange
}

// aborted returns the aborted transactions that may include the evicted batch at offset.
func (t *Tier) aborted(offset int64) ([]AbortedTxn, error) {
	read, err := t.read(tiered.Query{Offset: offset, Limit: math.MaxInt64, MinOne: true, Aborted: true})
	for _, part := range read.Parts {
		part.Release()
	}
	return abortedOf(read), err
}

func abortedOf(read tiered.Result) (aborted []AbortedTxn) {
	for _, t := range read.Aborted {
		aborted = append(aborted, AbortedTxn(t))
	}
	return aborted
}

// await calls read until it returns something other than ErrDownloading.
func (t *Tier) await(ctx context.Context, read func() error) error {
	for {
		changed := t.replica.Changed()
		if err := read(); !errors.Is(err, ErrDownloading) {
			return err
		}
		if t.life.isClosing() || t.life.failed() != nil {
			return ErrClosed
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrDownloading, ctx.Err())
		}
	}
}

// evictedEpoch returns the leader epoch of an offset that is only in the object store, or -1 if it is not known.
func (t *Tier) evictedEpoch(offset int64) int32 {
	list := t.Objects()
	if i := tiered.Search(list, offset); i < len(list) && list[i].From <= offset {
		return list[i].EpochAt(offset)
	}
	return -1
}

// mayLackObjects reports whether a follower's LogStart may be too high, because the follower has restarted and has not
// applied the commands yet that cover its evicted segments. It must then not report an offset as out of range.
func (t *Tier) mayLackObjects(offset int64) bool {
	return offset >= t.replica.replicatedStart() && (t.list.Load() != nil || t.o.Config().Tier.Enabled)
}

// blockFile presents downloaded batches as a read-only vfs.File.
type blockFile struct{ r *bytes.Reader }

func (f blockFile) ReadAt(p []byte, pos int64) (int, error) { return f.r.ReadAt(p, pos) }
func (f blockFile) Size() (int64, error)                    { return f.r.Size(), nil }
func (f blockFile) Name() string                            { return "a block from the object store" }
func (f blockFile) OS() *os.File                            { return nil }
func (f blockFile) Close() error                            { return nil }
func (f blockFile) Sync() error                             { return nil }
func (f blockFile) WriteAt([]byte, int64) (int, error)      { return 0, errors.ErrUnsupported }
func (f blockFile) Truncate(int64) error                    { return errors.ErrUnsupported }
func (f blockFile) Allocate(int64, int64) error             { return errors.ErrUnsupported }
