package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

func TestIdentityIsMadeOnceAndBelongsToOneNode(t *testing.T) {
	dir := t.TempDir()
	a, err := Load(vfs.OS(), dir, 1)
	if err != nil {
		t.Fatal(err)
	}
	if a.Incarnation == 0 || a.Incarnation > incarnationMax {
		t.Fatalf("incarnation %x", a.Incarnation)
	}
	a.ClusterID = "c"
	if err := a.Save(vfs.OS(), dir); err != nil {
		t.Fatal(err)
	}
	b, err := Load(vfs.OS(), dir, 1)
	if err != nil || b != a {
		t.Fatalf("%+v, %v; want %+v", b, err, a)
	}
	if _, err := Load(vfs.OS(), dir, 2); !errors.Is(err, ErrWrongNode) {
		t.Fatalf("another node id: %v", err)
	}
	for _, name := range []string{MetaFile, MetaCopy} {
		if err := vfs.WriteFile(vfs.OS(), dir, dir+"/"+name, []byte("{")); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Load(vfs.OS(), dir, 1); !errors.Is(err, ErrFormat) {
		t.Fatalf("damaged: %v", err)
	}
}

// A directory of the first format is upgraded to the current one, and stays so after a crash. A directory of an unknown
// format is left unchanged, and the error says what to do.
func TestDataFolderFormat(t *testing.T) {
	fsys, dir := crashfs.New(1), "data"
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := (Identity{Format: oldestFormat, NodeID: 1, Incarnation: 5}).Save(fsys, dir); err != nil {
		t.Fatal(err)
	}
	if id, err := Load(fsys, dir, 2); !errors.Is(err, ErrWrongNode) {
		t.Fatalf("another node's folder: %+v, %v", id, err)
	}
	id, err := Load(fsys, dir, 1)
	if err != nil || id.Format != FormatVersion || id.Incarnation != 5 {
		t.Fatalf("%+v, %v", id, err)
	}
	after := fsys.Crash()
	if again, err := Load(after, dir, 1); err != nil || again != id {
		t.Fatalf("after a crash: %+v, %v; want %+v", again, err, id)
	}
	if buf, err := vfs.ReadFile(after, dir+"/"+MetaFile, maxMetaSize); err != nil || !strings.Contains(string(buf), `"format": 2`) {
		t.Fatalf("after a crash: %s, %v", buf, err)
	}
	for _, format := range []int{0, SharesFormat + 1} {
		if err := (Identity{Format: format, NodeID: 1, Incarnation: 5}).Save(after, dir); err != nil {
			t.Fatal(err)
		}
		_, err := Load(after, dir, 1)
		if !errors.Is(err, ErrFormat) || !strings.Contains(err.Error(), fmt.Sprintf("has format %d, this version reads 1 to 4", format)) {
			t.Errorf("format %d: %v", format, err)
		}
	}
}

// Power is lost at each sync of a save. The directory has either the old or the new identity, and keeps it whichever
// bits of either file flip then or after the next start.
func TestIdentityCrashThenFlip(t *testing.T) {
	before, next := Identity{Format: FormatVersion, NodeID: 1, Incarnation: 5, Generation: 1}, Identity{Format: FormatVersion, NodeID: 1, Incarnation: 5, Generation: 2}
	seen := map[Identity]int{}
	for seed := range uint64(20) {
		for at, crashed := 1, true; crashed; at++ {
			fsys := crashfs.New(seed)
			if err := before.Save(fsys, "/"); err != nil {
				t.Fatal(err)
			}
			fsys.CrashAt(at)
			if err := next.Save(fsys, "/"); (err != nil) != fsys.Crashed() {
				t.Fatal(err)
			}
			crashed = fsys.Crashed()
			fsys = fsys.Crash()
			if seed%2 == 1 { // before the next start
				flip(t, fsys, MetaFile)
			}
			id, err := Load(fsys, "/", 1)
			if err != nil || id != before && id != next || !crashed && id != next {
				t.Fatalf("sync %d: %+v, %v", at, id, err)
			}
			seen[id]++
			for _, name := range []string{MetaFile, MetaCopy, MetaFile} {
				fsys = fsys.Crash()
				flip(t, fsys, name)
				if again, err := Load(fsys, "/", 1); err != nil || again != id {
					t.Fatalf("sync %d, then a flip in %s: %+v, %v; it was %+v", at, name, again, err, id)
				}
			}
		}
	}
	if len(seen) != 2 {
		t.Fatalf("not both outcomes: %v", seen)
	}
}

// The first start of this version on a disk without a free byte: the copy cannot be written, and the broker starts.
func TestIdentityOnAFullDisk(t *testing.T) {
	fsys := crashfs.New(1)
	id := Identity{Format: FormatVersion, NodeID: 1, Incarnation: 5}
	if err := errors.Join(id.Save(fsys, "/"), fsys.Remove("/"+MetaCopy)); err != nil {
		t.Fatal(err)
	}
	fsys.SetSpace(fsys.Used())
	if got, err := Load(fsys, "/", 1); err != nil || got != id {
		t.Fatalf("%+v, %v", got, err)
	}
	if _, err := fsys.Stat("/" + MetaCopy); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("half a copy: %v", err)
	}
}

// flip makes a file of the identity one that does not check.
func flip(t *testing.T, fsys *crashfs.FS, name string) {
	t.Helper()
	if err := fsys.Flip("/"+name, 0, 1); err != nil {
		t.Fatal(err)
	}
}

func TestDataFolderIsLocked(t *testing.T) {
	dir := t.TempDir()
	held, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(dir); !errors.Is(err, ErrLocked) {
		t.Fatalf("second lock: %v", err)
	}
	held.Release()
	held, err = Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	held.Release()
}

// Each bit of each of the two identity files: the broker starts as what it was.
func TestFlippedBitsOfTheIdentity(t *testing.T) {
	fsys := crashfs.New(1)
	id := Identity{Format: FormatVersion, NodeID: 3, Incarnation: 4711, ClusterID: "MkU3OEVBNTcwNTJENDM2Qg"}
	if err := id.Save(fsys, "/"); err != nil {
		t.Fatal(err)
	}
	sound, err := vfs.ReadFile(fsys, "/"+MetaFile, maxMetaSize)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{MetaFile, MetaCopy} {
		for bit := range 8 * len(sound) {
			if err := fsys.Flip("/"+name, int64(bit/8), 1<<(bit%8)); err != nil {
				t.Fatal(err)
			}
			if got, err := Load(fsys, "/", 3); err != nil || got != id {
				t.Fatalf("%s, bit %d: %+v, %v; it is %+v", name, bit, got, err, id)
			}
			if err := id.Save(fsys, "/"); err != nil { // a flip may change nothing of what it says
				t.Fatal(err)
			}
		}
	}
}
