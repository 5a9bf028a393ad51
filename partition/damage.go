package partition

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/segment"
)

// A running replica that detects corruption writes the reason to a file. A restart does not read the whole log, so
// without the file the replica would miss the corruption, and vote and serve again. An operator who has repaired the
// directory by hand removes the file.
const (
	damagedName = "damaged"
	maxReason   = 4 << 10
)

// IsDamage reports whether an error from Open or Err means that the replica's data cannot be trusted. Reopening such a
// replica does not help: it must be rebuilt from its peers.
func IsDamage(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, ErrLost) || errors.Is(err, segment.ErrCorrupt)
}

// noteDamage durably records err in the replica's directory if it means corruption.
func (in *Integrity) noteDamage(err error) {
	if !IsDamage(err) {
		return
	}
	reason := []byte(err.Error())
	reason = reason[:min(len(reason), maxReason)]
	if err := vfs.WriteFile(in.o.FS, in.o.Dir, filepath.Join(in.o.Dir, damagedName), reason); err != nil {
		in.logger.Error("cannot record that the replica is damaged", "error", err)
	}
}

// checkDamageNote returns ErrCorrupt when the replica was found damaged in an earlier run.
func (in *Integrity) checkDamageNote() error {
	b, err := vfs.ReadFile(in.o.FS, filepath.Join(in.o.Dir, damagedName), maxReason)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the damage record: %w", err)
	}
	if _, details, overruled := strings.Cut(string(b), ErrOverruled.Error()); overruled {
		return fmt.Errorf("%w: found in an earlier run: %w%s", ErrCorrupt, ErrOverruled, details)
	}
	return fmt.Errorf("%w: found in an earlier run: %s", ErrCorrupt, b)
}

// LacksFirstCheckpoint reports that the checkpoint below the log's first entry is lost. No record is lost, and the
// replica still votes and serves, because a majority may need it. But an empty replica cannot catch up from it, so it
// should be rebuilt while the others are healthy.
func (in *Integrity) LacksFirstCheckpoint() bool {
	return in.checkpoints.lacksFirst(in.replica.Applied)
}
