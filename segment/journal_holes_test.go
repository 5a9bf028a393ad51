package segment

import (
	"bytes"
	"errors"
	"math"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// failRemove makes the second removal of a journal file fail.
func failRemove(fs *crashfs.FS) {
	n := 0
	fs.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpRemove && strings.HasPrefix(name, "/journal/journal-") && name != "/journal/journal-left" {
			if n++; n == 2 {
				return syscall.EIO
			}
		}
		return nil
	})
}

// The process ends, or the power fails, after only one of the journal's files is removed. Records that the newer file
// invalidated do not return from the older one.
func TestRule10OneFileRemoved(t *testing.T) {
	for turns := range 3 {
		for _, at := range []string{"retire", "open"} {
			for _, power := range []bool{false, true} {
				fs := crashfs.New(uint64(turns))
				o := journalOptions(fs)
				j, err := testJournal(&o, 8<<10)
				testkit.Must(t, err)
				turn := func() {
					for gen := j.gen; j.gen == gen; j.work.Wait() {
						testkit.Must(t, j.append(noise(3000)))
					}
				}
				for range turns {
					turn()
				}
				l, err := Open(o)
				testkit.Must(t, err)
				appendFive(t, l, 100)
				turn()
				testkit.Must(t, l.TruncateSuffix(3))
				testkit.Must(t, l.Append([]NewEntry{{Index: 3, Term: 2, Type: Noop, Data: payloadOf(9, 20)}}))
				if at == "retire" {
					failRemove(fs)
					if err := j.retire(); !errors.Is(err, syscall.EIO) {
						t.Fatalf("retire: %v", err)
					}
				} else {
					fs = fs.Crash()
					o.FS, o.BootID = fs, "boot-2"
					failRemove(fs)
					if _, err := testJournal(&o, 8<<10); !errors.Is(err, syscall.EIO) {
						t.Fatalf("open: %v", err)
					}
				}
				fs.SetHook(nil)
				if fs = fs.Kill(); power {
					fs = fs.Crash()
				}
				o.FS, o.BootID = fs, "boot-3"
				_, err = testJournal(&o, 8<<10)
				testkit.Must(t, err)
				l, err = Open(o)
				if err != nil {
					t.Errorf("%s after %d turns, power loss %v: %v", at, turns, power, err)
					continue
				}
				if term, _ := l.Term(3); l.LastIndex() != 3 || term != 2 {
					t.Errorf("%s after %d turns, power loss %v: the log ends at %d, entry 3 has term %d", at, turns, power, l.LastIndex(), term)
				}
			}
		}
	}
}

// A start reads the journal, but could not open one of its files a second time. The process then ends after only one
// file is removed. Truncated entries do not return.
func TestRule10OneFileReadOnce(t *testing.T) {
	fs := crashfs.New(1)
	o, j, l := fiveJournaled(t, fs, 100)
	turnOver(t, j)
	testkit.Must(t, l.TruncateSuffix(3))
	testkit.Must(t, l.Append([]NewEntry{{Index: 3, Term: 2, Type: Noop, Data: payloadOf(9, 20)}}))
	fs = fs.Crash()
	opened, removed := 0, 0
	fs.SetHook(func(op crashfs.Op, name string) error {
		switch {
		case op == crashfs.OpOpen && name == j.path(j.current):
			if opened++; opened > 1 {
				return syscall.EMFILE
			}
		case op == crashfs.OpRemove && (name == j.path(0) || name == j.path(1)):
			if removed++; removed > 1 {
				return syscall.EIO
			}
		}
		return nil
	})
	o.FS, o.BootID = fs, "boot-2"
	if _, err := testJournal(&o, 8<<10); err == nil || removed == 0 {
		t.Fatalf("%d files were removed: %v", removed, err)
	}
	fs.SetHook(nil)
	o.FS, o.BootID = fs.Crash(), "boot-3"
	_, err := testJournal(&o, 8<<10)
	testkit.Must(t, err)
	l, err = Open(o)
	testkit.Must(t, err)
	if term, _ := l.Term(3); l.LastIndex() != 3 || term != 2 {
		t.Errorf("the log ends at %d, entry 3 has term %d", l.LastIndex(), term)
	}
}

// A record moves to the other file because another round has filled the first. The journal must know which file has it,
// or a truncation would not invalidate it.
func TestRule10NamedWhereWritten(t *testing.T) {
	o := journalOptions(crashfs.New(1))
	j, err := testJournal(&o, 8<<10)
	testkit.Must(t, err)
	testkit.Must(t, j.append(noise(3000)))
	testkit.Must(t, j.append(noise(3000)))
	gen := j.gen
	r := &journalRound{appends: []*journalAppend{noise(3000)}} // finds no room
	j.mu.Lock()
	j.writing = true
	j.mu.Unlock()
	done := make(chan error, 1)
	go func() {
		done <- j.append(&journalAppend{name: "x", data: [][]byte{{1}}, size: 1, log: noLog{}})
	}()
	for gathered := false; !gathered; time.Sleep(time.Millisecond) {
		j.mu.Lock()
		gathered = len(j.queue) > 0
		j.mu.Unlock()
	}
	r.err = j.writeRound(r)
	j.drain()
	testkit.Must(t, errors.Join(r.err, <-done))
	for range 8 {
		logs, err := j.read()
		testkit.Must(t, err)
		if len(logs["x"]) > 0 != j.mayContain("x") {
			t.Fatalf("generation %d after %d: %d records, named: %v", j.gen, gen, len(logs["x"]), j.mayContain("x"))
		}
		j.work.Wait()
		testkit.Must(t, j.append(noise(3000)))
	}
	if j.gen < gen+3 {
		t.Fatal("the files have not changed places")
	}
}

// While a slow disk is still writing the new files, no second attempt creates them. It would overwrite acknowledged
// appends with zeros.
func TestRule10MadeOnce(t *testing.T) {
	fs := crashfs.New(1)
	j, err := OpenJournal(JournalOptions{FS: fs, Dir: "/journal", Root: "/", Bytes: 8 << 10, Logger: quiet()})
	testkit.Must(t, err)
	slow, made := make(chan struct{}), atomic.Int32{}
	fs.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpSync && strings.HasPrefix(name, "/journal/journal-0") {
			made.Add(1)
			<-slow
		}
		return nil
	})
	for range 3 {
		if err := j.append(noise(10)); !errors.Is(err, ErrNoJournal) {
			t.Fatal(err)
		}
		j.mu.Lock()
		j.triedAt = time.Now().Add(-2 * journalRetry)
		j.mu.Unlock()
	}
	close(slow)
	j.work.Wait()
	if n := made.Load(); n != 1 {
		t.Fatalf("the files were made %d times", n)
	}
}

// A producer's records imitate journal batches at every sector. They are never mistaken for corruption.
func TestJournalForged(t *testing.T) {
	o := journalOptions(crashfs.New(1))
	j, err := testJournal(&o, 8<<10)
	testkit.Must(t, err)
	for _, gen := range []uint64{1, math.MaxUint64, math.MaxUint64 >> 16} {
		forged := sealJournal(make([]byte, journalHead), gen, 7, 0)[:journalHead]
		a := noise(0)
		before := make([]byte, aligned(journalHead+journalRecord+int64(len(a.name)))-journalHead-journalRecord-int64(len(a.name)))
		a.data = [][]byte{before, bytes.Repeat(forged, 64)}
		a.size = len(before) + 64*journalHead
		for range 12 {
			testkit.Must(t, j.append(a))
			j.work.Wait()
			if _, err := j.read(); err != nil {
				t.Fatalf("generation %d, forged %d: %v", j.gen, gen, err)
			}
		}
	}
}

// Corruption of the journal, including its saved records, persists until OnDamage has handled it.
func TestRule12DamageStays(t *testing.T) {
	fs := crashfs.New(1)
	testkit.Must(t, fs.MkdirAll("/journal", 0o755))
	f, err := fs.OpenFile("/journal/journal-left", os.O_RDWR|os.O_CREATE, 0o644)
	testkit.Must(t, err)
	_, err = f.WriteAt([]byte("damaged"), 0)
	testkit.Must(t, errors.Join(err, f.Close()))
	for range 2 {
		if _, err := OpenJournal(JournalOptions{FS: fs, Dir: "/journal", Root: "/", Logger: quiet()}); !errors.Is(err, ErrJournalDamaged) {
			t.Fatalf("open: %v", err)
		}
	}
}

// An append needs several writes, and the disk is full at the second. The log continues as if nothing had been written,
// and a later power loss does not restore the first write.
func TestRule9AppendUndone(t *testing.T) {
	fs := crashfs.New(1)
	o := journalOptions(fs)
	_, err := testJournal(&o, 64<<10)
	testkit.Must(t, err)
	l, err := Open(o)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
	writes := 0
	fs.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpWrite && name == "/log/00000000000000000000.log" {
			if writes++; writes == 2 {
				return syscall.ENOSPC
			}
		}
		return nil
	})
	big := make([]byte, maxUnsynced)
	err = l.Append([]NewEntry{{Index: 2, Term: 1, Type: Noop, Data: payloadOf(2, 500)}, {Index: 3, Term: 1, Type: Noop, Data: big}})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("append: %v", err)
	}
	fs.SetHook(nil)
	o.Sync.journalFrom = -1 // the next one syncs the log's file
	testkit.Must(t, l.Append([]NewEntry{{Index: 2, Term: 2, Type: Noop, Data: payloadOf(9, 100)}}))
	o.FS, o.BootID = fs.Crash(), "boot-2"
	_, err = testJournal(&o, 64<<10)
	testkit.Must(t, err)
	l, err = Open(o)
	testkit.Must(t, err)
	if term, _ := l.Term(2); l.LastIndex() != 2 || term != 2 {
		t.Fatalf("the log ends at %d, entry 2 has term %d", l.LastIndex(), term)
	}
}

// A flush that began before the journal was removed ends after it was recreated. It must not affect the new records.
func TestRule10LateFlush(t *testing.T) {
	o := journalOptions(crashfs.New(1))
	j, err := testJournal(&o, 8<<10)
	testkit.Must(t, err)
	slow := make(slowLog)
	small := func(name string, l journaled) *journalAppend {
		return &journalAppend{name: name, data: [][]byte{{1}}, size: 1, log: l}
	}
	testkit.Must(t, j.append(small("slow", slow)))
	testkit.Must(t, j.append(small("x", noLog{})))
	for gen := j.gen; j.gen == gen; {
		testkit.Must(t, j.append(noise(3000)))
	}
	testkit.Must(t, j.forget("slow"))
	retired := make(chan error, 1)
	go func() { retired <- j.retire() }()
	select {
	case err := <-retired:
		testkit.Must(t, err)
		testkit.Must(t, j.prepare())
		testkit.Must(t, j.append(small("x", noLog{})))
		close(slow)
		j.work.Wait()
		if _, ok := j.files[j.current].dirty["x"]; !ok {
			t.Fatal("a log that was journaled counts as synced")
		}
	case <-time.After(100 * time.Millisecond): // it waits
		close(slow)
		testkit.Must(t, <-retired)
	}
}

// A failed log cannot be reopened while the journal, which has its acknowledged entries, is unreadable.
func TestRule10UnreadableJournal(t *testing.T) {
	fs := crashfs.New(1)
	o := journalOptions(fs)
	j, err := testJournal(&o, 8<<10)
	testkit.Must(t, err)
	l, err := Open(o)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
	l.broken.Store(true)
	fs.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpRead && strings.HasPrefix(name, "/journal/journal-") {
			return syscall.EIO
		}
		return nil
	})
	if _, err := Open(o); err == nil {
		t.Fatal("it opens")
	}
	fs.SetHook(nil)
	if _, ok := j.files[j.current].dirty[l.name]; !ok {
		t.Fatal("the journal may be written over")
	}
	_, err = Open(o)
	testkit.Must(t, err)
}

// TestTruncateAfterReset: a truncation of a log that a reset left without a segment.
func TestTruncateAfterReset(t *testing.T) {
	var got [2]string
	for i := range got {
		o := journalOptions(crashfs.New(1))
		if i == 1 {
			_, err := testJournal(&o, 8<<10)
			testkit.Must(t, err)
		}
		l, err := Open(o)
		testkit.Must(t, err)
		testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
		testkit.Must(t, l.Reset(10, 5, 1))
		if err := l.TruncateSuffix(3); err != nil {
			got[i] = err.Error()
		}
	}
	if got[0] != got[1] {
		t.Fatalf("without a journal %q, with one %q", got[0], got[1])
	}
}

func TestTruncatingAnEmptyLogLosesNoLaterEntry(t *testing.T) {
	o := journalOptions(crashfs.New(1))
	l, err := Open(o)
	testkit.Must(t, err)
	testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
	testkit.Must(t, l.Reset(10, 5, 1))
	testkit.Must(t, l.TruncateSuffix(3))
	next := l.LastIndex() + 1
	testkit.Must(t, l.Append([]NewEntry{{Index: next, Term: 2, Type: Noop}}))
	l.Abandon()

	l, err = Open(o)
	testkit.Must(t, err)
	defer l.Abandon()
	if got := l.LastIndex(); got != next {
		t.Errorf("after a restart, the log ends at entry %d, want %d", got, next)
	}
}

// Writing a log's saved records fails, but the file may exist. After a later truncation, none of them returns.
func TestRule10LeftUnsure(t *testing.T) {
	for seed := range uint64(20) {
		fs := crashfs.New(seed)
		o, j, l := fiveJournaled(t, fs, 100)
		fs.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpSync && strings.HasPrefix(name, "/log/") || op == crashfs.OpSyncDir && name == "/journal" {
				return syscall.EIO
			}
			return nil
		})
		if err := j.retire(); err == nil {
			t.Fatal("the journal was removed")
		}
		fs.SetHook(nil)
		_ = l.Close()
		l, err := Open(o)
		testkit.Must(t, err)
		testkit.Must(t, j.retire())
		testkit.Must(t, l.TruncateSuffix(3))
		testkit.Must(t, l.Append([]NewEntry{{Index: 3, Term: 2, Type: Noop}}))
		o.FS, o.BootID = fs.Crash(), "boot-2"
		_, err = testJournal(&o, 8<<10)
		testkit.Must(t, err)
		l, err = Open(o)
		testkit.Must(t, err)
		if term, _ := l.Term(3); l.LastIndex() != 3 || term != 2 {
			t.Fatalf("the log ends at %d, entry 3 is of term %d", l.LastIndex(), term)
		}
	}
}

// A bit flips in an entry that the journal no longer has, later entries are appended, and the power fails. The
// journal's later records prove that the entry was durable, so this is corruption and not a torn write.
func TestRule12JournalProvesWhatCounted(t *testing.T) {
	path := "/log/" + segmentName(0) + logSuffix
	for pos := int64(0); pos < 600; pos += 7 {
		fs := crashfs.New(1)
		o, j, l := fiveJournaled(t, fs, 100)
		turnOver(t, j)
		turnOver(t, j)
		testkit.Must(t, l.Append([]NewEntry{{Index: 6, Term: 1, Type: Noop, Data: payloadOf(6, 100)}}))
		testkit.Must(t, fs.Flip(path, pos, 1))
		o.FS, o.BootID = fs.Crash(), "boot-2"
		_, err := testJournal(&o, 8<<10)
		testkit.Must(t, err)
		for range 2 { // nor when it is opened again
			if l, err := Open(o); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("flip at %d: %v; the log ends at %d of 6", pos, err, l.LastIndex())
			}
		}
	}
}
