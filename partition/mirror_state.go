package partition

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// The commands of a mirrored partition:
//
//	mirrored:   6, the generation of the link (8), the time of completeness in ms (8). Closes the partition
//	note:       7, what is noted (1), the next offset (8), a value (8), a text. Ignored at any other offset
//	copy ended: 8. Nothing more is copied, and markers that abort the open transactions follow
//	promoted:   9. Opens the partition for clients. With a ledger, a byte 1 follows after a failover
const (
	cmdMirrored   = 6
	cmdMirrorNote = 7
	cmdCopyEnded  = 8
	cmdPromoted   = 9

	promotedByFailover = 1
)

// What a note records.
const (
	noteSourceEpoch = 0 // the value is the source's leader epoch of the batches that follow
	noteLost        = 1 // the source has deleted the offsets up to the value
	noteComplete    = 2 // the value is a time in ms at which the source had no further records
	noteIncomplete  = 3 // a tombstone may have been missed
	noteStopped     = 4 // the text says why nothing more is copied
)

const (
	maxStopReason = 1024 // bytes
	// maxListedTxns limits the transactions that the state and a MirrorStatus list.
	maxListedTxns = 100
)

type mirrorPhase uint8

const (
	mirrorOpen    mirrorPhase = iota // clients write
	mirrorCopying                    // the mirror writes
	mirrorEnded                      // only abort markers are written
)

// mirrorState is the replicated state of a partition that is or was mirrored. It is zero for other partitions.
type mirrorState struct {
	generation uint64
	phase      mirrorPhase

	// The batches from the offset epochFrom on have the source's leader epoch in the field epoch. The batch before them
	// has epochBefore. -1 means unknown.
	epoch, epochBefore int32
	epochFrom          int64

	complete   int64 // see MirrorStatus.Complete, in ms
	incomplete int64 // see MirrorStatus.IncompleteFrom
	lost       LostOffsets
	stopped    string

	promotedAt   int64
	aborted      []MirrorTxn // never changed in place
	abortedCount int
}

// LostOffsets describes the offsets that the source deleted before they were copied (rule M5).
type LostOffsets struct {
	From, To int64 // the latest range; To is exclusive
	Total    int64 // the number of offsets in all ranges
}

// MirrorTxn is a transaction that was begun at the source. Brokers exchange it as JSON.
type MirrorTxn struct {
	ProducerID  int64 `json:"producer"`
	FirstOffset int64 `json:"offset"`
}

// MirrorStatus is what a replica's log says about its mirror.
type MirrorStatus struct {
	Generation uint64 // of the last link that has closed the partition; 0 if there was none
	Closed     bool   // the log does not accept clients' batches
	Copying    bool   // the log is closed, and its promotion has not begun
	Start, End int64  // the log start, and the offset after the committed records
	// SourceEpoch is the leader epoch that the last batch had at the source, or -1 if that is not known.
	SourceEpoch int32
	// Complete is the time at which an empty copy began, or a time at which the log had all records of the source.
	Complete time.Time
	// IncompleteFrom is the offset from which tombstones may have been missed (rule M6), or -1.
	IncompleteFrom int64
	Lost           LostOffsets
	Stopped        string // why nothing more is copied, or empty
	// Open lists the oldest open transactions of a closed partition.
	Open []MirrorTxn
	// PromotedAt is the offset at which the copy ended. The records below it are the source's.
	PromotedAt int64
	// Aborted lists the oldest transactions that the promotion has aborted, and AbortedCount counts all of them.
	Aborted      []MirrorTxn
	AbortedCount int
}

// Status returns the applied state. It does not wake the partition.
func (m *Mirror) Status() MirrorStatus {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &m.state
	out := MirrorStatus{Start: m.replica.LogStart(), End: m.applied.next, SourceEpoch: -1, IncompleteFrom: -1}
	if s.generation == 0 {
		return out
	}
	out.Generation, out.Closed, out.Copying = s.generation, s.phase != mirrorOpen, s.phase == mirrorCopying
	out.SourceEpoch, out.Complete = s.epochBelow(m.applied.next), time.UnixMilli(s.complete)
	out.IncompleteFrom, out.Lost, out.Stopped = s.incomplete, s.lost, s.stopped
	out.PromotedAt, out.Aborted, out.AbortedCount = s.promotedAt, slices.Clone(s.aborted), s.abortedCount
	if out.Closed {
		out.Open = listTxns(m.producers.openTxns())
	}
	return out
}

func (m *Mirror) current() mirrorState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state
}

// epochBelow returns the source's leader epoch of the last batch, in a log that ends at the offset next. A leader may
// have failed after it noted an epoch, and before it stored a batch of that epoch.
func (s *mirrorState) epochBelow(next int64) int32 {
	if next > s.epochFrom {
		return s.epoch
	}
	return s.epochBefore
}

// follower returns the ledger if it can be mirrored, and otherwise nil.
func (v *env) follower() Follower {
	f, _ := v.ledger.(Follower)
	return f
}

// ledgerCommand returns what the ledger receives with one of the partition's own commands, or nil. The ledger thus
// changes its role at the same place in the log as the partition (rule M22).
func (v *env) ledgerCommand(payload []byte) []byte {
	switch f := v.follower(); {
	case f == nil || len(payload) == 0:
	case payload[0] == cmdMirrored:
		return f.Closed()
	case payload[0] == cmdPromoted:
		return f.Opened(len(payload) > 1)
	}
	return nil
}

func listTxns(open []openTxn) (out []MirrorTxn) {
	for _, t := range open[:min(len(open), maxListedTxns)] {
		out = append(out, MirrorTxn{ProducerID: t.producerID, FirstOffset: t.first})
	}
	return out
}

func encodeMirrored(generation uint64, complete time.Time) []byte {
	return appendInt64s([]byte{cmdMirrored}, int64(generation), complete.UnixMilli())
}

// apply applies one of the commands of this file, whose arguments are in d. The leader has checked that
// the command is valid in this state (see checkMirrorWriter). mu must be held.
func (m *Mirror) apply(command byte, d *binfields.Reader) {
	s := &m.state
	switch command {
	case cmdMirrored:
		generation, at := d.Uint64(), d.Int64()
		if d.Bad {
			return
		}
		*s = mirrorState{generation: generation, phase: mirrorCopying, epoch: -1, epochBefore: -1, incomplete: -1}
		s.complete = at
		m.producers.forget()
	case cmdMirrorNote:
		what, at, value := d.Byte(), d.Int64(), d.Int64()
		d.Bad = d.Bad || what > noteStopped
		if !d.Bad && at == m.applied.next {
			m.applyNote(what, value, string(d.Rest))
		}
	case cmdCopyEnded:
		if s.phase == mirrorCopying {
			s.phase, s.promotedAt = mirrorEnded, m.applied.next
			s.aborted, s.abortedCount = listTxns(m.producers.openTxns()), len(m.producers.openTxns())
		}
	case cmdPromoted:
		if s.phase == mirrorCopying {
			s.promotedAt = m.applied.next
		}
		s.phase = mirrorOpen
		// The IDs are the source's, and a producer of this cluster may get one of them (rule M11).
		m.producers.forget()
	}
}

func (m *Mirror) applyNote(what byte, value int64, text string) {
	s, next := &m.state, m.applied.next
	switch what {
	case noteSourceEpoch:
		s.epochBefore = s.epochBelow(next)
		s.epoch, s.epochFrom = int32(value), next
	case noteLost:
		if s.lost.Total > 0 && s.lost.From == next { // an earlier leader did not store the gap after its note
			s.lost.Total -= s.lost.To - s.lost.From
		}
		s.lost = LostOffsets{From: next, To: value, Total: s.lost.Total + value - next}
		s.epoch, s.epochBefore = -1, -1 // no record is left to compare with the source
		m.producers.forget()            // rule M5
	case noteComplete:
		s.complete = value
	case noteIncomplete:
		if s.incomplete < 0 {
			s.incomplete = next
		}
	case noteStopped:
		s.stopped = text
	}
}

const mirrorSectionVersion = 1

// encode returns the mirror's section of a checkpoint, or nil if the partition has never been mirrored:
//
//	offset size field
//	     0    1 version = 1
//	     1    1 phase: 0 open for clients, 1 copying, 2 the copy has ended
//	     2    8 generation
//	    10    8 source epoch, 8 source epoch before it, 8 offset at which the former begins
//	    34    8 time of completeness in ms, 8 offset from which tombstones may be missing or -1
//	    50    8 first and 8 next offset of the last lost range, 8 number of all lost offsets
//	    74    8 offset of the promotion, 8 number of transactions that it aborted
//	    90    4 number of listed transactions, each: 8 producer ID, 8 first offset
//	          4 length, and that many bytes of the reason why the copy has stopped
func (s *mirrorState) encode() []byte {
	if s.generation == 0 {
		return nil
	}
	b := appendInt64s([]byte{mirrorSectionVersion, byte(s.phase)}, int64(s.generation),
		int64(s.epoch), int64(s.epochBefore), s.epochFrom, s.complete, s.incomplete,
		s.lost.From, s.lost.To, s.lost.Total, s.promotedAt, int64(s.abortedCount))
	b = binary.BigEndian.AppendUint32(b, uint32(len(s.aborted)))
	for _, t := range s.aborted {
		b = appendInt64s(b, t.ProducerID, t.FirstOffset)
	}
	return appendBytes(b, []byte(s.stopped))
}

// decodeMirrorState is the inverse of mirrorState.encode.
func decodeMirrorState(b []byte) (mirrorState, error) {
	if len(b) == 0 {
		return mirrorState{}, nil
	}
	d := binfields.Reader{Rest: b}
	if version := d.Byte(); version != mirrorSectionVersion {
		return mirrorState{}, fmt.Errorf("%w: version %d of the mirror's state", errBadCheckpoint, version)
	}
	s := mirrorState{
		phase: mirrorPhase(d.Byte()), generation: d.Uint64(),
		epoch: int32(d.Int64()), epochBefore: int32(d.Int64()), epochFrom: d.Int64(),
		complete: d.Int64(), incomplete: d.Int64(),
		lost:       LostOffsets{From: d.Int64(), To: d.Int64(), Total: d.Int64()},
		promotedAt: d.Int64(), abortedCount: int(d.Int64()),
	}
	for range d.Count(uint64(d.Uint32()), 16) {
		s.aborted = append(s.aborted, MirrorTxn{ProducerID: d.Int64(), FirstOffset: d.Int64()})
	}
	s.stopped = string(d.Bytes(int(d.Uint32())))
	if d.Bad || len(d.Rest) > 0 || s.generation == 0 || s.phase > mirrorEnded {
		return mirrorState{}, fmt.Errorf("%w: the mirror's state", errBadCheckpoint)
	}
	return s, nil
}
