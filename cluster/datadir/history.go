package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// HistoryFile holds a History as one line of JSON, and its CRC-32 on a second line.
const HistoryFile = "history.json"

const (
	maxHistoryBytes = 1 << 20
	maxRuns         = 100
	maxSightings    = 1000
	maxDisksOfNode  = 4
	maxShownRuns    = 8
	// startOverGap is more ticks than an abandoned history can have reached unseen.
	startOverGap = 1 << 32
)

var (
	// ErrRestart means that the broker must be started again, and that no operator is needed for it.
	ErrRestart = errors.New("the broker restarts")
	// ErrHistoryDamaged means that the checksum of the HistoryFile is wrong.
	ErrHistoryDamaged = errors.New("cluster: " + HistoryFile + " is damaged")
)

// Mark is a point in the life of a disk. A broker shows a mark to others only after it has stored it, so a disk that
// lacks a mark which others have seen is an older copy (safety rule 28).
type Mark struct {
	Run  uint64 `json:"run"`  // random for each process, so that a copy never repeats a mark of its original
	Tick uint64 `json:"tick"` // rises with each mark of the disk
}

// Past is the sequence of marks that a disk has stored.
type Past struct {
	Since uint64 `json:"since,omitempty"` // marks with a lower tick are no longer judged
	Runs  []Mark `json:"runs,omitempty"`  // the last mark of each run, oldest first
}

// Lacks reports whether a mark of the same disk is missing from this past.
func (p Past) Lacks(m Mark) bool {
	includes := func(last Mark) bool { return last.Run == m.Run && last.Tick >= m.Tick }
	return m.Tick >= p.Since && !slices.ContainsFunc(p.Runs, includes)
}

// Contradicts reports whether a mark of the same disk can be neither in this past nor in its continuation. The disk
// has then had two lives, because a copy of it has stored marks too.
func (p Past) Contradicts(m Mark) bool {
	return len(p.Runs) > 0 && m.Tick <= p.Last().Tick && p.Lacks(m)
}

// Last returns the newest mark. Without one, only the tick is set.
func (p Past) Last() Mark {
	if len(p.Runs) == 0 {
		return Mark{Tick: p.Since}
	}
	return p.Runs[len(p.Runs)-1]
}

// latest returns the part of a past that has the given number of runs at most.
func (p Past) latest(runs int) Past {
	dropped := len(p.Runs) - runs
	if dropped <= 0 {
		return p
	}
	return Past{Since: p.Runs[dropped-1].Tick + 1, Runs: p.Runs[dropped:]}
}

// Sighting is the newest mark that this broker has seen of another disk.
type Sighting struct {
	Node int32  `json:"node"`
	Disk uint64 `json:"disk"` // its incarnation
	Mark
	Past Past `json:"past,omitzero"` // the last runs up to the mark; it may be unknown
}

// History is the past of a disk, and what it remembers of other disks. Its methods never modify a slice in place, so a
// copy of the struct is a snapshot.
type History struct {
	Past
	Seen []Sighting `json:"seen,omitempty"` // oldest first

	Outdated Outdated `json:"outdated,omitzero"`
	Claim    Claim    `json:"claim,omitzero"`
}

// Outdated records that a disk is an older copy. It is zero for any other disk.
type Outdated struct {
	Witness int32  `json:"witness"` // the broker that has seen a mark which the disk lacks
	Tick    uint64 `json:"tick"`    // of that mark
	// Certain is set if the witness has been running since it saw the mark, so it was not restored together with this
	// disk.
	Certain bool `json:"certain,omitempty"`
	// Rebuild is set if the cluster works without this disk. Its next start then gives up its votes.
	Rebuild bool `json:"rebuild,omitempty"`
	// Generation is that of the disk's member in the cluster's controller group. It is set with Rebuild.
	Generation uint8 `json:"generation,omitempty"`
}

// Claim records that another cluster knows a broker as its member, although the broker has bootstrapped its own.
type Claim struct {
	Broker  int32  `json:"broker"`
	Cluster string `json:"cluster_id"`
}

// IsOutdated reports whether the disk is known to be an older copy.
func (h History) IsOutdated() bool { return h.Outdated != Outdated{} }

// Advance adds a mark of the given run, and returns it.
func (h *History) Advance(run uint64) Mark {
	next := Mark{Run: run, Tick: h.Last().Tick + 1}
	earlier := slices.DeleteFunc(slices.Clone(h.Runs), func(m Mark) bool { return m.Run == run })
	h.Past = Past{Since: h.Since, Runs: append(earlier, next)}.latest(maxRuns)
	return next
}

// StartOver makes the disk trusted again. It abandons its own marks, and those around the given tick.
func (h *History) StartOver(tick uint64) {
	h.Since = max(tick, h.Last().Tick) + startOverGap
	h.Runs = nil
	h.Outdated = Outdated{}
}

// Sight remembers the mark of another disk, and reports whether it is new.
func (h *History) Sight(s Sighting) (isNew bool) {
	if slices.ContainsFunc(h.Seen, func(old Sighting) bool { return old.Disk == s.Disk && old.Mark == s.Mark }) {
		return false
	}
	s.Past = s.Past.latest(maxShownRuns)
	seen := slices.DeleteFunc(slices.Clone(h.Seen), func(old Sighting) bool { return old.Disk == s.Disk })

	// A broker's former disks are remembered too, because a copy of one may return.
	h.Seen = seen
	if disks := h.Of(s.Node); len(disks) >= maxDisksOfNode {
		seen = slices.DeleteFunc(seen, func(old Sighting) bool { return old.Disk == disks[0].Disk })
	}
	h.Seen = append(seen[max(0, len(seen)+1-maxSightings):], s)
	return true
}

// Show returns what other brokers remember of this disk once they have seen its newest mark.
func (h History) Show(node int32, disk uint64) Sighting {
	return Sighting{Node: node, Disk: disk, Mark: h.Last(), Past: h.latest(maxShownRuns)}
}

// Of returns the sightings of one broker's disks.
func (h History) Of(node int32) []Sighting {
	return slices.DeleteFunc(slices.Clone(h.Seen), func(s Sighting) bool { return s.Node != node })
}

// ReadHistory returns the history of a data directory, which is empty if there is no file.
func ReadHistory(fsys vfs.FS, dir string) (History, error) {
	content, err := vfs.ReadFile(fsys, filepath.Join(dir, HistoryFile), maxHistoryBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return History{}, nil
	}
	if err != nil {
		return History{}, fmt.Errorf("cluster: reading %s: %w", HistoryFile, err)
	}
	var h History
	line, _, _ := bytes.Cut(content, []byte("\n"))
	if !bytes.Equal(content, withChecksum(line)) || json.Unmarshal(line, &h) != nil {
		return History{}, ErrHistoryDamaged
	}
	return h, nil
}

// Save replaces the history durably.
func (h History) Save(fsys vfs.FS, dir string) error {
	line, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return vfs.WriteFile(fsys, dir, filepath.Join(dir, HistoryFile), withChecksum(line))
}

func withChecksum(line []byte) []byte {
	return fmt.Appendf(nil, "%s\n%08x\n", line, crc32.ChecksumIEEE(line))
}
