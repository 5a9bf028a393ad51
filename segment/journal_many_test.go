package segment

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// A start replays the logs concurrently.
func TestJournalReplaysAtOnce(t *testing.T) {
	const logs = 8
	o := journalOptions(crashfs.New(1))
	_, err := testJournal(&o, 64<<10)
	testkit.Must(t, err)
	for i := range logs {
		o := o
		o.Dir = fmt.Sprintf("/log-%d", i)
		l, err := Open(o)
		testkit.Must(t, err)
		appendFive(t, l, 20)
	}
	o.FS = o.FS.(*crashfs.FS).Crash()
	var come atomic.Int32
	all := make(chan struct{})
	o.FS.(*crashfs.FS).SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpSync && strings.HasPrefix(name, "/log-") {
			if come.Add(1) == logs {
				close(all)
			}
			select {
			case <-all:
			case <-time.After(time.Minute):
				return errors.New("nobody else came")
			}
		}
		return nil
	})
	j, err := testJournal(&o, 64<<10)
	testkit.Must(t, err)
	if len(j.left) > 0 {
		t.Fatalf("%d logs were synced by themselves", len(j.left))
	}
}

// A log is truncated while the journal briefly rejects appends. The truncation waits instead of retiring the journal,
// which would sync every log first.
func TestForgetWaitsForRoom(t *testing.T) {
	start := func(t *testing.T) (fs *crashfs.FS, j *Journal, l *Log, removed *atomic.Int32) {
		fs, removed = crashfs.New(1), new(atomic.Int32)
		_, j, l = fiveJournaled(t, fs, 20)
		return fs, j, l, removed
	}
	count := func(removed *atomic.Int32, op crashfs.Op, name string) {
		if op == crashfs.OpRemove && strings.HasPrefix(name, "/journal/journal-") {
			removed.Add(1)
		}
	}
	t.Run("both files in use", func(t *testing.T) {
		fs, j, l, removed := start(t)
		fs.SetHook(func(op crashfs.Op, name string) error { count(removed, op, name); return nil })
		slow := make(slowLog)
		testkit.Must(t, j.append(&journalAppend{name: "slow", data: [][]byte{{1}}, size: 1, log: slow}))
		var err error
		for err == nil {
			err = j.append(noise(3000))
		}
		for err = nil; err == nil; { // to the last sector
			err = j.append(noise(1))
		}
		done := make(chan error, 1)
		go func() { done <- l.TruncateSuffix(3) }()
		select {
		case err := <-done:
			t.Fatalf("it did not wait: %v", err)
		case <-time.After(50 * time.Millisecond):
		}
		close(slow)
		testkit.Must(t, <-done)
		if removed.Load() > 0 {
			t.Fatal("the journal was given up")
		}
	})
	t.Run("there is room again", func(t *testing.T) { // another took it first: the next flush is under way
		_, j, _, _ := start(t)
		slow := make(slowLog)
		defer close(slow)
		testkit.Must(t, j.append(&journalAppend{name: "slow", data: [][]byte{{1}}, size: 1, log: slow}))
		gen := j.gen
		for j.gen == gen {
			testkit.Must(t, j.append(noise(3000)))
		}
		done := make(chan bool, 1)
		go func() { done <- j.waitForRoom(gen) }()
		select {
		case goesOn := <-done:
			if !goesOn {
				t.Fatal("the journal was given up")
			}
		case <-time.After(time.Minute):
			t.Fatal("it waits though there is room")
		}
	})
}
