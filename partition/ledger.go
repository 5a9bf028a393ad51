package partition

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// This file schedules a ledger's checkpoints, and closes segments that contain only commands.

// captured is the index of the last checkpoint, and the size of the state machine's snapshot in it.
type captured struct {
	index uint64
	size  int64
}

// checkpointGrowth is how much the log must grow between two checkpoints, as a multiple of the ledger's size. So
// checkpoints add at most a quarter to the writes, and a restart replays at most four times the ledger's size.
const checkpointGrowth = 4

// perRecord and perLedger give an upper bound for the size of a ledger's snapshot, not counting its consumers. The
// bound shrinks when a large queue has drained, so the next checkpoint is due sooner, and segments can be deleted
// without waiting for the log to grow.
const (
	perRecord = 64
	perLedger = 64 << 10
)

// worthCapture reports whether the log has grown enough since the last checkpoint. Without a ledger every segment gets
// a checkpoint, which compaction relies on. applyMu must be held.
func (p *Partition) worthCapture() bool {
	if p.ledger == nil {
		return true
	}
	size := min(p.captured.size, perLedger+perRecord*(p.state.next-p.ledger.Start()))
	n, err := p.log.SizeFrom(p.captured.index + 1)
	return err != nil || n >= checkpointGrowth*size
}

// fillSegment makes the leader append a filler batch when a segment is full but contains only commands. Segments are
// named by their first offset, so a segment without a record cannot be closed. It would grow without limit, and every
// restart would read all of it.
func (p *Partition) fillSegment() {
	if (p.ledger == nil && !p.sharesEnabled.Load()) || p.log.RecordlessSize() < p.o.Config().SegmentBytes {
		return
	}
	epoch, ok := p.Leading()
	if !ok || p.Mirrored() { // a mirror has no offset to spare
		return
	}
	p.background(func(ctx context.Context) error {
		now := p.o.Now().UnixMilli()
		b := record.BuildFiller(now)
		if p.o.Config().LogAppendTime {
			b.SetLogAppendTime(now)
		}
		o := &proposal{data: b, acks: 1, inEpoch: epoch, producerID: -1}
		o.ticket.kind = kindBatch
		return p.submit(o, 30*time.Second, ctx.Done()).Result().Err
	})
}
