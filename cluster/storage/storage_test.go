package storage

import (
	"errors"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/segment"
)

// The journal is switched off for the next start, at which the disk does not yet take what it left of a log. The log
// opens with it when it does.
func TestRule10JournalSwitchedOff(t *testing.T) {
	for seed := range uint64(8) {
		fs := crashfs.New(seed)
		start := func(bytes string) (*Store, error) {
			cfg, err := config.NewBroker(map[string]string{"balsa.journal.bytes": bytes})
			if err != nil {
				t.Fatal(err)
			}
			o := Options{FS: fs, DataDir: "/data", JournalFrom: 1}
			n := &Store{opt: o, log: slog.New(slog.NewTextHandler(t.Output(), nil)), syncer: segment.NewSyncer(1)}
			return n, n.OpenJournal(cfg, func() bool { return false })
		}
		open := func(n *Store, boot string) (*segment.Log, error) {
			return segment.Open(segment.Options{
				FS: fs, Dir: "/data/topics/t",
				Sync: n.syncer, BootID: boot, Logger: n.log,
			})
		}
		if err := errors.Join(fs.MkdirAll("/data/topics", 0o755), fs.SyncDir("/data"), fs.SyncDir("/")); err != nil {
			t.Fatal(err)
		}
		n, err := start("65536")
		if err != nil {
			t.Fatal(err)
		}
		l, err := open(n, "boot-1")
		if err != nil {
			t.Fatal(err)
		}
		last := uint64(0)
		for n.syncer.Stats().Journaled < 5 {
			last++
			if err := l.Append([]segment.NewEntry{{
				Index: last, Term: 1, Type: segment.Noop,
				Data: make([]byte, 700),
			}}); err != nil {
				t.Fatal(err)
			}
		}
		fs = fs.Crash()
		fs.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpWrite && strings.HasPrefix(name, "/data/topics/") {
				return syscall.EIO
			}
			return nil
		})
		if n, err = start("0"); err != nil {
			t.Fatal(err)
		}
		if _, err := open(n, "boot-2"); err == nil {
			t.Fatal("it opens without what the journal has")
		}
		fs.SetHook(nil)
		if l, err = open(n, "boot-2"); err != nil || l.LastIndex() != last {
			t.Fatalf("seed %d: want %d entries (%v)", seed, last, err)
		}
		before := n.syncer.Stats().Journaled
		if err := l.Append([]segment.NewEntry{{Index: last + 1, Term: 1, Type: segment.Noop}}); err != nil ||
			n.syncer.Stats().Journaled != before {
			t.Fatalf("a journal that is switched off was used (%v)", err)
		}
	}
}
