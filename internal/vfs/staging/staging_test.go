package staging_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"testing"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/internal/vfs/staging"
)

// fill creates the files of a new replica: one that replaces a temporary file, and one that stays open.
func fill(s *staging.Dir) (open vfs.File, err error) {
	if err := s.MkdirAll("/logs/a", 0o755); err != nil {
		return nil, err
	}
	if err := s.SyncDir("/logs"); err != nil {
		return nil, err
	}
	if err := vfs.WriteFile(s, "/logs/a", "/logs/a/identity", []byte("who")); err != nil {
		return nil, err
	}
	f, err := s.OpenFile("/logs/a/0.log", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt([]byte("entry"), 0); err != nil {
		return f, err
	}
	if !vfs.DeferSync(f) {
		return f, errors.New("the sync of a file in a new folder is not put off")
	}
	return f, s.SyncDir("/logs/a")
}

func disk(t *testing.T, seed uint64) *crashfs.FS {
	t.Helper()
	d := crashfs.New(seed)
	if err := errors.Join(d.MkdirAll("/logs", 0o755), d.SyncDir("/")); err != nil {
		t.Fatal(err)
	}
	return d
}

// check reports whether the directory exists, and fails if it is incomplete.
func check(t *testing.T, d vfs.FS) bool {
	t.Helper()
	if _, err := d.Stat("/logs/a"); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	for name, want := range map[string]string{"identity": "who", "0.log": "entry"} {
		if b, err := vfs.ReadFile(d, "/logs/a/"+name, 100); err != nil || string(b) != want {
			t.Errorf("%s holds %q, %v", name, b, err)
		}
	}
	return true
}

// After a power loss at any sync, the directory is complete or missing. It exists once Commit has returned.
func TestCrashAtEverySync(t *testing.T) {
	for _, whole := range []bool{false, true} {
		for at, committed := 1, false; !committed; at++ {
			for seed := range uint64(50) {
				t.Run(fmt.Sprint(whole, at, seed), func(t *testing.T) {
					d := disk(t, seed)
					o := staging.Options{}
					if whole { // as a sync of the file system would
						o.SyncAll = func() (bool, error) { return true, syncEverything(d) }
					}
					d.CrashAt(d.Syncs() + at)
					s := staging.New(d, "/logs/a", o)
					_, err := fill(s)
					if err == nil {
						err = s.Commit()
					}
					committed = err == nil
					if there := check(t, d.Crash()); committed && !there {
						t.Error("the folder is gone after Commit")
					}
				})
			}
		}
	}
}

func syncEverything(d *crashfs.FS) error {
	const dir = "/logs/a" + staging.Suffix
	files, err := d.ReadDir(dir)
	for _, e := range files {
		f, ferr := d.OpenFile(dir+"/"+e.Name(), os.O_RDWR, 0)
		if ferr == nil {
			ferr = errors.Join(f.Sync(), f.Close())
		}
		err = errors.Join(err, ferr)
	}
	return errors.Join(err, d.SyncDir(dir), d.SyncDir("/logs"))
}

// A failed sync fails the commit, even if the file is already closed. Nothing is committed, and the directory can be
// created again.
func TestFailedSync(t *testing.T) {
	d := disk(t, 1)
	bad := errors.New("bad sector")
	d.SetHook(func(op crashfs.Op, name string) error {
		if op == crashfs.OpSync && name == "/logs/a"+staging.Suffix+"/identity.tmp" {
			return bad
		}
		return nil
	})
	s := staging.New(d, "/logs/a", staging.Options{})
	f, err := fill(s)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Commit(); !errors.Is(err, bad) {
		t.Fatalf("Commit: %v", err)
	}
	if err := errors.Join(f.Close(), s.Discard()); err != nil {
		t.Fatal(err)
	}
	if left, err := d.ReadDir("/logs"); err != nil || len(left) > 0 {
		t.Fatalf("left: %v, %v", left, err)
	}
	d.SetHook(nil)
	s = staging.New(d, "/logs/a", staging.Options{})
	if f, err = fill(s); err == nil {
		err = s.Commit()
	}
	if err != nil || !check(t, d) {
		t.Fatalf("the second attempt: %v", err)
	}
	syncs := d.Syncs()
	if err := errors.Join(f.Sync(), s.SyncDir("/logs/a")); err != nil || d.Syncs() != syncs+2 || vfs.DeferSync(f) {
		t.Errorf("after Commit syncs are put off still: %v", err)
	}
}
