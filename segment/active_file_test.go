package segment

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/balsa-broker/balsa/internal/invariants"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// testEnv returns the env of a log in /log, whose directory exists.
func testEnv(t *testing.T, disk *crashfs.FS) *env {
	t.Helper()
	testkit.Must(t, vfs.MakeDir(disk, "/log"))
	return &env{o: journalOptions(disk).withDefaults()}
}

// mustViolate checks that f breaks an invariant.
func mustViolate(t *testing.T, what string, f func()) {
	t.Helper()
	if !invariants.Enabled {
		return
	}
	defer func() {
		t.Helper()
		if _, isMessage := recover().(string); !isMessage {
			t.Errorf("%s: no check has failed, want a violated invariant", what)
		}
	}()
	f()
}

// writeBytes appends the buffers, and makes them visible as the view would.
func writeBytes(a *activeFile, fsync bool, bufs ...[]byte) error {
	size := int64(len(bytes.Join(bufs, nil)))
	err := a.write(Config{Fsync: fsync, SegmentBytes: 1 << 20}, &plan{bufs: bufs}, size, len(bufs), nil)
	if err == nil {
		a.seg.size += size
	}
	return err
}

// After any sequence of operations and a power loss:
//   - the file begins with all bytes that were synced;
//   - nothing of a truncated or rolled back append follows them.
func TestActiveFileKeepsWhatItSynced(t *testing.T) {
	for seed := range uint64(100) {
		rnd, disk := rand.New(rand.NewPCG(seed, 0)), crashfs.New(seed)
		a, s := &activeFile{env: testEnv(t, disk)}, &seg{dir: "/log"}
		testkit.Must(t, a.create(s))

		var want []byte
		synced := 0
		for range 1 + rnd.IntN(40) {
			switch rnd.IntN(8) {
			default:
				fsync := rnd.IntN(2) == 0
				first, second := payloadOf(rnd.Uint64(), 1+rnd.IntN(3000)), payloadOf(rnd.Uint64(), 1+rnd.IntN(3000))
				testkit.Must(t, writeBytes(a, fsync, first, second))
				want = append(append(want, first...), second...)
				if fsync {
					synced = len(want)
				}
			case 0:
				testkit.Must(t, a.sync(int64(synced)))
				synced = len(want)
			case 1:
				want = want[:rnd.IntN(len(want)+1)]
				s.size, synced = int64(len(want)), len(want)
				testkit.Must(t, a.truncate(s.size))
			case 2:
				testkit.Must(t, a.releaseSpace())
				size, err := a.f.Size()
				testkit.Must(t, err)
				if size != s.size {
					t.Fatalf("seed %d: released the space, and the file has %d bytes, want %d", seed, size, s.size)
				}
				a.close()
				testkit.Must(t, a.open(s))
			case 3:
				failOnce(disk, crashfs.OpWrite, syscall.ENOSPC)
				if err := writeBytes(a, true, []byte("rolled back")); !isFull(err) || errors.Is(err, ErrFailed) {
					t.Fatalf("seed %d: a write to a full disk returned %v, want ENOSPC and a usable log", seed, err)
				}
				synced = len(want)
			}
		}

		got, err := vfs.ReadFile(disk.Crash(), s.logPath(), 1<<30)
		testkit.Must(t, err)
		if !bytes.HasPrefix(got, want[:synced]) {
			t.Fatalf("seed %d: after a power loss the file's %d bytes lack the %d synced ones", seed, len(got), synced)
		}
		if rest := got[min(len(want), len(got)):]; len(bytes.Trim(rest, "\x00")) > 0 {
			t.Fatalf("seed %d: after a power loss the file has data beyond byte %d, want only zeros", seed, len(want))
		}
	}
}

// failOnce makes the next operation of a kind fail.
func failOnce(disk *crashfs.FS, failing crashfs.Op, err error) {
	disk.SetHook(func(op crashfs.Op, _ string) (result error) {
		if op == failing {
			result, err = err, nil
		}
		return result
	})
}

func TestActiveFileIsNotUsedAfterAFailedSync(t *testing.T) {
	disk := crashfs.New(1)
	a := &activeFile{env: testEnv(t, disk)}
	testkit.Must(t, a.create(&seg{dir: "/log"}))

	failOnce(disk, crashfs.OpSync, syscall.EIO)
	if err := writeBytes(a, true, []byte("lost")); !errors.Is(err, ErrFailed) {
		t.Fatalf("a write whose sync failed returned %v, want ErrFailed", err)
	}
	mustViolate(t, "a sync after a failed sync", func() { _ = a.sync(0) })
	mustViolate(t, "a write after a failed sync", func() { _ = writeBytes(a, false, []byte("more")) })
}

// A truncation can fail after it has dropped the active segment from the view. Closing must then release the file that
// the writer has pinned, not the file of the segment that is now the last one.
func TestClosingAfterAFailedTruncationKeepsRangesReadable(t *testing.T) {
	disk := crashfs.New(1)
	l, err := Open(journalOptions(disk))
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{
		{Index: 1, Term: 1, Type: Noop},
		{Index: 2, Term: 1, Type: Batch, Data: makeBatch(1, 1, nil)},
	}))
	testkit.Must(t, l.Roll())
	r, err := l.ReadIndexes(1, 1, 1)
	testkit.Must(t, err)

	failOnce(disk, crashfs.OpRename, syscall.EIO)
	if err := l.TruncateSuffix(2); !errors.Is(err, ErrFailed) {
		t.Fatalf("a truncation that cannot replace the state file returned %v, want ErrFailed", err)
	}
	l.Abandon()

	if _, err := r.File.ReadAt(make([]byte, r.Len), r.Pos); err != nil {
		t.Errorf("reading a pinned range after the log was closed: %v, want its frame", err)
	}
	r.Release()
}
