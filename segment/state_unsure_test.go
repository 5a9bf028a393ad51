package segment

import (
	"errors"
	"syscall"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// failNamed makes file replacements fail after the rename has taken effect. The result reports whether that has
// happened.
func failNamed(fs *crashfs.FS) *bool {
	renamed := new(bool)
	fs.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpRename {
			*renamed = true
		}
		if op == crashfs.OpSyncDir && *renamed {
			return syscall.EIO
		}
		return nil
	})
	return renamed
}

// Replacing the state file fails after the rename. A later truncation must replace it again, or it would describe
// removed entries.
func TestRule9StateUnsure(t *testing.T) {
	fs := crashfs.New(1)
	o := journalOptions(fs)
	l, err := Open(o)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}, {Index: 2, Term: 1, Type: Batch, Data: makeBatch(1, 1000, make([]byte, 100))}}))
	renamed := failNamed(fs)
	testkit.Must(t, l.Roll())
	fs.SetHook(nil)
	if !*renamed {
		t.Fatal("no state was written")
	}
	testkit.Must(t, l.TruncateSuffix(2))
	o.FS = fs.Kill()
	l, err = Open(o)
	testkit.Must(t, err)
	if l.LastIndex() != 1 {
		t.Fatalf("the log ends at %d", l.LastIndex())
	}
}

// Only the state file knows whether a compaction's new file is current. While it is unreadable, the log does not open,
// and nothing is deleted.
func TestStateUnreadableAfterASwap(t *testing.T) {
	fs := crashfs.New(1)
	o := journalOptions(fs)
	l, err := Open(o)
	testkit.Must(t, err)
	appendFive(t, l, 100)
	testkit.Must(t, l.Roll())
	testkit.Must(t, l.Close())
	left := "/log/" + segmentName(0) + logSuffix + cleanedSuffix
	testkit.Must(t, vfs.WriteFile(fs, "/log", left, []byte("x")))
	fs.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpRead && name == l.state.path() {
			return syscall.EIO
		}
		return nil
	})
	if _, err := Open(o); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	fs.SetHook(nil)
	if _, err := fs.Stat(left); err != nil {
		t.Fatal(err)
	}
	_, err = Open(o)
	testkit.Must(t, err)
}

// A switch to Fsync fails after its state file was renamed, and is then reverted. Later unsynced appends must not count
// as synced after a power loss.
func TestRule13StateUnsure(t *testing.T) {
	fs := crashfs.New(1)
	cfg := Config{}
	o := journalOptions(fs)
	o.Config = func() Config { return cfg }
	l, err := Open(o)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
	renamed := failNamed(fs)
	cfg.Fsync = true
	if err := l.ApplyPolicy(); err == nil || !*renamed {
		t.Fatalf("the switch did not fail: %v", err)
	}
	fs.SetHook(nil)
	cfg.Fsync = false
	testkit.Must(t, l.Append([]NewEntry{{Index: 2, Term: 1, Type: Noop}}))
	o.FS, o.BootID = fs.Crash(), "boot-2"
	l, err = Open(o)
	testkit.Must(t, err)
	if !l.Recovery().Unsynced {
		t.Fatal("the log passes for synced")
	}
}
