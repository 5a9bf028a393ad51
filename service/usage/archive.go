package usage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/vfs"
)

const (
	// keptDays is the number of days with records that a broker keeps.
	keptDays = 400
	// maxSheetBytes is enough for meta.MaxVHosts with the longest names.
	maxSheetBytes = 32 << 20
	sheetFormat   = 1
)

// sheet has what one process of one broker has counted on one day. Only that process changes it, so copies never
// conflict: the highest version is the best. It is stored as JSON in the file DAY_RUN_VERSION.json.
type sheet struct {
	Format  int                        `json:"format"`
	Day     string                     `json:"day"` // in UTC
	Run     string                     `json:"run"` // random for each process
	Version uint64                     `json:"version"`
	VHosts  map[string]api.UsageTotals `json:"vhosts"`
}

func (s *sheet) id() string { return s.Day + "_" + s.Run }

func dayOf(id string) string {
	day, _, _ := strings.Cut(id, "_")
	return day
}

var sheetFile = regexp.MustCompile(`^(\d{4}-\d\d-\d\d_[A-Z0-9]{1,32})_(\d+)\.json$`)

func fileName(id string, version uint64) string { return fmt.Sprintf("%s_%d.json", id, version) }

// archive has the sheets of all brokers on the local disk. Its methods may be called concurrently.
type archive struct {
	fs  vfs.FS
	dir string
	log *slog.Logger

	files    iolock.Mutex      // orders the reads and writes of files; taken before mu
	mu       sync.Mutex        // guards versions
	versions map[string]uint64 // by the ID of a sheet
}

// openArchive lists the stored sheets, and removes what a crash has left behind.
func openArchive(fsys vfs.FS, dir string, log *slog.Logger) *archive {
	a := &archive{fs: fsys, dir: dir, log: log, versions: map[string]uint64{}}
	files, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("Listing the usage records", "err", err)
	}

	for _, f := range files {
		if parts := sheetFile.FindStringSubmatch(f.Name()); parts != nil {
			version, _ := strconv.ParseUint(parts[2], 10, 64)
			a.versions[parts[1]] = max(a.versions[parts[1]], version)
		}
	}
	for _, f := range files {
		parts := sheetFile.FindStringSubmatch(f.Name())
		if f.Name() != journalFile && (parts == nil || f.Name() != fileName(parts[1], a.versions[parts[1]])) {
			a.remove(f.Name())
		}
	}
	return a
}

func (a *archive) remove(name string) {
	if err := vfs.Remove(a.fs, filepath.Join(a.dir, name)); err != nil {
		a.log.Warn("Removing a usage record", "err", err)
	}
}

// list returns the version of each sheet.
func (a *archive) list() map[string]uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.versions)
}

func (a *archive) version(id string) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.versions[id]
}

func (a *archive) setVersion(id string, version uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if version == 0 {
		delete(a.versions, id)
	} else {
		a.versions[id] = version
	}
}

// store makes a sheet durable, unless the archive has that version or a later one.
func (a *archive) store(s *sheet) error {
	name := fileName(s.id(), s.Version)
	if s.Format != sheetFormat || !sheetFile.MatchString(name) {
		return fmt.Errorf("the usage record %.100q of format %d is not understood", name, s.Format)
	}
	a.files.Lock()
	defer a.files.Unlock()
	old := a.version(s.id())
	if s.Version <= old {
		return nil
	}

	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if err := vfs.MakeDir(a.fs, a.dir); err != nil {
		return err
	}
	if err := vfs.WriteFile(a.fs, a.dir, filepath.Join(a.dir, name), data); err != nil {
		return err
	}
	a.setVersion(s.id(), s.Version)
	a.remove(fileName(s.id(), old))
	return nil
}

// load returns a sheet, or nil if there is none. It forgets a damaged one, which is then copied from another broker.
func (a *archive) load(id string) (*sheet, error) {
	a.files.Lock()
	defer a.files.Unlock()
	version := a.version(id)
	if version == 0 {
		return nil, nil
	}

	name := fileName(id, version)
	data, err := vfs.ReadFile(a.fs, filepath.Join(a.dir, name), maxSheetBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	s := new(sheet)
	if json.Unmarshal(data, s) != nil || s.id() != id || s.Version != version {
		a.setVersion(id, 0)
		a.remove(name)
		return nil, fmt.Errorf("the usage record %s was damaged, and is copied again from another broker", name)
	}
	return s, nil
}

// trim removes the oldest days. It counts the days that have records, so that a wrong clock cannot delete the others.
func (a *archive) trim() {
	a.files.Lock()
	defer a.files.Unlock()
	versions := a.list()
	days, last := 0, ""
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(versions))) {
		if dayOf(id) != last {
			last = dayOf(id)
			days++
		}
		if days > keptDays {
			a.setVersion(id, 0)
			a.remove(fileName(id, versions[id]))
		}
	}
}
