package replica

import (
	"errors"
	"io/fs"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
)

// deletedVotes lists the replicas whose votes were deleted.
type deletedVotes []uint64

func (v *deletedVotes) ReleaseLog(string) error { return nil }

func (v *deletedVotes) DeleteVotes(id uint64) error {
	*v = append(*v, id)
	return nil
}

func newTestDirectories(t *testing.T, disk vfs.FS, remains Remains) *directories {
	t.Helper()
	d, err := openDirectories(disk, "/topics", remains, testbed.Logger(t, 1))
	testkit.Must(t, err)
	return d
}

// failingSyncs is a disk on which the directory of the replicas cannot be synced.
type failingSyncs struct{ vfs.FS }

func (f failingSyncs) SyncDir(name string) error {
	if name == "/topics" {
		return syscall.EIO
	}
	return f.FS.SyncDir(name)
}

// Rule 1: a power loss may undo a rename that is not synced, and the replica then needs its votes.
func TestRule1VotesOutlastAnUnsyncedRename(t *testing.T) {
	for name, remove := range map[string]func(*directories, uint64, string){
		"discard": (*directories).discard, "quarantine": (*directories).quarantine,
	} {
		disk, votes := crashfs.New(1), &deletedVotes{}
		testkit.Must(t, errors.Join(disk.MkdirAll("/topics/t-0-11", 0o755), disk.MkdirAll("/topics/t-1-12", 0o755)))
		failing, healthy := newTestDirectories(t, failingSyncs{disk}, votes), newTestDirectories(t, disk, votes)

		remove(failing, 11, "/topics/t-0-11")
		remove(healthy, 12, "/topics/t-1-12")
		remove(healthy, 13, "/topics/t-2-13") // this directory was lost
		healthy.close()
		if want := []uint64{12, 13}; !slices.Equal(*votes, want) {
			t.Errorf("%s has deleted the votes of the replicas %v, want %v", name, *votes, want)
		}
	}
}

// slowRemovals is a disk that takes a minute to delete each file.
type slowRemovals struct{ vfs.FS }

func (s slowRemovals) RemoveAll(name string) error {
	time.Sleep(time.Minute)
	return s.FS.RemoveAll(name)
}

// Nothing waits for the files of a deleted replica to be removed. A shutdown waits for one file at most, and the next
// start removes the rest.
func TestLargeReplicaGoesLittleByLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New(1)
		if err := disk.MkdirAll("/topics/t-0-11", 0o755); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"1", "2", "3", "4"} {
			if err := vfs.WriteFile(disk, "/topics/t-0-11", "/topics/t-0-11/"+name, []byte("records")); err != nil {
				t.Fatal(err)
			}
		}
		start := func() *directories { return newTestDirectories(t, slowRemovals{disk}, &deletedVotes{}) }
		began := time.Now()
		d := start()
		d.discard(11, "/topics/t-0-11")
		if took := time.Since(began); took > 0 {
			t.Errorf("deleting a replica took %v", took)
		}
		time.Sleep(90 * time.Second) // one file is gone, and the next about to go
		d.close()
		if took := time.Since(began); took > 2*time.Minute {
			t.Errorf("the stop took until %v", took)
		}
		if left, err := disk.ReadDir("/topics/t-0-11.deleted"); err != nil || len(left) != 2 {
			t.Errorf("%d files are left: %v", len(left), err)
		}
		d = start()
		time.Sleep(time.Hour)
		if _, err := disk.Stat("/topics/t-0-11.deleted"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the next start leaves it: %v", err)
		}
		d.close()
	})
}

// The remains of a replica whose creation was interrupted by a crash are removed before it is created again under the
// same name.
func TestHalfMadeReplicaIsRemoved(t *testing.T) {
	disk := crashfs.New(1)
	for _, dir := range []string{"/topics/t-0-11", "/topics/t-0-12" + staging.Suffix} {
		if err := disk.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	d := newTestDirectories(t, disk, &deletedVotes{})
	left, err := disk.ReadDir("/topics")
	if err != nil || len(left) != 1 || !d.claim(11) || d.claim(12) {
		t.Errorf("a start has left %v (%v), want only the directory of replica 11, for the table to claim", left, err)
	}
}

// Of a partition's two quarantined directories, the newer replica's is kept, even if its ID has more digits.
func TestNewestAsideStays(t *testing.T) {
	fs := crashfs.New(1)
	for _, name := range []string{"t-0-9.damaged", "t-0-10.damaged", "t-0-8.damaged"} {
		if err := fs.MkdirAll("/topics/"+name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	newTestDirectories(t, fs, &deletedVotes{}).tasks.Wait()
	left, err := fs.ReadDir("/topics")
	if err != nil || len(left) != 1 || left[0].Name() != "t-0-10.damaged" {
		t.Errorf("a start has left %v (%v), want only t-0-10.damaged", left, err)
	}
}
