package segment

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

// testLog opens a log on a crashfs file system, with a no-op of term 1 in it.
func testLog(t testing.TB, fs *crashfs.FS, cfg Config) (*Log, Options, *model) {
	t.Helper()
	o := Options{FS: fs, Dir: "/log", Logger: quiet(), BootID: "boot-1", Config: func() Config { return cfg }, Sync: NewSyncer(0)}
	l, err := Open(o)
	testkit.Must(t, err)
	m := &model{}
	es := []NewEntry{{Index: 1, Term: 1, Type: Noop}}
	m.add(es)
	testkit.Must(t, l.Append(es))
	return l, o, m
}

func batches(m *model, n, size int) []NewEntry {
	var es []NewEntry
	for i := range n {
		es = append(es, NewEntry{Index: m.next() + uint64(i), Term: m.lastTerm(), Type: Batch, Data: makeBatch(2, 1000+int64(i), bytes.Repeat([]byte{byte(i + 1)}, size))})
	}
	return es
}

func mustAppend(t testing.TB, l *Log, m *model, es []NewEntry) {
	t.Helper()
	m.add(es)
	testkit.Must(t, l.Append(es))
}

// An append on a full disk changes nothing. Reads continue, and appends succeed again when there is space (safety rule
// 14).
func TestDiskFull(t *testing.T) {
	for _, space := range []int64{64 << 10, 70_000, 100_000} {
		fs := crashfs.New(1)
		fs.SetSpace(space)
		l, o, m := testLog(t, fs, Config{Fsync: true})
		var err error
		for range 200 {
			es := batches(m, 3, 900)
			if err = l.Append(es); err != nil {
				break
			}
			m.add(es)
		}
		if !errors.Is(err, syscall.ENOSPC) || errors.Is(err, ErrFailed) {
			t.Fatalf("append on a full disk: %v", err)
		}
		verify(t, l, m)
		fs.SetSpace(-1)
		mustAppend(t, l, m, batches(m, 3, 900))
		verify(t, l, m)
		o.FS, o.BootID = fs.Crash(), "boot-2"
		l, err = Open(o)
		testkit.Must(t, err)
		verify(t, l, m)
	}
}

// TestDiskFullRetention: retention is what makes room on a full disk, and the log goes on.
func TestDiskFullRetention(t *testing.T) {
	fs := crashfs.New(1)
	l, o, m := testLog(t, fs, Config{Fsync: true, SegmentBytes: 4000, IndexIntervalBytes: 150})
	for range 20 {
		mustAppend(t, l, m, batches(m, 3, 900))
	}
	fs.SetSpace(fs.Used())
	to := l.Segments()[10].BaseOffset
	testkit.Must(t, l.AdvanceStart(to, 0))
	mustAppend(t, l, m, batches(m, 1, 100))
	if l.StartOffset() != to || l.FirstIndex() == 1 {
		t.Fatalf("the log begins at offset %d, entry %d", l.StartOffset(), l.FirstIndex())
	}
	// No segment has an index that could be deleted, so the log is unchanged and still works.
	fs.SetSpace(-1)
	mustAppend(t, l, m, batches(m, 3, 900))
	for _, s := range l.Segments() {
		testkit.Must(t, vfs.Remove(fs, "/log/"+segmentName(s.BaseOffset)+indexSuffix))
	}
	first := l.FirstIndex()
	fs.SetSpace(fs.Used())
	if err := l.AdvanceStart(l.Segments()[3].BaseOffset, 0); !isFull(err) || l.StartOffset() != to || l.FirstIndex() != first {
		t.Fatalf("%v; the log begins at offset %d", err, l.StartOffset())
	}
	fs.SetSpace(-1)
	mustAppend(t, l, m, batches(m, 1, 100))
	testkit.Must(t, l.AdvanceStart(l.Segments()[3].BaseOffset, 0))
	testkit.Must(t, l.Close())
	_, err := Open(o)
	testkit.Must(t, err)
}

// After a failed sync, appends are rejected, the affected entries are not readable, and the next start finds everything
// acknowledged (safety rules 7 and 8).
func TestFailedSync(t *testing.T) {
	for seed := range uint64(20) {
		fs := crashfs.New(seed)
		l, o, m := testLog(t, fs, Config{Fsync: true})
		mustAppend(t, l, m, batches(m, 5, 700))
		fs.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpSync {
				return syscall.EIO
			}
			return nil
		})
		lost := batches(m, 5, 700)
		if err := l.Append(lost); !errors.Is(err, ErrFailed) || !errors.Is(err, syscall.EIO) {
			t.Fatalf("append with a failing sync: %v", err)
		}
		fs.SetHook(nil)
		verify(t, l, m)
		if err := l.Append(batches(m, 1, 10)); !errors.Is(err, ErrFailed) {
			t.Fatalf("append after a failed sync: %v", err)
		}
		if err := l.TruncateSuffix(2); !errors.Is(err, ErrFailed) {
			t.Fatalf("truncate after a failed sync: %v", err)
		}
		if err := l.Close(); !errors.Is(err, ErrFailed) {
			t.Fatalf("close after a failed sync: %v", err)
		}
		o.FS, o.BootID, o.DurableIndex = fs.Crash(), "boot-2", m.next()-1
		l, err := Open(o)
		testkit.Must(t, err)
		both := m.clone()
		both.add(lost)
		verify(t, l, outcome(t, l, m, both, true))
	}
}

// After a failed sync, the page cache shows entries as clean that never reached the disk. The next start must rewrite
// them, so that everything it shows survives a power loss.
func TestRule8FailedSyncThenKill(t *testing.T) {
	for seed := range uint64(30) {
		for _, again := range []bool{false, true} { // the first start's own sync fails, too
			fs := crashfs.New(seed)
			l, o, m := testLog(t, fs, Config{Fsync: true})
			mustAppend(t, l, m, batches(m, 5, 700))
			hook := func(op crashfs.Op, name string) error {
				if op == crashfs.OpSync && filepath.Ext(name) == logSuffix {
					return syscall.EIO
				}
				return nil
			}
			fs.SetHook(hook)
			if err := l.Append(batches(m, 5, 700)); !errors.Is(err, ErrFailed) {
				t.Fatal(err)
			}
			_ = l.Close()
			if len(o.Sync.files) > 0 {
				t.Fatal("the syncer keeps a file that was closed")
			}
			fs = fs.Kill()
			o.FS = fs
			if again {
				if _, err := Open(o); !errors.Is(err, syscall.EIO) {
					t.Fatalf("open with a failing sync: %v", err)
				}
			}
			fs.SetHook(nil)
			l, err := Open(o)
			testkit.Must(t, err)
			shown := l.LastIndex()
			if shown < m.next()-1 {
				t.Fatalf("entries up to %d were acknowledged, the log ends at %d", m.next()-1, shown)
			}
			o.FS, o.BootID, o.DurableIndex = fs.Crash(), "boot-2", shown
			if _, err = Open(o); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
	}
}

// A caller that joined during a failed sync must not rely on the success of the next one, because the kernel reports an
// error only once.
func TestRule8WaitersOfAFailedSync(t *testing.T) {
	fs := crashfs.New(1)
	f, err := fs.OpenFile("/f", os.O_RDWR|os.O_CREATE, 0o644)
	testkit.Must(t, err)
	s := NewSyncer(1)
	begun, release := make(chan struct{}), make(chan struct{})
	var n int
	fs.SetHook(func(op crashfs.Op, name string) error {
		if op != crashfs.OpSync {
			return nil
		}
		if n++; n == 1 {
			close(begun)
			<-release
			return syscall.EIO
		}
		return nil
	})
	first, second := make(chan error, 1), make(chan error, 1)
	go func() { first <- s.Sync(Append{File: f}) }()
	<-begun
	go func() { second <- s.Sync(Append{File: f}) }()
	for joined := false; !joined; {
		s.mu.Lock()
		joined = s.files[f].next != nil
		s.mu.Unlock()
		runtime.Gosched()
	}
	close(release)
	if err := <-first; !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
	if err := <-second; !errors.Is(err, syscall.EIO) {
		t.Fatalf("the sync after a failed one says %v", err)
	}
	if err := s.Sync(Append{File: f}); !errors.Is(err, syscall.EIO) {
		t.Fatalf("a later sync says %v", err)
	}
}

func TestFailedWrite(t *testing.T) {
	fs := crashfs.New(1)
	l, _, m := testLog(t, fs, Config{Fsync: true})
	fs.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpWrite && filepath.Ext(name) == logSuffix {
			return syscall.EIO
		}
		return nil
	})
	if err := l.Append(batches(m, 1, 10)); !errors.Is(err, ErrFailed) {
		t.Fatal(err)
	}
	verify(t, l, m)
}

// TestEveryErrorOnce: each operation of the file system fails once in turn; the log is then as before the call or
// as after it, or failed, and the next start finds one of the two.
func TestEveryErrorOnce(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.ENOSPC} {
		for n := 1; ; n++ {
			fs := crashfs.New(uint64(n))
			l, o, m := testLog(t, fs, Config{Fsync: true, SegmentBytes: 3000, IndexIntervalBytes: 1})
			left, hit := n, false
			fs.SetHook(func(op crashfs.Op, name string) error {
				if left--; left == 0 {
					hit = true
					return errno
				}
				return nil
			})
			before := m
			var err error
			for i := 0; i < 6 && err == nil; i++ {
				before, m = m, m.clone()
				if i == 4 {
					m.truncate(m.next() - 5)
					err = l.TruncateSuffix(before.next() - 5)
				} else {
					es := batches(m, 3, 400)
					m.add(es)
					err = l.Append(es)
				}
			}
			if err == nil {
				before = m
			}
			_ = l.Close()
			fs.SetHook(nil)
			o.FS = fs.Kill()
			l, oerr := Open(o)
			if oerr != nil && errno == syscall.EIO && errors.Is(oerr, ErrCorrupt) {
				continue // a failed sync dropped pages, which are neither trusted nor silently truncated
			}
			testkit.Must(t, oerr)
			verify(t, l, outcome(t, l, before, m, true))
			o.FS, o.BootID = o.FS.(*crashfs.FS).Crash(), "boot-2"
			l, oerr = Open(o)
			testkit.Must(t, oerr)
			verify(t, l, outcome(t, l, before, m, true))
			if !hit {
				break
			}
		}
	}
}

// Dump detects a flipped byte anywhere in a file's frames. Recovery of a durable tail either detects it or does not
// read it, and never truncates silently (rule 12).
func TestFlippedBits(t *testing.T) {
	build := func() (*crashfs.FS, Options, *model) {
		fs := crashfs.New(7)
		l, o, m := testLog(t, fs, Config{Fsync: true, IndexIntervalBytes: 200})
		for range 8 {
			mustAppend(t, l, m, batches(m, 2, 60))
			mustAppend(t, l, m, []NewEntry{{Index: m.next(), Term: m.lastTerm(), Type: Command, Data: []byte("do it")}})
		}
		o.FS, o.DurableIndex = fs.Kill(), m.next()-1
		return o.FS.(*crashfs.FS), o, m
	}
	fs, o, _ := build()
	path := "/log/" + segmentName(0) + logSuffix
	sound, err := Dump(io.Discard, fs, path, false)
	if err != nil || !sound {
		t.Fatal(sound, err)
	}
	l, err := Open(o)
	testkit.Must(t, err)
	size, headerSize := l.Size(), l.segs[0].headerSize
	for pos := range size {
		fs, o, _ = build()
		testkit.Must(t, fs.Flip(path, pos, 1<<(pos%8)))
		for _, asJSON := range []bool{true, false} {
			if sound, err := Dump(io.Discard, fs, path, asJSON); err != nil || sound {
				t.Fatalf("flip at %d: dump says %v, %v", pos, sound, err)
			}
		}
		if _, err := Open(o); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("flip at %d: open says %v", pos, err)
		}
		if pos >= headerSize && pos < size-100 {
			o.DurableIndex = 0 // still corrupt: valid frames follow, and the machine did not reboot
			if _, err := Open(o); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("flip at %d: open says %v", pos, err)
			}
		}
	}
}

// A flip in any byte of an index or state file does not affect the log's content.
func TestDamagedSideFiles(t *testing.T) {
	build := func(clean bool) (*crashfs.FS, Options, *model) {
		fs := crashfs.New(7)
		l, o, m := testLog(t, fs, Config{Fsync: true, IndexIntervalBytes: 1, SegmentBytes: 3000})
		for range 8 {
			mustAppend(t, l, m, batches(m, 3, 100))
		}
		if clean {
			testkit.Must(t, l.Close())
		}
		o.FS = fs.Kill()
		return o.FS.(*crashfs.FS), o, m
	}
	for _, clean := range []bool{true, false} {
		for _, name := range []string{"/log/state", "/log/" + segmentName(0) + indexSuffix} {
			for pos := int64(0); ; pos += 3 {
				fs, o, m := build(clean)
				if fs.Flip(name, pos, 0x10) != nil {
					break
				}
				l, err := Open(o)
				testkit.Must(t, err)
				verify(t, l, m)
				for i := range m.nextOffset() {
					rs, err := l.ReadOffsets(i, m.nextOffset(), 1, true)
					testkit.Must(t, err)
					for _, r := range rs {
						if b := record.Batch(readRange(t, r)); b.BaseOffset() > i || b.LastOffset() < i {
							t.Fatalf("%s flipped at %d: read at %d gives %d", name, pos, i, b.BaseOffset())
						}
					}
				}
			}
		}
	}
}

// A missing segment file is corruption, not the end of the log.
func TestMissingSegment(t *testing.T) {
	for _, withState := range []bool{true, false} {
		fs := crashfs.New(7)
		l, o, m := testLog(t, fs, Config{Fsync: true, SegmentBytes: 2000})
		for range 8 {
			mustAppend(t, l, m, batches(m, 3, 300))
		}
		testkit.Must(t, l.Close())
		segs := l.Segments()
		if len(segs) < 3 {
			t.Fatal(len(segs))
		}
		testkit.Must(t, fs.Remove(segs[1].Path))
		if !withState {
			testkit.Must(t, fs.Remove("/log/state"))
		}
		if _, err := Open(o); !errors.Is(err, ErrCorrupt) {
			t.Fatalf("state %v: %v", withState, err)
		}
	}
}

// TestPinned: ranges handed out stay readable when their segment is deleted or the log closed.
func TestPinned(t *testing.T) {
	o := Options{Dir: t.TempDir(), Logger: quiet(), Config: func() Config { return Config{Fsync: true, SegmentBytes: 2000} }}
	l, err := Open(o)
	testkit.Must(t, err)
	m := &model{}
	mustAppend(t, l, m, []NewEntry{{Index: 1, Term: 1, Type: Noop}})
	for range 5 {
		mustAppend(t, l, m, batches(m, 3, 300))
	}
	r, err := l.ReadIndexes(1, 3, 1<<20)
	testkit.Must(t, err)
	testkit.Must(t, l.AdvanceStart(m.nextOffset()-1, 0))
	testkit.Must(t, l.Close())
	want := bytes.Join([][]byte{m.entries[0].frame, m.entries[1].frame, m.entries[2].frame}, nil)
	if got := readRange(t, r); !bytes.Equal(got, want) {
		t.Fatal("pinned bytes changed")
	}
	left, err := os.ReadDir(o.Dir)
	testkit.Must(t, err)
	if len(left) > 3 {
		t.Fatalf("not deleted: %v", left)
	}
}

// TestStamped: a follower's append is refused when the leader's stamps do not fit the log.
func TestStamped(t *testing.T) {
	l, _, m := testLog(t, crashfs.New(1), Config{Fsync: true})
	b := record.Batch(makeBatch(1, 1, nil))
	for _, c := range []struct {
		offset int64
		epoch  int32
		ok     bool
	}{{1, 1, false}, {0, 2, false}, {0, 1, true}} {
		b.SetBaseOffset(c.offset)
		b.SetLeaderEpoch(c.epoch)
		err := l.Append([]NewEntry{{Index: 2, Term: 1, Type: Batch, Data: b, Stamped: true}})
		if c.ok != (err == nil) || err != nil && !errors.Is(err, ErrInvalid) {
			t.Fatalf("%+v: %v", c, err)
		}
	}
	m.add([]NewEntry{{Index: 2, Term: 1, Type: Batch, Data: b}})
	verify(t, l, m)
}

// Space is preallocated in chunks from 64 KiB up, and released on roll and close.
func TestPreallocation(t *testing.T) {
	dir := t.TempDir()
	l, err := Open(Options{Dir: dir, Logger: quiet(), Config: func() Config { return Config{Fsync: true, SegmentBytes: 1 << 20} }})
	testkit.Must(t, err)
	size := func(base int64) int64 {
		fi, err := os.Stat(filepath.Join(dir, segmentName(base)+logSuffix))
		testkit.Must(t, err)
		return fi.Size()
	}
	m := &model{}
	mustAppend(t, l, m, []NewEntry{{Index: 1, Term: 1, Type: Noop}})
	if got := size(0); got != minChunk {
		t.Fatalf("%d bytes after the first append", got)
	}
	seen := map[int64]bool{}
	for len(l.Segments()) == 1 {
		mustAppend(t, l, m, batches(m, 1, 20_000))
		if len(l.Segments()) == 1 {
			seen[size(0)] = true
		}
	}
	for _, want := range []int64{128 << 10, 256 << 10, 512 << 10, 1 << 20} {
		if !seen[want] {
			t.Fatalf("sizes %v, want %d among them", seen, want)
		}
	}
	if s := l.Segments()[0]; size(0) != s.Size {
		t.Fatalf("%d bytes after roll, %d used", size(0), s.Size)
	}
	testkit.Must(t, l.Close())
	if s := l.Segments()[1]; size(s.BaseOffset) != s.Size {
		t.Fatal("not released on close")
	}
}

// TestSyncerShares: requests that come while a sync of their file runs share the next one.
func TestSyncerShares(t *testing.T) {
	fs := crashfs.New(1)
	f, err := fs.OpenFile("/a", os.O_RDWR|os.O_CREATE, 0o644)
	testkit.Must(t, err)
	s := NewSyncer(2)
	started, proceed := make(chan struct{}, 100), make(chan struct{})
	fs.SetHook(func(op crashfs.Op, _ string) error {
		if op == crashfs.OpSync {
			started <- struct{}{}
			<-proceed
		}
		return nil
	})
	var wg sync.WaitGroup
	for range 10 {
		wg.Go(func() { testkit.Must(t, s.Sync(Append{File: f})) })
	}
	<-started
	for s.Stats().Requests < 10 { // all have come
	}
	close(proceed)
	wg.Wait()
	// One sync for the first request. The others share a second sync, or a third if they arrived after the second
	// began.
	if n := s.Stats().Syncs; n < 2 || n > 3 {
		t.Fatalf("%d syncs for 10 requests", n)
	}
	fs.SetHook(func(crashfs.Op, string) error { return syscall.EIO })
	if err := s.Sync(Append{File: f}); !errors.Is(err, syscall.EIO) || s.Stats().Failures != 1 {
		t.Fatal(err, s.Stats())
	}
}

// TestReplicated: without Fsync an append returns before any sync, and the background or Sync makes it durable.
func TestReplicated(t *testing.T) { synctest.Test(t, testReplicated) } // no timer runs meanwhile

func testReplicated(t *testing.T) {
	fs := crashfs.New(3)
	l, o, m := testLog(t, fs, Config{SegmentBytes: 1 << 24})
	n := fs.Syncs()
	mustAppend(t, l, m, batches(m, 10, 1000))
	if fs.Syncs() != n {
		t.Fatal("append synced")
	}
	o.Sync.flush() // what the timer does
	if fs.Syncs() != n+1 {
		t.Fatalf("%d syncs in the background", fs.Syncs()-n)
	}
	mustAppend(t, l, m, batches(m, 2, flushBytes)) // enough for a flush at once
	testkit.Must(t, l.Sync())
	o.Sync.forget(l)
	o.FS, o.BootID = fs.Crash(), "boot-2"
	l, err := Open(o)
	testkit.Must(t, err)
	verify(t, l, m)
	if l.Recovery().SameBoot || l.Recovery().Clean {
		t.Fatalf("%+v", l.Recovery())
	}
}

// One writer appends, truncates its tail and rolls. Concurrent readers of the stable part get exactly what was written.
func TestConcurrentReads(t *testing.T) {
	o := Options{FS: vfs.OS(), Dir: t.TempDir(), Logger: quiet(), Config: func() Config {
		return Config{SegmentBytes: 20_000, IndexIntervalBytes: 300}
	}}
	l, err := Open(o)
	testkit.Must(t, err)
	m := &model{}
	mustAppend(t, l, m, []NewEntry{{Index: 1, Term: 1, Type: Noop}})
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for g := range 3 {
		wg.Go(func() {
			for i := uint64(0); ; i += 7 {
				select {
				case <-stop:
					return
				default:
				}
				last := l.LastIndex()
				index := 1 + (i*uint64(g+1))%last
				if r, err := l.ReadIndexes(index, index+5, 4000); err == nil {
					b := make([]byte, r.Len)
					_, _ = r.File.ReadAt(b, r.Pos)
					r.Release()
				} else if !errors.Is(err, ErrNotFound) {
					t.Error(err)
					return
				}
				if _, err := l.Entry(index); err != nil && !errors.Is(err, ErrNotFound) {
					t.Error(err)
					return
				}
				rs, err := l.ReadOffsets(int64(i)%max(l.NextOffset()/2, 1), l.NextOffset()/2, 5000, true)
				if err != nil && !errors.Is(err, ErrNotFound) {
					t.Error(err)
					return
				}
				for _, r := range rs {
					b := make([]byte, r.Len)
					if n, err := r.File.ReadAt(b, r.Pos); n < r.Len {
						t.Error(err)
					}
					r.Release()
					if err := ParseFrames(r.First, b, func(Entry, []byte) error { return nil }); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	for i := range 300 {
		mustAppend(t, l, m, batches(m, 4, 200))
		if i%10 == 9 {
			first := m.next() - 3
			testkit.Must(t, l.TruncateSuffix(first))
			m.truncate(first)
		}
	}
	close(stop)
	wg.Wait()
	verify(t, l, m)
	testkit.Must(t, l.Close())
}

// An index is lost, and after some appends the state file too. The entries that the lost index covered must still be
// known.
func TestIndexLostThenState(t *testing.T) {
	o := Options{FS: vfs.OS(), Dir: t.TempDir(), Logger: quiet(), Config: smallConfig}
	l, err := Open(o)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{
		{Index: 1, Term: 1, Type: Noop}, {Index: 2, Term: 1, Type: Configuration, Data: []byte("members")}, {Index: 3, Term: 2, Type: Noop},
	}))
	testkit.Must(t, l.Close())
	testkit.Must(t, os.Remove(filepath.Join(o.Dir, segmentName(0)+indexSuffix)))
	l, err = Open(o)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 4, Term: 3, Type: Noop}}))
	l, err = Open(o) // killed
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 5, Term: 4, Type: Noop}}))
	testkit.Must(t, l.Close())
	testkit.Must(t, os.Remove(filepath.Join(o.Dir, "state")))
	l, err = Open(o)
	testkit.Must(t, err)
	for i, want := range []Type{Noop, Configuration, Noop, Noop, Noop} {
		if got, _, ok := l.Type(uint64(i + 1)); !ok || got != want {
			t.Errorf("entry %d: %v %v, want %v", i+1, got, ok, want)
		}
	}
	for i, want := range []uint64{1, 1, 2, 3, 4} {
		if got, ok := l.Term(uint64(i + 1)); !ok || got != want {
			t.Errorf("term of entry %d: %d %v, want %d", i+1, got, ok, want)
		}
	}
	testkit.Must(t, l.Close())
}

// Each read during Open fails once in turn. No acknowledged entry is mistaken for a torn write, and a file that was
// unreadable is not trusted later, after the entries that it describes were replaced.
func TestEveryReadErrorOnce(t *testing.T) {
	for _, c := range []struct {
		name                      string
		journaled, rolled, closed bool
	}{
		{name: "journal", journaled: true},
		{name: "journal, rolled", journaled: true, rolled: true},
		{name: "rolled", rolled: true},
		{name: "closed", closed: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			for n, hit := 1, true; hit; n++ {
				fs := crashfs.New(uint64(n))
				o := journalOptions(fs)
				l, err := startLog(&o, c.journaled)
				testkit.Must(t, err)
				appendFive(t, l, 100)
				if c.rolled {
					testkit.Must(t, l.Roll())
				}
				if c.journaled { // the journal's first records are now only in the log's file
					j := o.Sync.journal
					for first := j.gen; j.gen < first+3; j.work.Wait() {
						testkit.Must(t, j.append(noise(3000)))
					}
				}
				testkit.Must(t, l.Append([]NewEntry{{Index: 6, Term: 1, Type: Noop}, {Index: 7, Term: 1, Type: Noop}}))
				if c.closed { // only the process ends
					testkit.Must(t, l.Close())
					fs = fs.Kill()
				} else {
					fs, o.BootID = fs.Crash(), "boot-2"
				}
				o.FS = fs
				var reads atomic.Int64 // the journal replays several logs at once
				fs.SetHook(func(op crashfs.Op, name string) error {
					if op == crashfs.OpRead && reads.Add(1) == int64(n) {
						return syscall.EIO
					}
					return nil
				})
				l, err = startLog(&o, c.journaled)
				if err != nil {
					if errors.Is(err, ErrCorrupt) || !errors.Is(err, syscall.EIO) {
						t.Fatalf("read %d: %v", n, err)
					}
					l, err = startLog(&o, c.journaled)
				}
				testkit.Must(t, err)
				fs.SetHook(nil)
				hit = reads.Load() >= int64(n)
				if l.LastIndex() != 7 {
					t.Fatalf("read %d: the log ends at %d", n, l.LastIndex())
				}
				testkit.Must(t, l.TruncateSuffix(6))
				testkit.Must(t, l.Append([]NewEntry{{Index: 6, Term: 2, Type: Noop}, {Index: 7, Term: 2, Type: Noop}}))
				o.FS = fs.Kill()
				l, err = startLog(&o, c.journaled)
				testkit.Must(t, err)
				if term, ok := l.Term(6); !ok || term != 2 || l.LastIndex() != 7 {
					t.Fatalf("read %d: entry 6 is of term %d, the log ends at %d (%v)", n, term, l.LastIndex(), ok)
				}
			}
		})
	}
}

// At a start after kill -9, each read or open of a log's files fails once in turn. Open reports an error that is not
// corruption, and the next Open finds everything.
func TestReadErrorsAreNoDamage(t *testing.T) {
	for _, c := range []struct {
		name   string
		op     crashfs.Op
		err    error
		rolled bool // by age: the last file is empty
	}{
		{"open", crashfs.OpOpen, syscall.EMFILE, false},
		{"open, rolled", crashfs.OpOpen, syscall.EMFILE, true},
		{"read", crashfs.OpRead, syscall.EIO, false},
		{"read, rolled", crashfs.OpRead, syscall.EIO, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			for n, seen := 1, 1; seen >= n; n++ {
				fs := crashfs.New(uint64(n))
				o := journalOptions(fs)
				l, err := Open(o)
				testkit.Must(t, err)
				// The first segment, of which the index says what was durable.
				testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Batch, Data: makeBatch(1, 1000, make([]byte, 100))}}))
				for i := uint64(2); i < 100; i++ {
					testkit.Must(t, l.Append([]NewEntry{{Index: i, Term: 1, Type: Configuration, Data: payloadOf(i, 100)}}))
				}
				if c.rolled {
					testkit.Must(t, l.Roll())
				}
				fs = fs.Kill()
				o.FS, seen = fs, 0
				fs.SetHook(func(op crashfs.Op, _ string) error {
					if op == c.op {
						if seen++; seen == n {
							return c.err
						}
					}
					return nil
				})
				l, err = Open(o)
				if errors.Is(err, ErrCorrupt) {
					t.Fatalf("%s %d: %v", c.op, n, err)
				}
				if err != nil {
					l, err = Open(o)
				}
				testkit.Must(t, err)
				if l.LastIndex() != 99 {
					t.Fatalf("%s %d: the log ends at %d", c.op, n, l.LastIndex())
				}
			}
		})
	}
}

// Every operation reports corruption if a closed segment's file was deleted externally.
func TestSegmentDeletedInUse(t *testing.T) {
	fs := crashfs.New(1)
	l, _, m := testLog(t, fs, Config{Fsync: true, SegmentBytes: 4000, IndexIntervalBytes: 150})
	for range 10 {
		mustAppend(t, l, m, batches(m, 3, 900))
	}
	s := l.Segments()[1]
	testkit.Must(t, fs.Remove("/log/"+segmentName(s.BaseOffset)+logSuffix))
	if _, err := l.ReadOffsets(s.BaseOffset, l.NextOffset(), 1<<20, true); !errors.Is(err, ErrCorrupt) {
		t.Errorf("read by a consumer: %v", err)
	}
	if _, _, err := l.ReadFrames(nil, s.FirstIndex, s.LastIndex, 1<<20); !errors.Is(err, ErrCorrupt) {
		t.Errorf("read for a follower: %v", err)
	}
	if err := l.Scrub(func(int) error { return nil }); !errors.Is(err, ErrCorrupt) {
		t.Errorf("scrub: %v", err)
	}
	testkit.Must(t, l.AdvanceStart(s.NextOffset, 0))
	if err := l.Scrub(func(int) error { return nil }); err != nil {
		t.Errorf("scrub without it: %v", err)
	}
	testkit.Must(t, l.Close())
}
