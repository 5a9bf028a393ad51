package partition

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/vfs"
)

// Scrub reads and verifies the replica's log, checkpoints and identity, concurrently with all other work. It rewrites
// the files that can be reconstructed. A corrupt log stops the replica (see Err). pace is called with the number of
// bytes read since its last call; an error from it aborts the scrub.
func (p *Partition) Scrub(pace func(bytes int) error) error {
	if p.Unwritten() {
		return nil
	}
	if err := p.log.Scrub(pace); err != nil {
		return p.checkReadError(err)
	}
	if err := p.scrubCheckpoints(pace); err != nil {
		return err
	}
	if _, ok, err := readIdentity(p.o.FS, p.o.Dir); err != nil || ok {
		return err
	}
	p.logger.Error("the replica's identity was damaged and is rewritten")
	p.mu.Lock()
	id := p.identity
	p.mu.Unlock()
	return writeIdentity(p.o.FS, p.o.Dir, id)
}

// scrubCheckpoints removes corrupt checkpoints. A restart then replays from an earlier checkpoint, and retention
// deletes up to a different segment. Only the checkpoint below the log's first entry has no substitute: see
// LacksFirstCheckpoint.
func (p *Partition) scrubCheckpoints(pace func(bytes int) error) error {
	p.mu.Lock()
	indexes := slices.Sorted(maps.Keys(p.checkpoints.durable))
	p.mu.Unlock()
	for _, index := range indexes {
		_, body, err := readCheckpoint(p.o.FS, p.o.Dir, index, checkpointSuffix)
		lost := p.isLost(index, err)
		switch {
		case lost:
			p.logger.Error("a damaged checkpoint is removed", "error", err)
			p.ckptMu.Lock()
			p.mu.Lock()
			delete(p.checkpoints.durable, index)
			p.mu.Unlock()
			err = vfs.Remove(p.o.FS, checkpointPath(p.o.Dir, index, checkpointSuffix))
			p.ckptMu.Unlock()
			if err != nil {
				return fmt.Errorf("remove checkpoint %d: %w", index, err)
			}
		case errors.Is(err, fs.ErrNotExist): // pruned meanwhile
		case err != nil:
			return p.checkReadError(err)
		}
		if err := pace(len(body)); err != nil {
			return err
		}
	}
	return nil
}
