package partition

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/protocol/record"
)

// The first byte of a Command frame's payload is the command type. The leader decides on the partition's own commands
// (retention, producer expiry), and applying them is deterministic.
//
//	machine:  0, the state machine's own bytes
//	logStart: 1, the new log start (8)
//	expire:   2, number of producer IDs (4), the IDs (8 each), the next offset when the leader decided (8). None of
//	          these producers had an open transaction then. Older versions omit the offset
//	horizon:  3, an offset that every replica has compacted past (8), the time of that observation in ms (8)
//	purge:    4, the same offset (8): tombstones and markers below it may be removed
//	shares:   5, an index (varint), a frame of the share groups. Share commands up to that index are obsolete
const (
	cmdMachine  = 0
	cmdLogStart = 1
	cmdExpire   = 2
	cmdHorizon  = 3
	cmdPurge    = 4
	cmdShares   = 5
)

func encodeLogStart(offset int64) []byte { return appendInt64s([]byte{cmdLogStart}, offset) }

func encodeExpire(ids []int64, decided int64) []byte {
	b := binary.BigEndian.AppendUint32([]byte{cmdExpire}, uint32(len(ids)))
	return appendInt64s(appendInt64s(b, ids...), decided)
}

func encodeHorizon(offset int64, at time.Time) []byte {
	return appendInt64s([]byte{cmdHorizon}, offset, at.UnixMilli())
}

func encodePurge(offset int64) []byte { return appendInt64s([]byte{cmdPurge}, offset) }

// applyCommand applies one of the partition's own commands. The argument needed is the lowest offset that the Ledger
// still needs, and the log start never moves past it (rule Q13). The result lists transaction markers that are missing
// from this replica's log, which the caller passes to the state machine. mu must be held.
func (p *Partition) applyCommand(payload []byte, needed int64) (ended []record.Batch, err error) {
	if len(payload) == 0 {
		return nil, fmt.Errorf("%w: empty command", ErrCorrupt)
	}
	d := binfields.Reader{Rest: payload[1:]}
	switch payload[0] {
	case cmdLogStart:
		// A record below the offset may have been requeued since the leader decided.
		offset := min(d.Int64(), needed)
		if !d.Bad {
			p.moveLogStart(offset)
		}
	case cmdExpire:
		ids := binfields.Reader{Rest: d.Bytes(8 * int(d.Uint32()))}
		decided := int64(0)
		if len(d.Rest) > 0 {
			decided = d.Int64()
		}
		for !d.Bad && len(ids.Rest) > 0 {
			ended = p.expireProducer(ids.Int64(), decided, ended)
		}
	case cmdRestored:
		ended = p.applyRestored()
	case cmdHorizon:
		if offset, at := d.Int64(), d.Int64(); !d.Bad && offset > p.state.purge.horizon {
			p.state.purge.pending, p.state.purge.at = offset, at
		}
	case cmdPurge:
		if offset := d.Int64(); !d.Bad && offset == p.state.purge.pending {
			p.state.purge = purge{horizon: offset}
		}
	case cmdMirrored, cmdMirrorNote, cmdCopyEnded, cmdPromoted:
		p.applyMirrorCommand(payload[0], &d)
	default:
		return nil, fmt.Errorf("%w: command %d", ErrCorrupt, payload[0])
	}
	if d.Bad {
		return nil, fmt.Errorf("%w: short command %d", ErrCorrupt, payload[0])
	}
	return ended, nil
}

// expireProducer removes a producer's state, unless the producer has written since the leader decided to expire it. The
// argument decided is the log's next offset at the time of that decision. mu must be held.
//
// On the leader, all of the producer's earlier transactions had ended. A transaction can still be open here if this
// replica received its batch from one leader, and the following entries from another leader that had already compacted
// the marker away. Compaction removes an abort marker only when no record of the transaction is left, so this
// transaction was committed. expireProducer then appends a commit marker to the slice ended.
func (p *Partition) expireProducer(id, decided int64, ended []record.Batch) []record.Batch {
	s := p.state.producers[id]
	if s == nil || s.txnFirst >= decided || decided > 0 && s.n > 0 && s.batches[s.n-1].offset >= decided {
		return ended
	}
	if s.txnFirst >= 0 {
		p.state.txns.end(id, s.txnFirst, p.state.next, false)
		s.txnFirst = -1
		ended = append(ended, record.BuildControl(id, s.epoch, s.lastTime, true, s.coordinator))
	}
	s.known, s.epoch, s.n, s.coordinator, s.lastTime = false, 0, 0, -1, -1
	if len(s.inflight) == 0 {
		p.dropProducer(id, s)
	}
	return ended
}
