package partition

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// restartRequest asks the loop to restart the Raft group. If floor > 0, the loop first empties the log, and the replica
// does not vote until its log reaches that index again.
type restartRequest struct {
	floor uint64
	term  uint64 // the term of the leader's entry at index floor
	why   string
}

const wipeName = "wipe"

// WipeForSnapshot handles the transport's request to empty a log that provably differs from the leader's at lastIndex
// (safety rule 6). Raft caches the last index, so the whole group must restart. WipeForSnapshot schedules that and
// returns ErrRestarting, and the leader's next attempt finds an empty log. This replica may have acknowledged entries
// below lastIndex, so it neither grants nor requests votes until its log reaches that index again.
func (p *Partition) WipeForSnapshot(lastIndex, lastTerm uint64) error {
	if !p.differs(lastIndex, lastTerm) {
		return fmt.Errorf("wipe for snapshot at entry %d of term %d: the log does not differ there", lastIndex, lastTerm)
	}
	p.requestRestart(restartRequest{floor: lastIndex, term: lastTerm, why: "the log differs from the leader's snapshot"})
	return ErrRestarting
}

// differs reports whether the log has an uncommitted entry at index with a different term.
func (p *Partition) differs(index, term uint64) bool {
	have, ok := p.log.Term(index)
	return ok && have != term && index > p.Committed() && index <= p.log.LastIndex()
}

func (p *Partition) requestRestart(r restartRequest) {
	p.mu.Lock()
	if p.restart == nil || r.floor > p.restart.floor {
		p.restart = &r
	}
	p.mu.Unlock()
	p.wakeLoop()
}

// startWipe durably records the decision to empty the log, and then empties it. After a crash, the next start finishes
// the work.
func (p *Partition) startWipe(floor uint64) error {
	b := binary.BigEndian.AppendUint64(nil, floor)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if err := vfs.WriteFile(p.o.FS, p.o.Dir, filepath.Join(p.o.Dir, wipeName), b); err != nil {
		return fmt.Errorf("wipe: %w", err)
	}
	p.applied.Store(0)
	p.mu.Lock()
	p.checkpoints.durable = map[uint64]bool{} // finishWipe deletes the checkpoints
	p.mu.Unlock()
	return p.finishWipe()
}

// finishWipe deletes all log entries and checkpoints if startWipe has written its file. Raft must not be running.
func (p *Partition) finishWipe() error {
	name := filepath.Join(p.o.Dir, wipeName)
	b, err := vfs.ReadFile(p.o.FS, name, 64)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("wipe: %w", err)
	}
	if len(b) != 12 || crc32.Checksum(b[:8], castagnoli) != binary.BigEndian.Uint32(b[8:]) {
		return fmt.Errorf("%w: the wipe file is invalid", ErrCorrupt)
	}
	p.mu.Lock()
	p.identity.emptyOK = true
	p.identity.voteFloor = max(p.identity.voteFloor, binary.BigEndian.Uint64(b))
	id := p.identity
	p.mu.Unlock()
	if err := writeIdentity(p.o.FS, p.o.Dir, id); err != nil {
		return err
	}
	if err := p.loop.mark.reset(); err != nil {
		return err
	}
	for _, suffix := range []string{checkpointSuffix, installSuffix} {
		indexes, err := listCheckpoints(p.o.FS, p.o.Dir, suffix)
		if err != nil {
			return err
		}
		for _, i := range indexes {
			if err := vfs.Remove(p.o.FS, checkpointPath(p.o.Dir, i, suffix)); err != nil {
				return fmt.Errorf("wipe: %w", err)
			}
		}
	}
	if err := p.log.Reset(1, 0, 0); err != nil {
		return fmt.Errorf("wipe: %w", err)
	}
	if err := vfs.Remove(p.o.FS, name); err != nil {
		return fmt.Errorf("wipe: %w", err)
	}
	return p.o.FS.SyncDir(p.o.Dir)
}

// wipeState resets the in-memory state after finishWipe. The loop calls it while Raft is stopped.
func (p *Partition) wipeState() error {
	if p.o.Machine != nil {
		if err := p.o.Machine.Restore(nil); err != nil {
			return fmt.Errorf("wipe the state machine: %w", err)
		}
	}
	if err := p.restoreShares(nil); err != nil {
		return fmt.Errorf("wipe the share groups: %w", err)
	}
	p.mu.Lock()
	p.state = appliedState{producers: map[int64]*producer{}, resets: p.state.resets + 1}
	p.checkpoints = checkpointSet{durable: map[uint64]bool{}}
	p.captured = captured{}
	p.tier.reset(nil)
	p.mu.Unlock()
	p.logStart.Store(0)
	p.fileStart.Store(0)
	p.hasConf.Store(false)
	// The in-memory high watermark is kept: committed records stay committed.
	return nil
}

// install replaces the log with a checkpoint from the leader. It writes an install file, resets the log, and renames
// the file, so that the next start can finish after a crash (safety rule 6). store.mu must be held.
func (p *Partition) install(c *checkpoint, body []byte) error {
	if err := writeCheckpoint(p.o.FS, p.o.Dir, c.index, installSuffix, body); err != nil {
		return err
	}
	return p.finishInstall()
}

// finishInstall completes the installation of the newest checkpoint from the leader, if an install file exists.
func (p *Partition) finishInstall() error {
	indexes, err := listCheckpoints(p.o.FS, p.o.Dir, installSuffix)
	if err != nil || len(indexes) == 0 {
		return err
	}
	index := indexes[len(indexes)-1]
	c, _, err := readCheckpoint(p.o.FS, p.o.Dir, index, installSuffix)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if p.log.FirstIndex() != index+1 {
		if err := p.log.Reset(index+1, c.next, c.term); err != nil {
			return fmt.Errorf("install checkpoint %d: %w", index, err)
		}
	}
	err = p.o.FS.Rename(checkpointPath(p.o.Dir, index, installSuffix), checkpointPath(p.o.Dir, index, checkpointSuffix))
	if err != nil {
		return fmt.Errorf("install checkpoint %d: %w", index, err)
	}
	for _, i := range indexes[:len(indexes)-1] {
		if err := vfs.Remove(p.o.FS, checkpointPath(p.o.Dir, i, installSuffix)); err != nil {
			return fmt.Errorf("install checkpoint %d: %w", index, err)
		}
	}
	return p.o.FS.SyncDir(p.o.Dir)
}
