package partition

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/protocol/record"
)

// A Command frame's payload begins with what it is for. The partition's own commands are decisions of the leader
// (retention, expiry); applying them is pure.
//
//	machine:  0, then the state machine's own bytes
//	logStart: 1, then the offset (8)
//	forget:   2, then the number of producer ids (4) and that many ids (8 each), then an offset (8): none of them has a
//	          transaction open that began below (commands of older versions end before it)
//	compacted: 3, then the offset that every replica has compacted past (8), and since when, ms (8)
//	purge:    4, then such an offset (8): tombstones and markers below may go
//	shares:   5, then an index (varint), then a frame of the share groups. The entries of this kind up to that index are obsolete
const (
	cmdMachine  = 0
	cmdLogStart = 1
	cmdForget   = 2
	cmdMark     = 3
	cmdPurge    = 4
	cmdShares   = 5
)

func encodeLogStart(offset int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{cmdLogStart}, uint64(offset))
}

func encodeForget(ids []int64, decided int64) []byte {
	b := binary.BigEndian.AppendUint32([]byte{cmdForget}, uint32(len(ids)))
	for _, id := range ids {
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	return binary.BigEndian.AppendUint64(b, uint64(decided))
}

func encodePurgeMark(offset int64, at time.Time) []byte {
	b := binary.BigEndian.AppendUint64([]byte{cmdMark}, uint64(offset))
	return binary.BigEndian.AppendUint64(b, uint64(at.UnixMilli()))
}

func encodePurge(offset int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{cmdPurge}, uint64(offset))
}

// applyCommand takes in a committed command of the partition. ended are markers that are missing in this replica's
// log, for the state machine. The log start does not pass needed (rule Q13). p.mu is held.
func (p *Partition) applyCommand(payload []byte, needed int64) (ended []record.Batch, err error) {
	if len(payload) == 0 {
		return nil, fmt.Errorf("%w: empty command", ErrCorrupt)
	}
	d := fields.Reader{Rest: payload[1:]}
	switch payload[0] {
	case cmdLogStart:
		offset := min(d.Int64(), needed) // a record below may have been made ready again since this was decided
		if !d.Bad && offset > p.logStart.Load() {
			p.logStart.Store(min(offset, p.next))
			p.txns.prune(p.logStart.Load())
		}
	case cmdForget:
		ids := fields.Reader{Rest: d.Bytes(8 * int(d.Uint32()))}
		decided := int64(0)
		if len(d.Rest) > 0 {
			decided = d.Int64()
		}
		for !d.Bad && len(ids.Rest) > 0 {
			ended = p.forgetProducer(ids.Int64(), decided, ended)
		}
	case cmdMark:
		if offset, at := d.Int64(), d.Int64(); !d.Bad && offset > p.purge.horizon {
			p.purge.pending, p.purge.at = offset, at
		}
	case cmdPurge:
		if offset := d.Int64(); !d.Bad && offset == p.purge.pending {
			p.purge = purge{horizon: offset}
		}
	default:
		return nil, fmt.Errorf("%w: command %d", ErrCorrupt, payload[0])
	}
	if d.Bad {
		return nil, fmt.Errorf("%w: short command %d", ErrCorrupt, payload[0])
	}
	return ended, nil
}

// forgetProducer: one that wrote after the leader had decided, at offset decided or above, stays. A transaction that was begun below was
// ended by a marker. A replica that has it open got its batch from a replica on which something was left of it, and what follows from
// another, whose compaction had let the marker go, as it may once the producer is forgotten. Nothing of an aborted transaction is left
// where the marker may go, so it was committed. mu is held.
func (p *Partition) forgetProducer(id, decided int64, ended []record.Batch) []record.Batch {
	s := p.producers[id]
	if s == nil || s.txnFirst >= decided || decided > 0 && s.n > 0 && s.batches[s.n-1].offset >= decided {
		return ended
	}
	if s.txnFirst >= 0 {
		p.txns.end(id, s.txnFirst, p.next, false)
		s.txnFirst = -1
		ended = append(ended, record.BuildControl(id, s.epoch, s.lastTime, true, s.coordinator))
	}
	s.known, s.epoch, s.n, s.coordinator, s.lastTime = false, 0, 0, -1, -1
	if len(s.inflight) == 0 {
		p.dropProducer(id, s)
	}
	return ended
}
