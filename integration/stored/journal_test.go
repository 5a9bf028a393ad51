package stored

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
)

// After a kill, the segments already have all journaled bytes. This test erases those bytes, as a power loss could, so
// that only a complete replay of the baseline's journal restores the segments.
func TestStoredJournalIsReplayedWhole(t *testing.T) {
	t.Parallel()
	for _, release := range harness.StoreBaselines {
		t.Run(release, func(t *testing.T) { replayStoredJournal(t, release) })
	}
}

func replayStoredJournal(t *testing.T, release string) {
	t.Helper()
	dir := t.TempDir()
	testkit.Must(t, unpack(filepath.Join("testdata", release+"-killed.tar.zst"), dir))
	for id := 1; id <= nodes; id++ {
		data := filepath.Join(dir, fmt.Sprint("broker-", id))
		o := segment.JournalOptions{
			FS: vfs.OS(), Dir: filepath.Join(data, "journal"), Root: filepath.Join(data, "topics"),
		}
		want, erased := map[string][]byte{}, 0
		for log, records := range journaledRanges(t, filepath.Join(o.Dir, "journal-0")) {
			files, err := filepath.Glob(filepath.Join(o.Root, log, "*.log"))
			testkit.Must(t, err)
			if len(files) == 0 {
				continue
			}
			last := files[len(files)-1] // the other segments were synced when they were closed
			b, err := os.ReadFile(last)
			testkit.Must(t, err)
			want[last] = bytes.Clone(b)
			for _, r := range records {
				if r.file == filepath.Base(last) {
					clear(b[r.pos:][:r.size])
					erased++
				}
			}
			testkit.Must(t, os.WriteFile(last, b, 0o644))
		}
		if erased < 20 {
			t.Fatalf("broker %d: only %d records were erased", id, erased)
		}
		j, err := segment.OpenJournal(o)
		testkit.Must(t, err)
		testkit.Must(t, j.Close())
		for file, b := range want {
			if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, b) {
				t.Errorf("%s was not restored: %v", file, err)
			}
		}
	}
}

type journaledRange struct {
	file      string
	pos, size int
}

// journaledRanges lists the records of a journal file by log. It is independent of the parser under test.
func journaledRanges(t *testing.T, path string) map[string][]journaledRange {
	t.Helper()
	b, err := os.ReadFile(path)
	testkit.Must(t, err)
	logs := map[string][]journaledRange{}
	for bytes.HasPrefix(b, []byte("BJNB")) {
		d := binfields.Reader{Rest: b[24:]}
		length := d.Uint32()
		for range d.Uint32() {
			kind, nameSize := d.Byte(), int(d.Uint16())
			r := journaledRange{file: fmt.Sprintf("%020d.log", d.Int64())}
			d.Uint64() // the segment's ID
			r.pos, r.size = int(d.Int64()), int(d.Uint32())
			name := string(d.Bytes(nameSize))
			d.Bytes(r.size)
			logs[name] = append(logs[name], r)
			if kind == 2 {
				delete(logs, name)
			}
		}
		b = b[(length+511)/512*512:]
	}
	return logs
}
