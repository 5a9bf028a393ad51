package partition

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/balsa-broker/balsa/internal/raftconf"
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

// Err returns the error that stopped the replica, or nil while it runs.
func (p *Partition) Err() error { return p.failed() }

// noteDamage durably records err in the replica's directory if it means corruption.
func (p *Partition) noteDamage(err error) {
	if !IsDamage(err) {
		return
	}
	reason := []byte(err.Error())
	reason = reason[:min(len(reason), maxReason)]
	if err := vfs.WriteFile(p.o.FS, p.o.Dir, filepath.Join(p.o.Dir, damagedName), reason); err != nil {
		p.logger.Error("cannot record that the replica is damaged", "error", err)
	}
}

// checkDamageNote returns ErrCorrupt when the replica was found damaged in an earlier run.
func (p *Partition) checkDamageNote() error {
	b, err := vfs.ReadFile(p.o.FS, filepath.Join(p.o.Dir, damagedName), maxReason)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the damage record: %w", err)
	}
	return fmt.Errorf("%w: found in an earlier run: %s", ErrCorrupt, b)
}

// checkReadError stops the replica if err, from reading the log, means corruption or an I/O error. Another replica then
// leads, and this one is rebuilt. It returns err.
func (p *Partition) checkReadError(err error) error {
	if IsDamage(err) || errors.Is(err, syscall.EIO) {
		p.failStop(fmt.Errorf("%w: %w", ErrCorrupt, err))
	}
	return err
}

// checkWriteError is checkReadError for operations that also write. It stops the replica only for corruption or a
// failed log. Other write and sync errors are retried, and the scrubber detects unreadable sectors.
func (p *Partition) checkWriteError(err error) error {
	if IsDamage(err) {
		p.failStop(fmt.Errorf("%w: %w", ErrCorrupt, err))
	} else if errors.Is(err, segment.ErrFailed) {
		p.failStop(err)
	}
	return err
}

// isLost reports whether an error from reading a checkpoint means that its file is corrupt or missing. A checkpoint
// that is deleted on purpose is removed from the durable set first.
func (p *Partition) isLost(index uint64, err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return errors.Is(err, errBadCheckpoint) ||
		(errors.Is(err, fs.ErrNotExist) && (p.checkpoints.durable[index] || index+1 == p.log.FirstIndex()))
}

// LacksFirstCheckpoint reports that the checkpoint below the log's first entry is lost. No record is lost, and the
// replica still votes and serves, because a majority may need it. But an empty replica cannot catch up from it, so it
// should be rebuilt while the others are healthy.
func (p *Partition) LacksFirstCheckpoint() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := p.log.FirstIndex()
	replaced := p.applied.Load()+1 < first // a checkpoint from the leader is being installed
	return first > 1 && !replaced && !p.checkpoints.durable[first-1]
}

// soleVoter reports whether this replica is the only voter in the log's last configuration. No later configuration can
// exist, because it would have needed this replica's vote.
func (p *Partition) soleVoter() bool {
	voters := p.lastVoters()
	return len(voters) == 1 && voters[0] == p.o.Self
}

// lastVoters returns the voters of the log's last configuration.
func (p *Partition) lastVoters() []Replica {
	_, b := p.log.ConfigurationAt(p.log.LastIndex())
	conf, err := raftconf.Decode(b)
	if err != nil {
		return nil
	}
	voters, _ := split(conf)
	return voters
}
