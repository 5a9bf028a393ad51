package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/internal/vfs"
)

func TestFolderOfARunningBrokerIsGone(t *testing.T) {
	for name, c := range map[string]struct {
		change func(dir string) error
		gone   bool
	}{
		"nothing happens":        {func(string) error { return nil }, false},
		"the identity is stored": {func(dir string) error { return (&Identity{Format: 1, NodeID: 1, Incarnation: 5}).Save(vfs.OS(), dir) }, false},
		"the lock is deleted":    {func(dir string) error { return os.Remove(filepath.Join(dir, LockFile)) }, false},
		"the folder is deleted":  {os.RemoveAll, true},
		"the folder is moved":    {func(dir string) error { return os.Rename(dir, dir+".old") }, true},
		"a backup is put in its place": {func(dir string) error {
			backup := dir + ".backup"
			return errors.Join(os.CopyFS(backup, os.DirFS(dir)), os.RemoveAll(dir), os.Rename(backup, dir))
		}, true},
		"a backup is copied into it": {func(dir string) error {
			backup := dir + ".backup"
			err := os.CopyFS(backup, os.DirFS(dir))
			for _, name := range []string{MetaFile, MetaCopy, LockFile} {
				err = errors.Join(err, os.Remove(filepath.Join(dir, name)))
			}
			return errors.Join(err, os.CopyFS(dir, os.DirFS(backup)))
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			if err := os.Mkdir(dir, 0o755); err != nil {
				t.Fatal(err)
			}
			held, err := Lock(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer held.Release()
			if _, err := Load(vfs.OS(), dir, 1); err != nil {
				t.Fatal(err)
			}
			if err := c.change(dir); err != nil {
				t.Fatal(err)
			}
			if err := held.Check(vfs.OS()); errors.Is(err, ErrGone) != c.gone {
				t.Error(err)
			}
		})
	}
}
