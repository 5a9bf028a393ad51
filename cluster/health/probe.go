package health

import (
	"context"
	"os"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// DiskProbe finds a hung disk, even if the broker writes nothing else. The zero value is ready to use.
type DiskProbe struct {
	// Hung is set by Tick while a write of the probe is overdue.
	Hung atomic.Bool
	// Stalled is set earlier than Hung. It is too soon to replace the broker, but nothing should rely on its disk.
	Stalled atomic.Bool

	// waited is how long the running write has taken, or nil. Only Tick uses the duration.
	waited atomic.Pointer[time.Duration]
}

// Run overwrites and syncs one byte of a file at intervals, until ctx ends. It ignores errors: a disk that returns one
// does not hang, and the components that need the disk handle their own errors.
func (p *DiskProbe) Run(ctx context.Context, fsys vfs.FS, path string, interval time.Duration) {
	var file vfs.File
	for count := byte(0); ; count++ {
		p.waited.Store(new(time.Duration))
		if file == nil {
			if opened, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
				file = opened
			}
		}
		if file != nil {
			_, _ = file.WriteAt([]byte{count}, 0)
			_ = file.Sync()
		}
		p.waited.Store(nil)
		if retry.Sleep(ctx, interval) != nil {
			break
		}
	}
	if file != nil {
		_ = file.Close()
	}
}

// Tick records that an interval has passed, and updates Hung and Stalled. Only one goroutine may call it.
func (p *DiskProbe) Tick(interval, limit time.Duration) {
	waited := p.waited.Load()
	if waited != nil {
		*waited += interval
	}
	p.Stalled.Store(waited != nil && *waited > limit*2/5)
	p.Hung.Store(waited != nil && *waited > limit)
}
