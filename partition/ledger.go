package partition

import (
	"context"
	"time"

	"github.com/balsa-broker/balsa/protocol/record"
)

// What a partition does for its ledger beside retention (retain.go).

// captured says of which entry the last checkpoint is, and how large the state machine's part of it was.
type captured struct {
	index uint64
	size  int64
}

// growth is by how many times the size of a ledger the log grows from one checkpoint to the next. So a large ledger costs at most a
// quarter more writes, and a start reads at most that much again.
const growth = 4

// A ledger with few records that are not settled is small again, however large it was: perRecord and perLedger bound its size from above,
// but for consumers. Then segments need not wait for a checkpoint before they go.
const (
	perRecord = 64
	perLedger = 64 << 10
)

// worthCapture says whether the log has grown enough since the last checkpoint for another one. Without a ledger each segment gets one:
// compaction counts on that. applyMu is held.
func (p *Partition) worthCapture() bool {
	if p.ledger == nil {
		return true
	}
	size := min(p.captured.size, perLedger+perRecord*(p.next-p.ledger.Start()))
	n, err := p.log.SizeFrom(p.captured.index + 1)
	return err != nil || n >= growth*size
}

// fillSegment has the leader append a batch without a message when commands alone fill a segment. Segments are named by their first offset,
// so one without a record could not be closed: it would grow without end, and each start would read all of it.
func (p *Partition) fillSegment() {
	if (p.ledger == nil && !p.shared.Load()) || p.log.Recordless() < p.o.Config().SegmentBytes {
		return
	}
	epoch, ok := p.Leading()
	if !ok {
		return
	}
	p.background(func(ctx context.Context) error {
		now := p.o.Now().UnixMilli()
		b := record.BuildFiller(now)
		if p.o.Config().LogAppendTime {
			b.SetLogAppendTime(now)
		}
		o := &op{data: b, acks: 1, inEpoch: epoch, producerID: -1}
		o.ticket.kind = kindBatch
		return p.submit(o, 30*time.Second, ctx.Done()).Result().Err
	})
}
