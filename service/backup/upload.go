package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/partition"
)

const (
	// The uploads of this many bytes, partitions or seconds are completed together, and then reported to the controller.
	flushBytes      = 256 << 20
	flushPartitions = 10_000
	flushInterval   = 10 * time.Second
	// pollWait is how long a poll waits for the end of the upload.
	pollWait = 500 * time.Millisecond
	// maxSmallPieces is the number of small pieces at the end of a log at which they are uploaded again as one.
	maxSmallPieces = 16
)

// uploadProgress is the state of one broker's uploads.
type uploadProgress struct {
	Bytes     int64 `json:"bytes"`      // to be read from the logs
	BytesDone int64 `json:"bytes_done"` // read so far
	Uploaded  int64 `json:"uploaded"`   // stored so far, including headers and checkpoints
	// Done means that the upload has ended, and that the controller has all its partitions with this response.
	Done bool `json:"done,omitempty"`
	// Error is the failure of the store that has ended the upload.
	Error string `json:"error,omitempty"`
}

// upload copies the logs of one session to the store.
type upload struct {
	participant *participant
	packer      *packer
	ended       chan struct{}

	// Only run uses these fields. They describe the work since the last flush.
	pending      []*task
	pendingBytes int
	flushed      time.Time

	mu       sync.Mutex // guards the fields below
	progress uploadProgress
	finished []*task // their extents are durable, or their entry says why they are missing
	begun    table   // see stepResult.Begun
}

// task is the upload of one partition.
type task struct {
	log   *ledLog
	entry *entry // the earlier backup's entry, until plan replaces it
	bytes int64  // the estimated size of the entries that must still be read
}

// startUpload receives a page of partitions. After the last page it starts to upload them, and releases the others.
// x.mu must be held.
func (x *session) startUpload(q stepRequest) error {
	page, err := decodeTable(q.Table)
	if err != nil || x.upload != nil {
		return err
	}
	maps.Copy(x.tasks, page)
	if q.More {
		return nil
	}
	var tasks []*task
	for _, l := range x.logs {
		if e := x.tasks[l.key]; e != nil && l.hold != nil {
			tasks = append(tasks, &task{log: l, entry: e})
		} else {
			l.release()
		}
	}
	u := &upload{participant: x.participant, packer: x.participant.writer.newPacker(x.ctx), ended: make(chan struct{})}
	if !x.env.tasks.Go(func() { u.run(x.ctx, tasks) }) {
		return errNoSession
	}
	x.upload = u
	return nil
}

// poll reports the progress, and the finished partitions after the first received ones.
func (u *upload) poll(ctx context.Context, received int) stepResult {
	ended := false
	select {
	case <-u.ended:
		ended = true
	case <-time.After(pollWait):
	case <-ctx.Done():
	}
	u.mu.Lock()
	progress, news := u.progress, u.finished[min(max(received, 0), len(u.finished)):]
	begun := u.begun
	u.begun = nil // if the response is lost, the next flush makes up for it
	u.mu.Unlock()
	finished := table{}
	for weight := 0; len(news) > 0 && weight < u.participant.pageWeight; news = news[1:] {
		finished[news[0].log.key] = news[0].entry
		weight += news[0].entry.weight()
	}
	progress.Uploaded, progress.Done = u.packer.uploaded.Load(), ended && len(news) == 0
	result := stepResult{Table: finished.encode(), Upload: progress}
	if begun != nil {
		result.Begun = begun.encode()
	}
	return result
}

func (u *upload) update(change func(*uploadProgress)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	change(&u.progress)
}

func (u *upload) run(ctx context.Context, tasks []*task) {
	defer close(u.ended)
	for _, t := range tasks {
		if err := ctx.Err(); err != nil {
			u.update(func(p *uploadProgress) { p.Error = err.Error() })
			return
		}
		t.plan(u.participant.fingerprints.get(t.log.key))
		u.update(func(p *uploadProgress) { p.Bytes += t.bytes })
	}
	// A busy queue deletes its segments within seconds, so its Hold costs the most disk space.
	slices.SortStableFunc(tasks, func(a, b *task) int {
		return cmp.Or(boolean.Compare(b.log.queue, a.log.queue), cmp.Compare(a.bytes, b.bytes))
	})

	u.flushed = time.Now()
	for i, t := range tasks {
		if err := u.copyLog(ctx, t); err != nil {
			t.entry = &entry{Missing: err.Error()}
		}
		t.log.release()
		u.pending = append(u.pending, t)
		if i < len(tasks)-1 && !u.flushDue() {
			continue
		}
		if err := u.flush(ctx, nil); err != nil {
			u.update(func(p *uploadProgress) { p.Error = err.Error() })
			return
		}
	}
}

func (u *upload) flushDue() bool {
	return len(u.pending) >= flushPartitions || u.pendingBytes >= flushBytes ||
		(u.pendingBytes >= smallBytes && time.Since(u.flushed) >= flushInterval)
}

// flush makes everything durable that was added, and offers it to the controller. The argument begun may be nil.
func (u *upload) flush(ctx context.Context, begun table) error {
	// After the session has ended, the logs were no longer held.
	if err := cmp.Or(u.packer.flush(), ctx.Err()); err != nil {
		return err
	}
	for _, t := range u.pending {
		if t.entry.Missing == "" {
			u.participant.fingerprints.set(t.log.key, t.entry)
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.finished, u.begun = append(u.finished, u.pending...), begun
	u.pending, u.pendingBytes, u.flushed = nil, 0, time.Now()
	return nil
}

// storedPart returns a table with the part of the log that has pieces so far, or nil if the log has lost its end.
func (t *task) storedPart() table {
	part := t.entry.logOnly()
	term, ok := t.log.hold.Term(part.stored())
	if !ok {
		return nil
	}
	part.Last, part.Term = part.stored(), term
	return table{t.log.key: part}
}

// plan replaces t.entry with the new entry, which has as much of the earlier backup as can be used again. The
// argument known is the fingerprint of an entry that is known to match the log.
func (t *task) plan(known uint64) {
	hold, earlier := t.log.hold, t.entry
	e, ok := t.log.describe()
	if !ok {
		t.entry = &entry{Missing: partition.ErrHoldLost.Error()}
		return
	}
	local := e.Base
	e.Tiered = t.log.mark.Tiered
	e.Compacted, _ = hold.Compacted()
	if continues(hold, earlier, e) && (earlier.fingerprint() == known || endsAlike(hold, earlier)) { // rule T14
		pieces := slices.DeleteFunc(earlier.Pieces, func(p piece) bool { return p.Last <= local })
		if kept := (&entry{Pieces: pieces}).size(); !wasteful(kept, hold.SizeBetween(local, earlier.Last)) {
			e.Pieces, e.Compacted = withoutSmallTail(pieces, local), min(earlier.Compacted, e.Compacted)
			if earlier.Base >= local {
				e.Base, e.Checkpoint = earlier.Base, earlier.Checkpoint
			}
		}
	}
	t.entry, t.bytes = e, hold.SizeBetween(e.stored(), e.Last)
}

// stored returns the index up to which the entry's checkpoint and pieces reach.
func (e *entry) stored() uint64 {
	if n := len(e.Pieces); n > 0 {
		return e.Pieces[n-1].Last
	}
	return e.Base
}

// continues reports whether the held log continues the log of an earlier backup. Two Raft logs that have an entry with
// the same index and term are equal up to that entry, so it does not matter which replica made the earlier backup.
func continues(hold *partition.Hold, earlier, now *entry) bool {
	term, ok := hold.Term(earlier.Last)
	_, required := hold.Compacted()
	switch {
	case earlier.Last == 0 || earlier.Last > now.Last || earlier.Last < now.Base || earlier.Base > now.Mark:
		return false
	case earlier.Losses != now.Losses: // a forced recovery may have used a term again
		return false
	case earlier.Compacted < required: // the pieces may have a record whose tombstone the log has lost
		return false
	}
	return ok && term == earlier.Term
}

// wasteful reports whether pieces consist mostly of records that the log has deleted or compacted away.
func wasteful(piecesBytes, logBytes int64) bool { return piecesBytes > 2*logBytes+4<<10 }

// withoutSmallTail drops the small pieces at the end of a list once they are many. Otherwise a slow partition would
// gain a piece with every backup. The local log has the entries after the index local.
func withoutSmallTail(pieces []piece, local uint64) []piece {
	n := len(pieces)
	for n > 0 && pieces[n-1].Size < smallBytes && pieces[n-1].First > local {
		n--
	}
	if len(pieces)-n < maxSmallPieces {
		return pieces
	}
	return pieces[:n]
}

// copyLog adds the checkpoint and the pieces that t.entry lacks.
func (u *upload) copyLog(ctx context.Context, t *task) error {
	hold, e, left := t.log.hold, t.entry, t.bytes
	count := func(n int64) {
		left -= n
		u.update(func(p *uploadProgress) { p.BytesDone += n })
	}
	defer func() { count(left) }()
	if e.Missing != "" {
		return errors.New(e.Missing)
	}
	if e.Base > 0 && e.Checkpoint.Size == 0 {
		checkpoint, err := hold.Checkpoint(e.Base)
		if err != nil {
			return err
		}
		if e.Checkpoint, err = u.add(ctx, checkpoint); err != nil {
			return err
		}
	}
	for e.stored() < e.Last {
		if err := context.Cause(u.packer.ctx); err != nil {
			return err
		}
		first := e.stored() + 1
		frames, last, err := hold.ReadFrames(first, e.Last, pieceBytes)
		if err != nil {
			return err
		}
		x, err := u.add(ctx, frames)
		if err != nil {
			return err
		}
		e.Pieces = append(e.Pieces, piece{x, first, last})
		count(min(int64(len(frames)), left))
		if last < e.Last && u.flushDue() {
			if err := u.flush(ctx, t.storedPart()); err != nil {
				return err
			}
		}
	}
	return nil
}

// add stores content as soon as the rate limit allows it.
func (u *upload) add(ctx context.Context, content []byte) (extent, error) {
	if err := u.participant.writer.throttle.Wait(ctx, int64(len(content))); err != nil {
		return extent{}, err
	}
	u.pendingBytes += len(content)
	return u.packer.add(content), nil
}
