package segment

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// reopenAfterPowerLoss replays the journal and opens the log, on what a power loss leaves of the disk.
func reopenAfterPowerLoss(t *testing.T, disk *crashfs.FS) *Log {
	t.Helper()
	o := journalOptions(disk.Crash())
	o.BootID = "boot-2"
	_, err := testJournal(&o, 8<<10)
	testkit.Must(t, err)
	l, err := Open(o)
	testkit.Must(t, err)
	return l
}

// failWriteback loses dirty pages of a file, without an error for any later sync. Linux does that if the writeback of
// a closed file fails, and its inode is then evicted.
func failWriteback(t *testing.T, disk *crashfs.FS, name string) {
	t.Helper()
	f, err := disk.OpenFile(name, os.O_RDWR, 0)
	testkit.Must(t, err)
	defer f.Close()
	disk.SetHook(func(crashfs.Op, string) error { return syscall.EIO })
	defer disk.SetHook(nil)
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatal(err)
	}
}

func TestRule10SleepingLogSurvivesAForgottenWriteError(t *testing.T) {
	for seed := range uint64(10) {
		disk := crashfs.New(seed)
		_, j, l := fiveJournaled(t, disk, 600)
		testkit.Must(t, l.Suspend())
		failWriteback(t, disk, l.active().logPath())
		turnOver(t, j)
		turnOver(t, j)
		if last := reopenAfterPowerLoss(t, disk).LastIndex(); last != 5 {
			t.Errorf("seed %d: %d of 5 acknowledged entries are left", seed, last)
		}
	}
}

// falseHoles is a file system that reports the holes of another file for every segment. Its segments accept no appends.
type falseHoles struct {
	vfs.FS
	like *os.File
}

type fileWithFalseHoles struct {
	vfs.File
	like *os.File
}

func (f fileWithFalseHoles) OS() *os.File { return f.like }

func (h falseHoles) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := h.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, logSuffix) {
		return f, err
	}
	return fileWithFalseHoles{f, h.like}, nil
}

func TestRule12FalseHoleDoesNotEndTheLog(t *testing.T) {
	like, err := os.Create(filepath.Join(t.TempDir(), "holes"))
	testkit.Must(t, err)
	defer like.Close()
	for _, holeAt := range []int{0, 4096, 8192} {
		_, err := like.WriteAt(bytes.Repeat([]byte{1}, holeAt), 0)
		testkit.Must(t, err)
		disk := crashfs.New(1)
		o := journalOptions(disk)
		l, err := Open(o)
		testkit.Must(t, err)
		appendFive(t, l, 3000)
		o.FS = falseHoles{disk.Kill(), like}
		l, err = Open(o)
		testkit.Must(t, err)
		if l.LastIndex() != 5 {
			t.Errorf("with a hole at %d, %d of 5 acknowledged entries are left", holeAt, l.LastIndex())
		}
	}
}

// A device that garbles the whole block of an interrupted write breaks an assumption of docs/durability.md. The
// entries in that block may then be lost, but the earlier ones are kept, and none is altered.
func TestGarbledBlockLosesOnlyItsOwnEntries(t *testing.T) {
	const block, size, inFirstBlock = 4096, 800, 3
	for seed := range uint64(10) {
		disk := crashfs.New(seed)
		_, j, _ := fiveJournaled(t, disk, size)
		for at := range int64(block) {
			testkit.Must(t, disk.Flip(j.path(j.current), block+at, 0x55))
		}
		l := reopenAfterPowerLoss(t, disk)
		t.Logf("seed %d: %d of 5 entries are left", seed, l.LastIndex())
		for index := uint64(1); index <= max(l.LastIndex(), inFirstBlock); index++ {
			if e, err := l.Entry(index); err != nil || !bytes.Equal(e.Payload, payloadOf(index, size)) {
				t.Errorf("seed %d: entry %d is lost or altered: %v", seed, index, err)
			}
		}
	}
}
