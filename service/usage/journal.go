package usage

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/iolock"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/work"
)

const (
	journalFile = "journal"
	// journalEvery bounds the traffic that a killed process leaves uncounted.
	journalEvery = 5 * time.Millisecond
	// maxJournalBytes is the size at which the journal is replaced by a checkpoint.
	maxJournalBytes = 4 << 20
)

// journal keeps this process's sheet. Each change is appended to a file, as a line with a sheet that has only the
// changed virtual hosts. The file is not synced: it outlasts the process, and checkpoints cover a power loss.
type journal struct {
	archive *archive

	mu      iolock.Mutex // guards the fields below
	own     sheet
	file    vfs.File // nil until the first line
	size    int64
	closed  bool
	failing bool // the last write has failed, which was logged
}

func (j *journal) path() string { return filepath.Join(j.archive.dir, journalFile) }

// openJournal completes the sheet of the previous process, and begins a new one.
func openJournal(a *archive) *journal {
	j := &journal{archive: a}
	data, _ := vfs.ReadFile(a.fs, j.path(), maxJournalBytes+maxSheetBytes) // Most brokers have no journal.

	var last *sheet
	for line := range bytes.Lines(data) {
		var change sheet
		if json.Unmarshal(line, &change) != nil {
			break // The process ended during this write.
		}
		if last == nil || last.id() != change.id() {
			j.restore(last)
			if last, _ = a.load(change.id()); last == nil {
				last = &sheet{Format: change.Format, Day: change.Day, Run: change.Run}
				last.VHosts = map[string]api.UsageTotals{}
			}
		}
		if change.Version > last.Version {
			last.Version = change.Version
			maps.Copy(last.VHosts, change.VHosts)
		}
	}
	j.restore(last)
	return j
}

func (j *journal) restore(s *sheet) {
	if s != nil {
		j.note(j.archive.store(s))
	}
}

// note logs the first of a series of errors. The counts stay in memory, and the next checkpoint stores them.
func (j *journal) note(err error) {
	if err != nil && !j.failing {
		j.archive.log.Warn("The use of virtual hosts cannot be stored", "err", err)
	}
	j.failing = err != nil
}

func (t *Team) traffic() api.UsageTotals {
	return api.UsageTotals{
		BytesIn: t.bytesIn.Load(), BytesOut: t.bytesOut.Load(),
		MessagesIn: t.messagesIn.Load(), MessagesOut: t.messagesOut.Load(),
	}
}

// changedTeams lists the teams with traffic that is not in the journal, so that idle ones cost nothing.
type changedTeams struct {
	signal chan struct{}

	mu    sync.Mutex // guards teams
	teams []*Team
}

// noteTraffic must follow each change of the team's counters.
func (t *Team) noteTraffic() {
	t.load.markActive()
	if t.changed.Load() || t.changed.Swap(true) {
		return
	}

	c := &t.s.changed
	c.mu.Lock()
	c.teams = append(c.teams, t)
	c.mu.Unlock()
	work.Signal(c.signal)
}

// take empties the list. The caller reads the counters afterwards, so that it misses no change.
func (c *changedTeams) take() []*Team {
	c.mu.Lock()
	defer c.mu.Unlock()
	teams := c.teams
	c.teams = nil
	for _, t := range teams {
		t.changed.Store(false)
	}
	return teams
}

// record adds the new traffic of the teams, and further totals, to the sheet of the day.
func (j *journal) record(now time.Time, teams func() []*Team, more map[string]api.UsageTotals) {
	j.mu.Lock()
	defer j.mu.Unlock()

	added := map[string]api.UsageTotals{}
	maps.Copy(added, more)
	for _, t := range teams() {
		all, old := t.traffic(), t.counted
		if all == old {
			continue
		}
		t.counted = all
		added[t.name] = added[t.name].Plus(api.UsageTotals{
			BytesIn: all.BytesIn - old.BytesIn, BytesOut: all.BytesOut - old.BytesOut,
			MessagesIn: all.MessagesIn - old.MessagesIn, MessagesOut: all.MessagesOut - old.MessagesOut,
		})
	}
	if len(added) == 0 {
		return
	}

	// A new sheet has a new run, because a clock that is set back can repeat a day.
	if day := now.UTC().Format(time.DateOnly); day != j.own.Day && j.checkpointLocked() {
		j.own = sheet{Format: sheetFormat, Day: day, Run: rand.Text()[:12], VHosts: map[string]api.UsageTotals{}}
	}
	j.own.Version++
	change := j.own
	change.VHosts = added
	for vhost, totals := range added {
		j.own.VHosts[vhost] = j.own.VHosts[vhost].Plus(totals)
		change.VHosts[vhost] = j.own.VHosts[vhost]
	}

	if j.size >= maxJournalBytes {
		j.checkpointLocked()
	} else if !j.closed {
		j.note(j.append(&change))
	}
}

func (j *journal) append(change *sheet) (err error) {
	if j.file == nil {
		if err := vfs.MakeDir(j.archive.fs, j.archive.dir); err != nil {
			return err
		}
		if j.file, err = j.archive.fs.OpenFile(j.path(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644); err != nil {
			return err
		}
	}

	line, err := json.Marshal(change)
	if err != nil {
		return err
	}
	if _, err := j.file.WriteAt(append(line, '\n'), j.size); err != nil {
		return err
	}
	j.size += int64(len(line)) + 1
	return nil
}

// checkpoint moves the sheet into the archive.
func (j *journal) checkpoint() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.checkpointLocked()
}

// checkpointLocked reports whether the sheet is durable. The next line then begins a new journal.
func (j *journal) checkpointLocked() bool {
	if j.own.Version == 0 {
		return true
	}
	err := j.archive.store(&j.own)
	j.note(err)
	if err == nil {
		j.closeFile()
	}
	return err == nil
}

func (j *journal) closeFile() {
	if j.file != nil {
		_ = j.file.Close() // Nothing is buffered.
	}
	j.file = nil
	j.size = 0
}

func (j *journal) close() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	j.closeFile()
}

func (s *Service) journalLoop(ctx context.Context) {
	for s.awaitActive(ctx) && retry.Sleep(ctx, journalEvery) == nil {
		select {
		case <-s.changed.signal:
			s.journal.record(time.Now(), s.changed.take, nil)
		case <-ctx.Done():
		}
	}
}

// checkpoint makes everything durable that this broker has counted.
func (s *Service) checkpoint() {
	now := time.Now()
	s.journal.record(now, s.changed.take, s.ledger.sample(now))
	s.forgetDeleted()
	s.journal.checkpoint()
}
