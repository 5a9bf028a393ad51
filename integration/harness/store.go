package harness

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// StoreFiles returns the sorted paths of the objects of one kind, such as "topics", in a directory store.
func StoreFiles(t *testing.T, dir, kind string) (paths []string) {
	t.Helper()
	roots, err := filepath.Glob(filepath.Join(dir, "*", kind))
	testkit.Must(t, err)
	for _, root := range roots {
		testkit.Must(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				paths = append(paths, path)
			}
			return UnlessVanished(err)
		}))
	}
	return paths
}

// UnlessVanished ignores the error for a file that a running broker has just renamed or deleted.
func UnlessVanished(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
