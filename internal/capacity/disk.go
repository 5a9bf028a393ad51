// Package capacity has the rules by which everything that places a replica judges a broker's disk: whether the replica
// fits, and what share of the replicas the broker should hold (docs/design/reassignment.md).
package capacity

import "math"

// Disk describes the disk with a broker's data. The zero value is an unknown disk, on which everything fits.
type Disk struct {
	SizeBytes int64 `json:"size_bytes"`
	FreeBytes int64 `json:"free_bytes"`
	// MarkBytes is the free space below which the broker rejects records (balsa.disk.min.free.bytes).
	MarkBytes int64 `json:"mark_bytes"`
	// Full is true while the broker rejects records. An older broker reports nothing else.
	Full bool `json:"full"`
}

// Disks holds disks by broker ID. A missing broker has an unknown disk.
type Disks map[int32]Disk

// Known reports whether the sizes are known.
func (d Disk) Known() bool { return d.SizeBytes > 0 }

// RoomBytes returns how much moves may copy to the disk. It is negative if even an empty replica should go elsewhere.
//
// The room ends a quarter above the mark, where a full disk begins to accept records again. That margin is for the
// records that arrive during a move.
func (d Disk) RoomBytes() int64 {
	switch {
	case d.Full:
		return -1
	case !d.Known():
		return math.MaxInt64
	}
	mark := min(d.MarkBytes, d.SizeBytes) // The setting may be large enough to overflow.
	return d.FreeBytes - mark - mark/4
}

// Fits reports whether the disk has room for a copy of this size.
func (d Disk) Fits(bytes int64) bool { return bytes <= d.RoomBytes() }

// After returns the disk as it is once it has received more bytes.
func (d Disk) After(bytes int64) Disk {
	d.FreeBytes -= bytes
	return d
}
