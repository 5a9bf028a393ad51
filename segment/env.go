package segment

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/internal/loglevel"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// env is what the parts of a log share: the options, and the failure that stops all of them from writing.
type env struct {
	o    Options
	name string // the log's name in the journal; empty if it is not journaled

	failed error       // guarded by Log.wmu
	broken atomic.Bool // failed is set, or is about to be set
}

// withDefaults fills in the unset options.
func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	if o.Sync == nil {
		o.Sync = NewSyncer(0)
	}
	o.Logger = loglevel.For(cmp.Or(o.Logger, slog.Default()), loglevel.Storage)
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Config == nil {
		o.Config = func() Config { return Config{Fsync: true} }
	}
	o.BootID = cmp.Or(o.BootID, bootID())
	return o
}

// config returns the current settings with Kafka's defaults filled in.
func (e *env) config() Config {
	c := e.o.Config()
	if c.SegmentBytes <= 0 {
		c.SegmentBytes = 1 << 30
	}
	if c.SegmentAge <= 0 {
		c.SegmentAge = 7 * 24 * time.Hour
	}
	if c.IndexIntervalBytes <= 0 {
		c.IndexIntervalBytes = 4096
	}
	c.FileDeleteDelay = max(c.FileDeleteDelay, 0)
	return c
}

// fail makes the log reject all further writes (safety rule 8), and returns the error for the caller. Log.wmu
// must be held.
func (e *env) fail(what string, err error) error {
	e.broken.Store(true)
	if e.failed == nil {
		e.failed = fmt.Errorf("%s: %w", what, err)
		e.distrust()
		e.o.Logger.Error("log accepts no more appends", "dir", e.o.Dir, "doing", what, "error", err)
	}
	return fmt.Errorf("%w: %w", ErrFailed, e.failed)
}

// distrust creates a file that warns the next Open of a failed write or sync. After such a failure, the page cache may
// show entries as written although they never reached the disk (safety rule 8). Open then rewrites everything that is
// not known to be durable. The file need not be durable, because a reboot clears the page cache. If the file cannot be
// created, other writes are unlikely to succeed either.
func (e *env) distrust() {
	f, err := e.o.FS.OpenFile(e.distrustPath(), os.O_RDWR|os.O_CREATE, 0o644)
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		e.o.Logger.Error("cannot record that the log failed", "dir", e.o.Dir, "error", err)
	}
}

func (e *env) distrustPath() string { return filepath.Join(e.o.Dir, "distrust") }

// journalName returns the log's name in the journal, or "" if there is no journal or the log lies outside its root.
func (e *env) journalName() string {
	j := e.o.Sync.journal
	if j == nil {
		return ""
	}
	return j.nameOf(e.o.Dir)
}

// forgetJournaled durably drops the log's journal records. All data that is still wanted must be synced in the log's
// own files.
func (e *env) forgetJournaled() error {
	if e.name == "" {
		return nil
	}
	return e.o.Sync.journal.forget(e.name)
}
