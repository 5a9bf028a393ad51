package remote_test

import (
	"bytes"
	"errors"
	"io/fs"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

func TestMemory(t *testing.T) { remotetest.Suite(t, &remotetest.Memory{}, 30) }

func TestDirectory(t *testing.T) {
	remotetest.Suite(t, remote.NewDirectory(vfs.OS(), t.TempDir()), 30)
}

// simulatedDirectory returns a client of cluster "a" in the directory /store of a new file system.
func simulatedDirectory(t *testing.T, seed uint64) (*crashfs.FS, *remote.Client) {
	disk := crashfs.New(seed)
	testkit.Must(t, vfs.MakeDir(disk, "/store"))
	return disk, remotetest.NewClient(t, remote.NewDirectory(disk, "/store"), "a")
}

func wantError(t *testing.T, err, want error) {
	if t.Helper(); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func wantCause(t *testing.T, c *remote.Client, want remote.Cause) {
	if t.Helper(); c.Health().Cause != want {
		t.Errorf("the health is %+v, want the cause %q", c.Health(), want)
	}
}

func TestDirectoryObjectIsWholeOrAbsentAfterPowerLoss(t *testing.T) {
	const name = "a/topics/t/0/x"
	content := bytes.Repeat([]byte("record"), 1000)
	for seed := range uint64(20) {
		for at, stored := 1, false; !stored; at++ {
			disk, c := simulatedDirectory(t, seed)
			disk.CrashAt(at)
			stored = c.Put(t.Context(), name, remote.Bytes(content)) == nil
			got, err := remotetest.ReadAll(t.Context(), remote.NewDirectory(disk.Crash(), "/store"), name, 1<<20)
			if absent := errors.Is(err, remote.ErrNotFound); (stored || !absent) && !bytes.Equal(got, content) {
				t.Fatalf("seed %d, sync %d, acknowledged %v: %d bytes, %v", seed, at, stored, len(got), err)
			}
		}
	}
}

// The client has just seen the marker, so only the directory store can notice that its file system is gone.
func TestRuleT5UnmountedDirectoryTakesNoUpload(t *testing.T) {
	disk, c := simulatedDirectory(t, 1)
	testkit.Must(t, disk.Rename("/store/a", "/mounted"))
	wantError(t, c.Put(t.Context(), "a/pieces/x", remote.Bytes(nil)), remote.ErrNoMarker)
	wantCause(t, c, remote.NoMarker)
	if entries, _ := disk.ReadDir("/store"); len(entries) > 0 {
		t.Errorf("the mount point has %v", entries)
	}
	testkit.Must(t, disk.Remove("/store"))
	wantError(t, c.CreateMarker(t.Context()), remote.ErrDown)
	wantError(t, c.Get(t.Context(), "a/marker", 0, make([]byte, 1)), remote.ErrDown)

	testkit.Must(t, errors.Join(disk.MkdirAll("/store", 0o755), disk.Rename("/mounted", "/store/a")))
	testkit.Must(t, c.Probe(t.Context(), 1))
	wantCause(t, c, "")
}

func TestDirectoryNamesTheCause(t *testing.T) {
	for err, want := range map[error]remote.Cause{
		syscall.ENOSPC: remote.Full, syscall.EDQUOT: remote.Full, syscall.EROFS: remote.Refused,
		fs.ErrPermission: remote.Refused, syscall.EIO: remote.Down,
	} {
		disk, c := simulatedDirectory(t, 1)
		disk.SetHook(func(op crashfs.Op, _ string) error {
			if op == crashfs.OpWrite {
				return err
			}
			return nil
		})
		wantError(t, c.Put(t.Context(), "a/pieces/x", remote.Bytes([]byte{1})), err)
		wantCause(t, c, want)
		if left, _ := disk.ReadDir("/store/a/uploads"); len(left) > 0 {
			t.Errorf("%v left %v", err, left)
		}
	}
}

func TestRuleT6HungFileSystemEndsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, c := simulatedDirectory(t, 1)
		disk.SetHook(func(op crashfs.Op, _ string) error {
			if op == crashfs.OpRead {
				time.Sleep(time.Hour)
			}
			return nil
		})
		p := []byte{0}
		wantError(t, c.Get(t.Context(), "a/marker", 0, p), remote.ErrSlow)
		time.Sleep(2 * time.Hour)
		if p[0] != 0 {
			t.Error("the read wrote to the buffer after Get had returned")
		}
	})
}

func TestNamesCannotLeaveTheStore(t *testing.T) {
	disk, c := simulatedDirectory(t, 1)
	directory := remote.NewDirectory(disk, "/store")
	for _, name := range []string{"a/../../x", "/a/x", "a//x", "a/.x", `a/..\x`, "a/c:x", "a/x\x00", "a/" + string(bytes.Repeat([]byte("x"), 600))} {
		for _, s := range []remote.Store{c, directory} {
			wantError(t, s.Put(t.Context(), name, remote.Bytes(nil)), remote.ErrName)
			wantError(t, s.Get(t.Context(), name, 0, nil), remote.ErrName)
			wantError(t, s.Delete(t.Context(), name), remote.ErrName)
			wantError(t, s.List(t.Context(), name, nil), remote.ErrName)
		}
	}
	wantCause(t, c, "")
}
