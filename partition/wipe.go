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

const wipeName = "wipe"

// startWipe durably records the decision to empty the log, and then empties it. After a crash, the next start finishes
// the work.
func (in *Integrity) startWipe(floor uint64) error {
	b := binary.BigEndian.AppendUint64(nil, floor)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	if err := vfs.WriteFile(in.o.FS, in.o.Dir, filepath.Join(in.o.Dir, wipeName), b); err != nil {
		return fmt.Errorf("wipe: %w", err)
	}
	in.replica.forgetApplied()
	in.checkpoints.reset() // finishWipe deletes the files
	return in.finishWipe()
}

// finishWipe deletes all log entries and checkpoints if startWipe has written its file. Raft must not be running.
func (in *Integrity) finishWipe() error {
	name := filepath.Join(in.o.Dir, wipeName)
	b, err := vfs.ReadFile(in.o.FS, name, 64)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("wipe: %w", err)
	}
	if len(b) != 12 || crc32.Checksum(b[:8], castagnoli) != binary.BigEndian.Uint32(b[8:]) {
		return fmt.Errorf("%w: the wipe file is invalid", ErrCorrupt)
	}
	in.mu.Lock()
	in.identity.emptyOK = true
	in.identity.voteFloor = max(in.identity.voteFloor, binary.BigEndian.Uint64(b))
	id := in.identity
	in.mu.Unlock()
	if err := writeIdentity(in.o.FS, in.o.Dir, id); err != nil {
		return err
	}
	if err := in.marks.file.reset(); err != nil {
		return err
	}
	for _, suffix := range []string{checkpointSuffix, installSuffix} {
		indexes, err := listCheckpoints(in.o.FS, in.o.Dir, suffix)
		if err != nil {
			return err
		}
		for _, i := range indexes {
			if err := vfs.Remove(in.o.FS, checkpointPath(in.o.Dir, i, suffix)); err != nil {
				return fmt.Errorf("wipe: %w", err)
			}
		}
	}
	if err := in.log.Reset(1, 0, 0); err != nil {
		return fmt.Errorf("wipe: %w", err)
	}
	if err := vfs.Remove(in.o.FS, name); err != nil {
		return fmt.Errorf("wipe: %w", err)
	}
	return in.o.FS.SyncDir(in.o.Dir)
}
