package partition

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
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
func (a *applier) applyCommand(payload []byte, needed int64) (ended []record.Batch, err error) {
	if len(payload) == 0 {
		return nil, fmt.Errorf("%w: empty command", ErrCorrupt)
	}
	d := binfields.Reader{Rest: payload[1:]}
	switch payload[0] {
	case cmdLogStart:
		// A record below the offset may have been requeued since the leader decided.
		offset := min(d.Int64(), needed)
		if !d.Bad {
			a.moveLogStart(offset)
		}
	case cmdExpire:
		ids := binfields.Reader{Rest: d.Bytes(8 * int(d.Uint32()))}
		decided := int64(0)
		if len(d.Rest) > 0 {
			decided = d.Int64()
		}
		for !d.Bad && len(ids.Rest) > 0 {
			ended = a.producers.expire(ids.Int64(), decided, a.state.next, ended)
		}
	case cmdRestored:
		ended = a.applyRestored()
	case cmdHorizon, cmdPurge:
		a.compactor.apply(payload[0], &d)
	case cmdMirrored, cmdMirrorNote, cmdCopyEnded, cmdPromoted:
		a.mirror.apply(payload[0], &d)
	default:
		return nil, fmt.Errorf("%w: command %d", ErrCorrupt, payload[0])
	}
	if d.Bad {
		return nil, fmt.Errorf("%w: short command %d", ErrCorrupt, payload[0])
	}
	return ended, nil
}

// applyTierCommand applies a command for which isTierCommand is true.
func (a *applier) applyTierCommand(e segment.Entry) error {
	var objects []tiered.Object
	var err error
	if e.Payload[0] != cmdUntiered {
		objects, err = tiered.ParseList(e.Payload[1:])
	} else if len(e.Payload) != 9 {
		err = fmt.Errorf("%d bytes", len(e.Payload))
	}
	if err != nil {
		return fmt.Errorf("%w: command %d: %w", ErrCorrupt, e.Payload[0], err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if e.Payload[0] == cmdUntiered {
		a.moveLogStart(int64(binary.BigEndian.Uint64(e.Payload[1:])))
	}
	if a.tier.apply(e, objects, a.state.next) {
		a.watches.mark()
	}
	return nil
}

// moveLogStart advances the replicated log start, and drops the state below it. mu must be held.
func (a *applier) moveLogStart(offset int64) {
	if offset > a.logStart.Load() {
		a.logStart.Store(min(offset, a.state.next))
		a.producers.pruneAborts(a.logStart.Load())
		a.tier.prune()
		a.watches.mark()
	}
}

// applyRestored forgets all producers, because their sequence numbers and epochs have moved on since the backup, and
// their IDs may belong to another cluster. A mirrored partition becomes an ordinary one. It returns markers as
// applyCommand does. mu must be held.
func (a *applier) applyRestored() (ended []record.Batch) {
	a.mirror.state = mirrorState{}
	for _, id := range slices.Sorted(maps.Keys(a.producers.unpacked())) {
		ended = a.producers.expire(id, math.MaxInt64, a.state.next, ended)
	}
	return ended
}
