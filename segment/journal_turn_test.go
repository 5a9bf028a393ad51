package segment

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// turnOver fills the journal until it switches files again.
func turnOver(t *testing.T, j *Journal) {
	t.Helper()
	for gen := j.gen; j.gen == gen; j.work.Wait() {
		testkit.Must(t, j.append(noise(3000)))
	}
}

// A log is truncated just before the file with its records is overwritten, and then the power or that write fails. The
// truncated entries do not return.
func TestRule10ForgetWhileTurning(t *testing.T) {
	for _, refused := range []bool{false, true} {
		for seed := range uint64(6) {
			fs := crashfs.New(seed)
			o, j, l := fiveJournaled(t, fs, 100)
			first := j.path(j.current)
			turnOver(t, j)
			reached, goOn := make(chan bool), make(chan bool)
			fs.SetHook(func(op crashfs.Op, name string) error {
				if op == crashfs.OpWrite && name == first {
					fs.SetHook(nil)
					close(reached)
					<-goOn
					return syscall.EIO
				}
				return nil
			})
			other := make(chan error, 1)
			go func() {
				var err error
				for gen := j.gen; j.gen == gen && err == nil; {
					err = j.append(noise(3000))
				}
				other <- err
			}()
			<-reached
			l.o.Sync.journalFrom = -1 // what follows is synced in the log's own file
			done := make(chan error, 1)
			go func() {
				err := l.TruncateSuffix(3)
				if err == nil {
					err = l.Append([]NewEntry{{Index: 3, Term: 2, Type: Noop, Data: payloadOf(9, 20)}})
				}
				done <- err
			}()
			if refused {
				close(goOn)
				<-other
				testkit.Must(t, <-done)
			} else {
				select {
				case err := <-done: // it did not wait
					testkit.Must(t, err)
				case <-time.After(50 * time.Millisecond):
				}
			}
			acked := refused || len(done) == 0 && l.LastIndex() == 3
			fs = fs.Crash()
			if !refused {
				close(goOn)
				<-other
			}
			o.FS, o.BootID = fs, "boot-2"
			_, err := testJournal(&o, 8<<10)
			testkit.Must(t, err)
			n, err := Open(o)
			if err != nil {
				t.Fatalf("refused %v, seed %d: %v", refused, seed, err)
			}
			if term, _ := n.Term(3); acked && (n.LastIndex() != 3 || term != 2) {
				t.Fatalf("refused %v, seed %d: the log ends at %d, entry 3 has term %d", refused, seed, n.LastIndex(), term)
			}
		}
	}
}

// Writing the first batch of a generation fails, so the file may still have the previous generation on disk. The
// journal is removed, now or by the next start after a kill, and the power fails between the two files.
func TestRule10RemovedAfterFailedTurn(t *testing.T) {
	for _, op := range []crashfs.Op{crashfs.OpWrite, crashfs.OpSync} {
		for _, kill := range []bool{false, true} {
			for seed := range uint64(12) {
				fs := crashfs.New(seed)
				o, j, l := fiveJournaled(t, fs, 100)
				first := j.path(j.current)
				turnOver(t, j)
				testkit.Must(t, l.TruncateSuffix(3))
				testkit.Must(t, l.Append([]NewEntry{{Index: 3, Term: 2, Type: Noop, Data: payloadOf(9, 20)}}))
				removed := 0
				fs.SetHook(func(got crashfs.Op, name string) error {
					switch {
					case got == op && name == first:
						if kill {
							fs.Kill()
						}
						return syscall.EIO
					case got == crashfs.OpRemove && strings.HasPrefix(name, "/journal/journal-") && name != "/journal/journal-left":
						if removed++; removed == 2 {
							return syscall.EIO
						}
					}
					return nil
				})
				var err error
				for err == nil {
					err = j.append(noise(3000))
				}
				j.work.Wait()
				if kill {
					fs = fs.Kill()
					o.FS, o.BootID = fs, "boot-1"
					removed = 0
					if _, err := testJournal(&o, 8<<10); !errors.Is(err, syscall.EIO) {
						t.Fatal(err)
					}
				}
				if removed < 2 {
					t.Fatalf("%s, kill %v: %d files were removed", op, kill, removed)
				}
				o.FS, o.BootID = fs.Crash(), "boot-2"
				_, err = testJournal(&o, 8<<10)
				testkit.Must(t, err)
				n, err := Open(o)
				if err != nil {
					t.Fatalf("%s, kill %v, seed %d: %v", op, kill, seed, err)
				}
				if term, _ := n.Term(3); n.LastIndex() != 3 || term != 2 {
					t.Fatalf("%s, kill %v, seed %d: the log ends at %d, entry 3 has term %d", op, kill, seed, n.LastIndex(), term)
				}
			}
		}
	}
}

// One log's file can no longer be synced. The other logs and the journal work normally, and the failed log has its
// records once the disk works again.
func TestRule10JournalOneBadLog(t *testing.T) {
	for _, restart := range []bool{false, true} {
		fs := crashfs.New(1)
		o := journalOptions(fs)
		j, err := testJournal(&o, 8<<10)
		testkit.Must(t, err)
		open := func(name string) (*Log, error) { o := o; o.Dir = name; return Open(o) }
		var logs []*Log
		for _, name := range []string{"/bad", "/good"} {
			l, err := open(name)
			testkit.Must(t, err)
			appendFive(t, l, 100)
			logs = append(logs, l)
		}
		fs.SetHook(func(op crashfs.Op, name string) error {
			if op == crashfs.OpSync && strings.HasPrefix(name, "/bad/") {
				return syscall.EIO
			}
			return nil
		})
		for i := range 40 {
			if err := j.append(noise(3000 * (i % 2))); err != nil && !errors.Is(err, ErrNoJournal) {
				t.Fatal(err)
			}
			j.work.Wait()
		}
		good := logs[1]
		testkit.Must(t, good.TruncateSuffix(3))
		testkit.Must(t, good.Append([]NewEntry{{Index: 3, Term: 2, Type: Noop}}))
		testkit.Must(t, good.Close())
		good, err = open("/good")
		testkit.Must(t, err)
		if _, err := open("/bad"); !errors.Is(err, syscall.EIO) {
			t.Fatalf("open: %v", err)
		}
		if restart {
			o.FS, o.BootID = fs.Crash(), "boot-2"
			_, err = testJournal(&o, 8<<10)
			testkit.Must(t, err)
			good, err = open("/good")
			testkit.Must(t, err)
		} else {
			fs.SetHook(nil)
			_ = logs[0].Close()
		}
		bad, err := open("/bad")
		testkit.Must(t, err)
		if bad.LastIndex() != 5 || good.LastIndex() != 3 {
			t.Fatalf("restart %v: the logs end at %d and %d", restart, bad.LastIndex(), good.LastIndex())
		}
		testkit.Must(t, bad.TruncateSuffix(2))
		o.FS, o.BootID = o.FS.(*crashfs.FS).Crash(), "boot-3"
		_, err = testJournal(&o, 8<<10)
		testkit.Must(t, err)
		bad, err = open("/bad")
		testkit.Must(t, err)
		if bad.LastIndex() != 1 {
			t.Fatalf("restart %v: after a truncation to 1 the log ends at %d", restart, bad.LastIndex())
		}
	}
}

// A process ends, or an attempt fails, after a journal file is removed but before its directory is synced. Records that
// were invalidated since do not return with it.
func TestRule10RemovedForGood(t *testing.T) {
	for _, kill := range []bool{false, true} {
		for seed := range uint64(80) {
			fs := crashfs.New(seed)
			o, j, l := fiveJournaled(t, fs, 100)
			turnOver(t, j)
			testkit.Must(t, l.TruncateSuffix(3))
			testkit.Must(t, l.Append([]NewEntry{{Index: 3, Term: 2, Type: Noop, Data: payloadOf(9, 20)}}))
			dirs, removed := 0, 0
			hook := func(op crashfs.Op, name string) error {
				switch {
				case op == crashfs.OpSyncDir && name == "/journal" && removed == 1:
					if dirs++; dirs == 1 {
						if kill {
							fs.Kill()
						}
						return syscall.EIO
					}
				case op == crashfs.OpRemove && strings.HasPrefix(name, "/journal/journal-") && name != "/journal/journal-left":
					removed++
				case op == crashfs.OpSyncDir && name == "/journal" && removed == 3: // the first again, the second
					return syscall.EIO
				}
				return nil
			}
			fs.SetHook(hook)
			err := j.retire()
			if err == nil {
				t.Fatal("retired")
			}
			if kill {
				fs = fs.Kill()
				o.FS = fs
				_, err = testJournal(&o, 8<<10)
			} else {
				err = j.retire()
			}
			if !errors.Is(err, syscall.EIO) || removed != 3 {
				t.Fatalf("%d removals: %v", removed, err)
			}
			o.FS, o.BootID = fs.Crash(), "boot-2"
			_, err = testJournal(&o, 8<<10)
			testkit.Must(t, err)
			n, err := Open(o)
			if err != nil {
				t.Fatalf("kill %v, seed %d: %v", kill, seed, err)
			}
			if term, _ := n.Term(3); n.LastIndex() != 3 || term != 2 {
				t.Fatalf("kill %v, seed %d: the log ends at %d, entry 3 has term %d", kill, seed, n.LastIndex(), term)
			}
		}
	}
}

// Large batches cause switches before the files are half full. The previous generation stays intact.
func TestRule10EarlySwitch(t *testing.T) {
	disk := crashfs.New(1)
	o := journalOptions(disk)
	j, err := testJournal(&o, journalBatch*3/2)
	testkit.Must(t, err)
	gen := j.gen
	testkit.Must(t, j.append(noise(700_000)))
	testkit.Must(t, j.append(noise(900_000)))
	testkit.Must(t, j.append(&journalAppend{name: "last", data: [][]byte{{1, 2, 3}}, size: 3, log: noLog{}}))
	j.work.Wait()
	testkit.Must(t, j.append(noise(700_000)))
	testkit.Must(t, j.append(noise(200_000)))
	j.work.Wait()
	if j.gen != gen+2 {
		t.Fatalf("the files changed places %d times", j.gen-gen)
	}
	again := &Journal{o: j.o}
	again.o.FS = disk.Crash()
	if logs, err := again.read(); err != nil || len(logs["last"]) != 1 {
		t.Fatalf("after a loss of power: %v, %v", logs["last"], err)
	}
}
