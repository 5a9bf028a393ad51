package storage

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/capacity"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Disk monitors free space on the data disk. Produce requests are rejected when free space falls below a threshold
// (the field mark), and accepted again at 125 % of the threshold (safety rule 14). Other work continues, and leadership
// moves to brokers that have space (see Balancer). Near the threshold, appends trigger additional checks, because a
// fast producer could fill the disk between two periodic checks.
type Disk struct {
	fs        vfs.FS
	dir       string
	minFree   func(total int64) int64
	full      atomic.Bool
	tight     atomic.Bool // free space is within lowSpaceMargin of the threshold
	reserved  atomic.Bool // followers must reject client records; see checkLocked
	exhausted atomic.Bool // free space is below an eighth of the threshold
	checkedAt atomic.Int64
	fullSince atomic.Int64 // when the disk was first found full

	free, total, mark atomic.Int64 // as of the last check

	mu sync.Mutex // serializes checks
}

// NewDisk returns the monitor of the disk that holds dir. The function minFree returns the threshold for a disk of the
// given size, or 0 to disable it. Nothing is known about the disk before the first call of Check.
func NewDisk(fsys vfs.FS, dir string, minFree func(total int64) int64) *Disk {
	return &Disk{fs: fsys, dir: dir, minFree: minFree}
}

const (
	diskCheckTight = 10 * time.Millisecond
	lowSpaceMargin = 1 << 30
	// reserveAfter is how long a disk must be full before followers reject client records. In that time, leaders learn
	// that the disk is full and followers store the entries in flight.
	reserveAfter = time.Second
	// exhaustedShare divides the threshold into the free space below which a follower stores no client records at all.
	exhaustedShare = 8
)

// IsFull reports whether produce requests must be rejected.
func (d *Disk) IsFull() bool {
	if d.tight.Load() && time.Now().UnixNano()-d.checkedAt.Load() >= int64(diskCheckTight) && d.mu.TryLock() {
		_, _, _ = d.checkLocked() // the periodic check reports errors
		d.mu.Unlock()
	}
	return d.full.Load()
}

// IsTight reports whether space is too low for preallocation.
func (d *Disk) IsTight() bool { return d.tight.Load() }

// NeedsSpace reports whether optional space should be freed. Its margin is half that of IsTight, so that the freed
// space is not allocated again at once.
func (d *Disk) NeedsSpace() bool {
	return d.IsTight() && d.free.Load() < d.mark.Load()+lowSpaceMargin/2
}

// ReserveLeft returns how many bytes the followers may still use for records that block their groups.
func (d *Disk) ReserveLeft() int64 { return d.free.Load() - d.mark.Load()/exhaustedShare }

// Check measures the free space now.
func (d *Disk) Check() (full bool, free uint64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.checkLocked()
}

// checkLocked measures the free space and updates the flags. A full disk counts as full until free space reaches 125 %
// of the threshold.
//
// When free space falls below half of the threshold, followers reject client records (d.reserved). This keeps enough
// space for this broker to become leader if another broker fails. The rejection begins only after the disk has been
// full for reserveAfter. Otherwise commands, including retention commands, would be stuck behind records that are in
// flight.
func (d *Disk) checkLocked() (full bool, free uint64, err error) {
	defer func() {
		d.reserved.Store(d.full.Load() && d.free.Load() < d.mark.Load()/2 &&
			d.checkedAt.Load()-d.fullSince.Load() >= int64(reserveAfter))
	}()
	d.checkedAt.Store(time.Now().UnixNano())
	if !d.full.Load() {
		d.fullSince.Store(d.checkedAt.Load()) // in case this check finds the disk full
	}
	free, total, err := d.fs.Free(d.dir)
	if err != nil {
		return d.full.Load(), 0, err
	}
	mark := d.minFree(int64(total))
	d.tight.Store(int64(free) < mark+lowSpaceMargin)
	d.exhausted.Store(int64(free) < mark/exhaustedShare)
	d.free.Store(int64(free))
	d.total.Store(int64(total))
	d.mark.Store(mark)
	switch {
	case mark <= 0:
		d.full.Store(false)
	case int64(free) < mark:
		d.full.Store(true)
	case int64(free) >= mark+mark/4:
		d.full.Store(false)
	}
	return d.full.Load(), free, nil
}

// Watch checks the free space frequently while the disk is nearly full. Appends on followers do not trigger a check,
// and a fast producer could fill the disk between two periodic checks.
func (d *Disk) Watch(ctx context.Context, idle time.Duration) {
	for {
		wait := idle
		if d.tight.Load() {
			wait = min(idle, diskCheckTight)
		}
		if retry.Sleep(ctx, wait) != nil {
			return
		}
		if d.tight.Load() {
			_, _, _ = d.Check() // the periodic check reports errors
		}
	}
}

// LastChecked returns this broker's disk as of the last check. It never waits for the disk.
func (d *Disk) LastChecked() capacity.Disk {
	return capacity.Disk{
		SizeBytes: d.total.Load(), FreeBytes: d.free.Load(), MarkBytes: d.mark.Load(), Full: d.full.Load(),
	}
}

// Measure returns this broker's disk as it is now.
func (d *Disk) Measure() capacity.Disk {
	_, _, _ = d.Check() // the periodic check reports errors
	return d.LastChecked()
}

// Shortage returns how many bytes should be freed so that the disk stays well clear of being full (safety rule 14).
func (d *Disk) Shortage() int64 {
	mark := max(d.mark.Load(), 0)
	return max(mark+mark/4+min(lowSpaceMargin, d.total.Load()/4)-d.free.Load(), 0)
}

// FoundFull is IsFull as of the last check. It never waits for the disk.
func (d *Disk) FoundFull() bool { return d.full.Load() }

// Reserved returns the flag that makes followers reject client records. The caller must only read it.
func (d *Disk) Reserved() *atomic.Bool { return &d.reserved }

// Exhausted returns the flag that keeps followers from storing any client records, even those that block their groups.
// The caller must only read it.
func (d *Disk) Exhausted() *atomic.Bool { return &d.exhausted }
