// Package segment stores the log of one partition replica, in segment files that serve as both the Raft log and the
// Kafka log. append.go writes the records, and syncer.go makes them durable.
package segment

import (
	"errors"
	"log/slog"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// Type is the type of an entry. Only a batch occupies Kafka offsets. Every other type has just a Raft index, is stored
// as a reserved frame, and is never sent to a client.
type Type uint8

const (
	Batch Type = iota + 1
	Noop
	Barrier
	Configuration // Payload is from raft.EncodeConfiguration
	Void          // an empty placeholder for a rejected append (safety rule 15)
	Command       // a state machine command, which is the Payload
	Gap           // replaces compacted entries Index..Last() and their offsets: see GapInfo
)

var (
	// ErrNotFound means that the index or offset is outside the log.
	ErrNotFound = errors.New("segment: not in the log")
	// ErrCorrupt means that durable data failed verification. The replica must stop serving (safety rule 12).
	ErrCorrupt = errors.New("segment: corrupt")
	// ErrClosed means that the log is closed.
	ErrClosed = errors.New("segment: closed")
	// ErrFailed means that a write or sync has failed. The log rejects appends until it is reopened (safety rule 8).
	ErrFailed = errors.New("segment: failed")
	// ErrInvalid means that the entries passed to Append do not continue the log. Nothing was written.
	ErrInvalid = errors.New("segment: invalid append")
)

// Entry describes one entry without its records.
type Entry struct {
	Index, Term uint64
	Type        Type
	// BaseOffset is the offset of a batch's first record. For other types it is the offset of the next record.
	BaseOffset int64
	// NextOffset is BaseOffset plus the number of offsets that the entry occupies.
	NextOffset int64
	// Size is the number of bytes on disk.
	Size int
	// Payload is the payload of an entry that is not a batch. It is nil for a batch.
	Payload []byte
	// Header is the first record.HeaderSize bytes of a batch, and nil for other types.
	Header []byte

	gapLast, gapTerm uint64 // the index and term of a gap's last entry
}

// NewEntry is an entry to append. Append writes the base offset and leader epoch into a batch's Data in place.
type NewEntry struct {
	Index, Term uint64
	Type        Type
	Data        []byte // the whole batch, or the payload of any other type of entry
	// Stamped means that a leader has already set the batch's base offset and epoch. Append then verifies them instead
	// of setting them.
	Stamped bool
}

// Options configure a Log.
type Options struct {
	FS     vfs.FS
	Dir    string // created by Open if necessary
	Sync   *Syncer
	Logger *slog.Logger
	// Config returns the current settings, which may change while the log is open.
	Config func() Config
	Now    func() time.Time
	// DurableIndex is an index that the persisted high watermark shows to have been durable. Open fails with ErrCorrupt
	// if the log ends before it (safety rule 12).
	DurableIndex uint64
	// ManyCommands is for logs with about as many commands as batches, such as a queue's. The log then does not track
	// the positions of commands in memory, and Log.Type reports a command as a Batch. The state file gets format
	// version 3, which older releases cannot read.
	ManyCommands bool
	// BootID overrides the system's boot ID, for crash tests.
	BootID string
}

// Config is the part of a topic's configuration that affects segments. Zero sizes and a zero age select Kafka's
// defaults.
type Config struct {
	SegmentBytes       int64
	SegmentAge         time.Duration
	IndexIntervalBytes int
	// Fsync makes Append wait until its bytes are durable. Otherwise they are synced in the background.
	Fsync bool
	// FileDeleteDelay is how long a deleted segment's file stays under its .deleted name.
	FileDeleteDelay time.Duration
	// DiskTight means that the disk is nearly full, so space is preallocated in the smallest chunks.
	DiskTight bool
	// Idle means that the log is about to be suspended, so no space is preallocated.
	Idle bool
}

// Range is a sequence of whole frames in one file. The file stays open until Release, even if the segment is deleted or
// compacted. For truncations, see TruncateSuffix.
type Range struct {
	File      vfs.File
	Pos       int64
	Len       int
	Release   func() // call exactly once
	First     uint64 // Raft index of the first frame
	Last      uint64
	NextIndex uint64
	// NextOffset is the offset after the last frame.
	NextOffset int64

	offset int64 // the offset of the first record in or after the first frame
}
