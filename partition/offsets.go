package partition

import "context"

// EpochEnd answers OffsetForLeaderEpoch on the serving leader, from committed entries. It returns the largest known
// epoch <= epoch and its end offset (for deleted epochs, see segment.Log.EpochEnd), or -1, -1 for a future epoch.
//
// An end offset below the high watermark is final. Any other answer may make a consumer rewind, so a majority must
// first confirm that this replica still leads (safety rule 16).
func (p *Partition) EpochEnd(ctx context.Context, epoch int32) (int32, int64, error) {
	if _, err := p.serving(); err != nil {
		return -1, -1, err
	}
	e, end, sure := p.epochEnd(epoch)
	if sure {
		return e, end, nil
	}
	if err := p.VerifyLeader(ctx); err != nil {
		return -1, -1, err
	}
	e, end, _ = p.epochEnd(epoch)
	return e, end, nil
}

// epochEnd computes the answer of EpochEnd from the local state. The result sure is true if every leader would give the
// same answer.
func (p *Partition) epochEnd(epoch int32) (e int32, end int64, sure bool) {
	hw := p.HighWatermark()
	if now, ok := p.Leading(); ok {
		if epoch == now || p.sleep.appointedSince(now, epoch) {
			return epoch, hw, false
		}
		if epoch > now {
			return -1, -1, false
		}
	}
	e, end = p.records.EpochEnd(epoch)
	if e < 0 {
		return -1, -1, false
	}
	// If an epoch's records are deleted, its end offset is reported as the log start, which is only an estimate.
	return e, min(end, hw), end < hw && end > p.LocalStart()
}

// OffsetForTime finds the first record below the high watermark with timestamp >= ts. If there is none, it returns
// offset -1 after a majority has confirmed the leadership (safety rule 16). It may wait for the object store.
func (p *Partition) OffsetForTime(ctx context.Context, ts int64) (offset, timestamp int64, epoch int32, err error) {
	return p.search.offsetForTime(ctx, ts)
}

// OffsetForMaxTime answers ListOffsets -3: the first record with the largest timestamp below the high watermark. It may
// wait for the object store.
func (p *Partition) OffsetForMaxTime(ctx context.Context) (offset, timestamp int64, epoch int32, err error) {
	return p.search.offsetForMaxTime(ctx)
}
