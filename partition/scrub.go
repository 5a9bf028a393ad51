package partition

import (
	"errors"
	"io/fs"
)

// Scrub reads and verifies the replica's log, checkpoints and identity, concurrently with all other work. It rewrites
// the files that can be reconstructed. A corrupt log stops the replica (see Err). pace is called with the number of
// bytes read since its last call; an error from it aborts the scrub.
func (in *Integrity) Scrub(pace func(bytes int) error) error {
	if in.unwritten.Load() {
		return nil
	}
	if err := in.log.Scrub(pace); err != nil {
		return in.life.checkReadError(err)
	}
	if err := in.scrubCheckpoints(pace); err != nil {
		return err
	}
	if _, ok, err := readIdentity(in.o.FS, in.o.Dir); err != nil || ok {
		return err
	}
	in.logger.Error("the replica's identity was damaged and is rewritten")
	in.mu.Lock()
	id := in.identity
	in.mu.Unlock()
	return writeIdentity(in.o.FS, in.o.Dir, id)
}

// scrubCheckpoints removes corrupt checkpoints. A restart then replays from an earlier checkpoint, and retention
// deletes up to a different segment. Only the checkpoint below the log's first entry has no substitute: see
// LacksFirstCheckpoint.
func (in *Integrity) scrubCheckpoints(pace func(bytes int) error) error {
	for _, index := range in.checkpoints.indexes() {
		_, body, err := readCheckpoint(in.o.FS, in.o.Dir, index, checkpointSuffix)
		lost := in.checkpoints.isLost(index, err)
		switch {
		case lost:
			in.logger.Error("a damaged checkpoint is removed", "error", err)
			in.checkpoints.filesMu.Lock()
			err = in.checkpoints.remove(index)
			in.checkpoints.filesMu.Unlock()
			if err != nil {
				return err
			}
		case errors.Is(err, fs.ErrNotExist): // pruned meanwhile
		case err != nil:
			return in.life.checkReadError(err)
		}
		if err := pace(len(body)); err != nil {
			return err
		}
	}
	return nil
}
