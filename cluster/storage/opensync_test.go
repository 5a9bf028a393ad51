package storage

import (
	"errors"
	"testing"

	"github.com/balsa-broker/balsa/internal/vfs"
)

var errLost = errors.New("a page was not written")

// lossy is a file whose own sync fails.
type lossy struct{ vfs.File }

func (lossy) Sync() error { return errLost }

// While many replicas open, the sync of the whole file system can succeed although one file could not be written. That
// file does not count as synced.
func TestRule8GatheredSyncTellsOfEachFile(t *testing.T) {
	s := &OpenSync{fs: vfs.OS(), dir: t.TempDir()}
	var fsys vfs.FS
	for range batchThreshold {
		var end func()
		fsys, end = s.Begin()
		defer end()
	}
	if err := (&openFile{lossy{}, fsys.(*openFS)}).Sync(); !errors.Is(err, errLost) {
		t.Fatalf("a file that was not written counts as synced: %v", err)
	}
}
