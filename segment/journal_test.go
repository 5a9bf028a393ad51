package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// startLog opens a log as a new process does, with a journal that takes every append and is soon full.
func startLog(o *Options, journaled bool) (*Log, error) {
	if !journaled {
		return Open(*o)
	}
	j, err := testJournal(o, 8<<10)
	if err != nil {
		return nil, err
	}
	// Appends for another, fake log make the journal switch files.
	if err := j.append(noise(3000)); err != nil && !errors.Is(err, ErrNoJournal) {
		return nil, err
	}
	return Open(*o)
}

func testJournal(o *Options, size int64) (*Journal, error) {
	j, err := OpenJournal(JournalOptions{FS: o.FS, Dir: "/journal", Root: "/", Bytes: size, Logger: o.Logger})
	if err != nil {
		return nil, err
	}
	o.Sync = NewSyncer(1)
	o.Sync.UseJournal(j, 1)
	return j, j.prepare()
}

// journalOptions of a log whose every append is synced before it counts.
func journalOptions(fs *crashfs.FS) Options {
	return Options{FS: fs, Dir: "/log", Logger: quiet(), BootID: "boot-1", Config: func() Config { return Config{Fsync: true} }}
}

// fiveJournaled is a log with appendFive's entries, all in the journal.
func fiveJournaled(t *testing.T, fs *crashfs.FS, size int) (Options, *Journal, *Log) {
	t.Helper()
	o := journalOptions(fs)
	j, err := testJournal(&o, 8<<10)
	testkit.Must(t, err)
	l, err := Open(o)
	testkit.Must(t, err)
	appendFive(t, l, size)
	return o, j, l
}

// appendFive appends the entries 1 to 5 of term 1, each by itself, with so many bytes.
func appendFive(t *testing.T, l *Log, size int) {
	t.Helper()
	for n := uint64(1); n <= 5; n++ {
		testkit.Must(t, l.Append([]NewEntry{{Index: n, Term: 1, Type: Noop, Data: payloadOf(n, size)}}))
	}
}

type noLog struct{}

func (noLog) flushJournaled() error { return nil }

func noise(n int) *journalAppend {
	return &journalAppend{name: "noise", data: [][]byte{make([]byte, n)}, size: n, log: noLog{}}
}

// TestRule10CrashAtEverySync is TestCrashAtEverySync with all small appends in the journal.
func TestRule10CrashAtEverySync(t *testing.T) {
	kinds := []string{"append", "append", "append", "append", "truncate", "advance", "roll", "close", "reset"}
	rapid.Check(t, func(rt *rapid.T) { crashEverywhere(rt, kinds, true, true) })
}

// Many logs append concurrently while the journal keeps switching files, and the power fails at some sync. Every log
// opens with its acknowledged entries, in order.
func TestRule10ManyLogs(t *testing.T) {
	const medium, most = smallAppend, mediumAppend - 1<<10
	for name, load := range map[string]manyLogs{
		"small":       {runs: 30, entries: 60, most: 600, journal: 16 << 10, syncs: 400},
		"medium":      {runs: 6, entries: 8, least: medium, most: most, journal: 512 << 10, syncs: 120},
		"a full disk": {runs: 6, entries: 8, least: medium, most: most, journal: 512 << 10, syncs: 120, space: 3 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			for run := range load.runs {
				load.crash(t, run)
			}
		})
	}
}

// manyLogs describes a load. The power fails at one of the first syncs.
type manyLogs struct {
	runs, syncs    int
	entries        uint64 // for each log
	least, most    int    // the sizes of the entries
	journal, space int64  // the sizes of a journal's file and of the disk; a space of 0 is unlimited
}

func (load manyLogs) crash(t *testing.T, run int) {
	rnd := rand.New(rand.NewPCG(uint64(run), 10))
	fs := crashfs.New(uint64(run))
	o := Options{FS: fs, Logger: quiet(), BootID: "boot-1", Config: func() Config {
		return Config{Fsync: true, SegmentBytes: load.journal * 5 / 4, IndexIntervalBytes: 500}
	}}
	j, err := testJournal(&o, load.journal)
	testkit.Must(t, err)
	if load.space > 0 {
		fs.SetSpace(load.space)
	}
	fs.CrashAt(1 + rnd.IntN(load.syncs))
	const logs = 12
	var acked [logs]uint64
	var wg sync.WaitGroup
	for i := range logs {
		o := o
		o.Dir = fmt.Sprintf("/log-%d", i)
		seed := rnd.Uint64()
		wg.Go(func() {
			rnd := rand.New(rand.NewPCG(seed, 1))
			l, err := Open(o)
			for n := uint64(1); err == nil && n <= load.entries; n++ {
				size := load.least + rnd.IntN(load.most-load.least)
				if err = l.Append([]NewEntry{{Index: n, Term: 1, Type: Noop, Data: payloadOf(n, size)}}); err == nil {
					acked[i] = n
				}
			}
			if err != nil && !fs.Crashed() && (load.space == 0 || !isFull(err)) {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	st := o.Sync.Stats()
	if !fs.Crashed() && (st.Journaled == 0 || j.gen < 2) {
		t.Fatalf("nothing was journaled: %+v", st)
	}
	fs = fs.Crash()
	fs.SetSpace(1 << 30)
	o.FS, o.BootID = fs, "boot-2"
	_, err = testJournal(&o, load.journal)
	testkit.Must(t, err)
	for i := range logs {
		o := o
		o.Dir = fmt.Sprintf("/log-%d", i)
		l, err := Open(o)
		testkit.Must(t, err)
		if l.LastIndex() < acked[i] {
			t.Errorf("run %d: %s ends at %d, %d were acknowledged", run, o.Dir, l.LastIndex(), acked[i])
		}
		for n := uint64(1); n <= l.LastIndex(); n++ {
			e, err := l.Entry(n)
			testkit.Must(t, err)
			if e.Index != n || !bytes.Equal(e.Payload, payloadOf(n, len(e.Payload))) {
				t.Fatalf("entry %d: %+v", n, e)
			}
		}
		testkit.Must(t, l.Close())
	}
	testkit.Must(t, o.Sync.journal.Close())
	if names, err := fs.ReadDir("/journal"); err != nil || len(names) > 0 {
		t.Fatalf("after Close: %v, %v", names, err)
	}
}

func payloadOf(n uint64, size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(n) + byte(i)
	}
	return b
}

// The records of an idle log are in its own file by the time the journal overwrites them.
func TestRule10WrittenOver(t *testing.T) {
	for seed := range uint64(20) {
		fs := crashfs.New(seed)
		o, j, _ := fiveJournaled(t, fs, 300)
		for first := j.gen; j.gen < first+3; j.work.Wait() {
			testkit.Must(t, j.append(noise(3000)))
		}
		o.FS, o.BootID = fs.Crash(), "boot-2"
		_, err := testJournal(&o, 8<<10)
		testkit.Must(t, err)
		l, err := Open(o)
		testkit.Must(t, err)
		if l.LastIndex() != 5 {
			t.Fatalf("the log ends at %d", l.LastIndex())
		}
	}
}

// slowLog is synced when it is told to.
type slowLog chan struct{}

func (s slowLog) flushJournaled() error { <-s; return nil }

// A full file is not overwritten, and appends are rejected, until all of its logs are synced.
func TestRule10WaitsForFlush(t *testing.T) {
	o := Options{FS: crashfs.New(1), Logger: quiet()}
	j, err := testJournal(&o, 8<<10)
	testkit.Must(t, err)
	slow := make(slowLog)
	testkit.Must(t, j.append(&journalAppend{name: "slow", data: [][]byte{{1}}, size: 1, log: slow}))
	n := 0
	for ; err == nil && n < 20; n++ {
		err = j.append(noise(3000))
	}
	if !errors.Is(err, ErrNoJournal) || n < 4 {
		t.Fatalf("after %d appends: %v", n, err)
	}
	if logs, err := j.read(); err != nil || len(logs["slow"]) != 1 {
		t.Fatalf("what is not synced was written over: %v, %v", logs["slow"], err)
	}
	close(slow)
	j.work.Wait()
	testkit.Must(t, j.append(noise(3000)))
}

// countLog counts how often logs are synced.
type countLog struct{ n *atomic.Int64 }

func (c countLog) flushJournaled() error { c.n.Add(1); return nil }

// The logs of a full file are synced gradually, or at once when the other file is nearly full.
func TestFlushIsSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{FS: crashfs.New(1), Logger: quiet()}
		const logs = 800
		j, err := testJournal(&o, (logs+1)*journalAlign)
		testkit.Must(t, err)
		var synced atomic.Int64
		write := func(n int) {
			for i := range n {
				testkit.Must(t, j.append(&journalAppend{name: fmt.Sprint(i), data: [][]byte{{1}}, size: 1, log: countLog{&synced}}))
			}
		}
		write(logs)
		time.Sleep(6 * time.Second)
		write(1) // one more than there is room for
		for second := range 3 {
			synctest.Wait()
			if got, want := int(synced.Load()), journalFlushBurst+second*logs/4; got < want || got > want+1 {
				t.Fatalf("after %d s %d logs are synced, want %d", second, got, want)
			}
			time.Sleep(time.Second)
		}
		write(logs * 3 / 4)
		synctest.Wait()
		if got := synced.Load(); got != logs {
			t.Errorf("the next file is nearly full, and %d logs of %d are synced", got, logs)
		}
		testkit.Must(t, j.Close())
	})
}

// The journal's writes or syncs fail. Appends continue by syncing their own files, and a later power loss loses
// nothing.
func TestRule10JournalFails(t *testing.T) {
	for fail := range 12 {
		for _, op := range []crashfs.Op{crashfs.OpSync, crashfs.OpWrite} {
			fs := crashfs.New(uint64(fail))
			o := journalOptions(fs)
			j, err := testJournal(&o, 8<<10)
			testkit.Must(t, err)
			var seen atomic.Int64 // the journal makes its files on a goroutine of its own
			fs.SetHook(func(got crashfs.Op, name string) error {
				if got == op && strings.HasPrefix(name, "/journal/") && seen.Add(1) > int64(fail) {
					return syscall.EIO
				}
				return nil
			})
			l, err := Open(o)
			testkit.Must(t, err)
			for n := uint64(1); n <= 20; n++ {
				testkit.Must(t, l.Append([]NewEntry{{Index: n, Term: 1, Type: Noop, Data: payloadOf(n, 300)}}))
			}
			if fail < 8 && seen.Load() <= int64(fail) {
				t.Fatalf("no %s of the journal failed", op)
			}
			j.work.Wait()
			disk := fs.Crash()
			o.FS, o.BootID = disk, "boot-2"
			_, err = testJournal(&o, 8<<10)
			testkit.Must(t, err)
			l, err = Open(o)
			testkit.Must(t, err)
			if l.LastIndex() != 20 {
				t.Fatalf("%s %d fails: the log ends at %d", op, fail, l.LastIndex())
			}
		}
	}
}

// A journaled log cannot be synced. The journal keeps its records, both for a reopen in the same process and for the
// next start.
func TestRule10FlushFails(t *testing.T) {
	for _, reopen := range []bool{false, true} {
		fs := crashfs.New(1)
		o, j, l := fiveJournaled(t, fs, 300)
		fs.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpSync && name == l.active().logPath() {
				return syscall.EIO
			}
			return nil
		})
		for range 20 { // the journal switches files as often as it can
			if err := j.append(noise(3000)); err != nil && !errors.Is(err, ErrNoJournal) {
				t.Fatal(err)
			}
			j.work.Wait()
		}
		if err := l.Append([]NewEntry{{Index: 6, Term: 1, Type: Noop}}); !errors.Is(err, ErrFailed) {
			t.Fatalf("append after the failure: %v", err)
		}
		fs.SetHook(nil)
		if reopen {
			_ = l.Close()
			// The kernel may drop pages that it could not write, and later reads then return what is on disk.
			f, err := fs.OpenFile("/log/00000000000000000000.log", os.O_RDWR, 0)
			testkit.Must(t, err)
			_, err = f.WriteAt(make([]byte, 800), 600)
			testkit.Must(t, errors.Join(err, f.Close()))
			l, err = Open(o)
			testkit.Must(t, err)
			testkit.Must(t, l.Append([]NewEntry{{Index: 6, Term: 1, Type: Noop}}))
		}
		disk := fs.Crash()
		o.FS, o.BootID = disk, "boot-2"
		_, err := testJournal(&o, 8<<10)
		testkit.Must(t, err)
		l, err = Open(o)
		testkit.Must(t, err)
		want := uint64(5)
		if reopen {
			want = 6
		}
		if l.LastIndex() != want {
			t.Fatalf("reopened %v: the log ends at %d, want %d", reopen, l.LastIndex(), want)
		}
	}
}

// At a start, one log's file cannot be synced. That log fails to open, and the others open. Once the disk works again,
// it has everything that it acknowledged.
func TestRule10ReplayFails(t *testing.T) {
	for _, restart := range []bool{false, true} {
		fs := crashfs.New(3)
		o := Options{FS: fs, Logger: quiet(), BootID: "boot-1", Config: func() Config { return Config{Fsync: true} }}
		_, err := testJournal(&o, 8<<10)
		testkit.Must(t, err)
		start := func(name string) (*Log, error) { o := o; o.Dir = name; return Open(o) }
		for _, name := range []string{"/bad", "/good"} {
			l, err := start(name)
			testkit.Must(t, err)
			appendFive(t, l, 100)
		}
		fs = fs.Crash()
		fs.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpSync && strings.HasPrefix(name, "/bad/") {
				return syscall.EIO
			}
			return nil
		})
		o.FS, o.BootID = fs, "boot-2"
		_, err = testJournal(&o, 8<<10)
		testkit.Must(t, err)
		if _, err := start("/bad"); !errors.Is(err, syscall.EIO) {
			t.Fatalf("open: %v", err)
		}
		good, err := start("/good")
		testkit.Must(t, err)
		testkit.Must(t, good.TruncateSuffix(3)) // what was journaled of it must not come back
		testkit.Must(t, good.Append([]NewEntry{{Index: 3, Term: 2, Type: Noop}}))
		if restart {
			fs = fs.Crash()
			o.FS, o.BootID = fs, "boot-3"
			_, err = testJournal(&o, 8<<10)
			testkit.Must(t, err)
			good, err = start("/good")
			testkit.Must(t, err)
		} else {
			fs.SetHook(nil)
		}
		bad, err := start("/bad")
		testkit.Must(t, err)
		if bad.LastIndex() != 5 || good.LastIndex() != 3 {
			t.Fatalf("the logs end at %d and %d", bad.LastIndex(), good.LastIndex())
		}
		testkit.Must(t, bad.TruncateSuffix(2))
		o.FS, o.BootID = fs.Crash(), "boot-4"
		_, err = testJournal(&o, 8<<10)
		testkit.Must(t, err)
		bad, err = start("/bad")
		testkit.Must(t, err)
		if bad.LastIndex() != 1 {
			t.Fatalf("after a truncation to 1 the log ends at %d", bad.LastIndex())
		}
	}
}

// A journal without read permission fails the start and is kept. One with an I/O error counts as corrupt.
func TestJournalUnreadable(t *testing.T) {
	for _, c := range []struct {
		err     error
		damaged bool
	}{{syscall.EACCES, false}, {syscall.EMFILE, false}, {syscall.EIO, true}} {
		fs := crashfs.New(1)
		o := journalOptions(fs)
		_, err := testJournal(&o, 8<<10)
		testkit.Must(t, err)
		l, err := Open(o)
		testkit.Must(t, err)
		testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
		fs = fs.Kill()
		fs.SetHook(func(op crashfs.Op, name string) error {
			if (op == crashfs.OpOpen || op == crashfs.OpRead) && strings.HasPrefix(name, "/journal/journal-") {
				return c.err
			}
			return nil
		})
		told := false
		_, err = OpenJournal(JournalOptions{FS: fs, Dir: "/journal", Root: "/", Bytes: 8 << 10, Logger: quiet(), OnDamage: func(error) error {
			told = true
			return nil
		}})
		if told != c.damaged || (err == nil) != c.damaged {
			t.Errorf("%v: told of damage %v, %v", c.err, told, err)
		}
		fs.SetHook(nil)
		if _, err := fs.Stat("/journal/journal-0"); (err == nil) == c.damaged {
			t.Errorf("%v: journal-0: %v", c.err, err)
		}
	}
}

// A bit of the journal flips while the broker is down. Either all acknowledged entries are replayed, or the journal
// reports corruption. Only a flip in the last batch is indistinguishable from a torn write.
func TestJournalFlips(t *testing.T) {
	fs := crashfs.New(1)
	o := Options{FS: fs, Logger: quiet(), BootID: "boot-1", Config: func() Config { return Config{Fsync: true} }}
	_, err := testJournal(&o, 8<<10)
	testkit.Must(t, err)
	var logs []*Log
	for i := range 3 {
		o := o
		o.Dir = fmt.Sprintf("/log-%d", i)
		l, err := Open(o)
		testkit.Must(t, err)
		logs = append(logs, l)
	}
	for n := uint64(1); n <= 16; n++ {
		for _, l := range logs {
			testkit.Must(t, l.Append([]NewEntry{{Index: n, Term: 1, Type: Noop, Data: payloadOf(n, 150)}}))
		}
		o.Sync.journal.work.Wait()
	}
	j := o.Sync.journal
	if j.gen&1 == 0 && j.files[1-j.current].gen == 0 {
		t.Fatal("one file only")
	}
	end := j.files[j.current].pos
	lastPath := j.path(j.current)
	sound, err := j.read()
	testkit.Must(t, err)
	damaged, whole, last := 0, 0, 0
	step := int64(37)
	if os.Getenv("BALSA_FLIPS") != "" {
		step = 5
	}
	for i := range j.files {
		name := j.path(i)
		used := j.files[i].pos
		for at := int64(0); at < used; at += step {
			disk := fs.Kill()
			f, err := disk.OpenFile(name, os.O_RDWR, 0)
			testkit.Must(t, err)
			b := []byte{0}
			_, err = f.ReadAt(b, at)
			testkit.Must(t, err)
			b[0] ^= 1 << (at % 8)
			_, err = f.WriteAt(b, at)
			testkit.Must(t, err)
			logs, err := (&Journal{o: JournalOptions{FS: disk, Dir: "/journal", Root: "/", Logger: quiet()}}).read()
			b[0] ^= 1 << (at % 8)
			_, werr := f.WriteAt(b, at)
			testkit.Must(t, errors.Join(werr, f.Close()))
			switch {
			case errors.Is(err, ErrJournalDamaged):
				damaged++
			case err != nil:
				t.Fatal(err)
			case name == lastPath && at >= end-journalAlign:
				last++
			case !reflect.DeepEqual(logs, sound):
				t.Fatalf("flip at %d of %s: other records, and no damage", at, filepath.Base(name))
			default:
				whole++
			}
			fs = disk
		}
	}
	t.Logf("%d flips were found, %d changed nothing, %d were in the last batch", damaged, whole, last)
	if damaged == 0 || damaged < 3*last {
		t.Errorf("%d flips were found, %d were in the last batch", damaged, last)
	}
}

// With arbitrary journal files, opening terminates, writes only to the last segments of logs below the root, and
// reports corruption.
func FuzzJournal(f *testing.F) {
	fs := crashfs.New(1)
	o := Options{FS: fs, Dir: "/logs/a", Logger: quiet(), BootID: "b", Config: func() Config { return Config{Fsync: true} }}
	j, err := testJournal(&o, 8<<10)
	if err != nil {
		f.Fatal(err)
	}
	a := &journalAppend{name: "../outside", id: 7, data: [][]byte{[]byte("x")}, size: 1}
	f.Add(j.seal(a.encode(make([]byte, journalHead)), &j.files[0], 1), []byte{})
	a.name, a.pos = "logs/a", 12
	both := (&journalAppend{forget: true, name: "logs/a"}).encode(a.encode(make([]byte, journalHead)))
	f.Add(bytes.Clone(j.seal(both, &j.files[0], 2)), bytes.Clone(j.seal(make([]byte, journalHead), &j.files[1], 0)))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		fs := crashfs.New(1)
		testkit.Must(t, fs.MkdirAll("/journal", 0o755))
		testkit.Must(t, fs.MkdirAll("/logs/a", 0o755))
		for i, content := range [][]byte{a, b} {
			// Fix the checksums of the first batches, so that the fuzzer gets past them.
			if len(content) >= journalHead && string(content[:4]) == journalMagic {
				content = reseal(content)
			}
			f, err := fs.OpenFile(fmt.Sprintf("/journal/journal-%d", i), os.O_RDWR|os.O_CREATE, 0o644)
			testkit.Must(t, err)
			_, err = f.WriteAt(content, 0)
			testkit.Must(t, errors.Join(err, f.Close()))
		}
		fs.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpWrite && !strings.HasPrefix(name, "/logs/") {
				t.Errorf("a write to %s", name)
			}
			return nil
		})
		if _, err := OpenJournal(JournalOptions{FS: fs, Dir: "/journal", Root: "/logs", Logger: quiet()}); err != nil && !errors.Is(err, ErrJournalDamaged) {
			t.Fatal(err)
		}
	})
}

// reseal makes the checksum of a batch at the beginning right.
func reseal(b []byte) []byte {
	b = bytes.Clone(b)
	n := min(max(int(binary.BigEndian.Uint32(b[24:])), journalHead), len(b))
	binary.BigEndian.PutUint32(b[24:], uint32(n))
	binary.BigEndian.PutUint32(b[4:], crc32.Checksum(b[8:n], castagnoli))
	return b
}

// BenchmarkJournal: 200 logs append 1 KiB at once, with and without a journal, on the real disk.
func BenchmarkJournal(b *testing.B) {
	for _, journaled := range []bool{false, true} {
		b.Run(fmt.Sprintf("journal=%v", journaled), func(b *testing.B) {
			root := b.TempDir()
			o := Options{Logger: quiet(), Config: func() Config { return Config{Fsync: true} }, Sync: NewSyncer(0)}.withDefaults()
			if journaled {
				j, err := OpenJournal(JournalOptions{FS: o.FS, Dir: filepath.Join(root, "journal"), Root: root, Logger: quiet()})
				testkit.Must(b, err)
				testkit.Must(b, j.prepare())
				o.Sync.UseJournal(j, 0)
			}
			const logs = 200
			var all []*Log
			for i := range logs {
				o := o
				o.Dir = filepath.Join(root, fmt.Sprintf("log-%d", i))
				l, err := Open(o)
				testkit.Must(b, err)
				testkit.Must(b, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop, Data: make([]byte, 1000)}}))
				all = append(all, l)
			}
			b.ResetTimer()
			var wg sync.WaitGroup
			for i, l := range all {
				wg.Go(func() {
					for n := range b.N / logs {
						if err := l.Append([]NewEntry{{Index: uint64(n + 2), Term: 1, Type: Noop, Data: make([]byte, 1000)}}); err != nil {
							b.Error(i, err)
							return
						}
					}
				})
			}
			wg.Wait()
			b.StopTimer()
			st := o.Sync.Stats()
			b.ReportMetric(float64(st.Syncs+st.JournalSyncs)/float64(b.N), "syncs/op")
			for _, l := range all {
				testkit.Must(b, l.Close())
			}
		})
	}
}
