package partition

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// purge is the replicated state that says which tombstones and markers may be removed.
type purge struct {
	horizon int64 // all replicas compacted past this offset at least delete.retention.ms ago
	pending int64 // the next horizon; the field at holds the time (ms) when all replicas had compacted past it
	at      int64
}

func (co *Compactor) purgeState() purge {
	co.mu.Lock()
	defer co.mu.Unlock()
	return co.purge
}

func (co *Compactor) setPurge(to purge) {
	co.mu.Lock()
	defer co.mu.Unlock()
	co.purge = to
}

// apply applies cmdHorizon or cmdPurge, whose arguments are in d.
func (co *Compactor) apply(command byte, d *binfields.Reader) {
	co.mu.Lock()
	defer co.mu.Unlock()
	switch command {
	case cmdHorizon:
		if offset, at := d.Int64(), d.Int64(); !d.Bad && offset > co.purge.horizon {
			co.purge.pending, co.purge.at = offset, at
		}
	case cmdPurge:
		if offset := d.Int64(); !d.Bad && offset == co.purge.pending {
			co.purge = purge{horizon: offset}
		}
	}
}

// PurgePeers returns the other replicas whose compacted offsets the next Purge needs, or nil if it needs none.
func (co *Compactor) PurgePeers() []Replica {
	if _, ok := co.replica.Leading(); !ok || !co.o.Config().CleanupCompact {
		return nil
	}
	now := co.purgeState()
	if now.pending > now.horizon || co.CleanedOffset() <= now.horizon {
		return nil
	}
	voters, learners := co.replica.members()
	return slices.DeleteFunc(append(voters, learners...), func(r Replica) bool { return r == co.o.Self })
}

// Purge advances the horizon, the offset below which tombstones and markers are removed (safety rule 20). It is called
// periodically on every replica, and acts only on the leader. The function cleaned returns the offset up to which
// another replica is durably compacted.
//
// When all replicas are compacted past an offset, Purge logs that offset. After delete.retention.ms it logs a second
// command, which makes the offset the horizon. A new leader continues from the first command. A replica that joins
// later copies a log that is already compacted past the offset.
func (co *Compactor) Purge(ctx context.Context, cleaned func(Replica) (int64, bool)) error {
	c := co.o.Config()
	if _, ok := co.replica.Leading(); !ok || !c.CleanupCompact {
		return nil
	}
	now := co.purgeState()
	wall := co.o.Now()
	if co.o.ClockTrusted(wall) != nil {
		return nil //nolint:nilerr // the clock monitor logs the error
	}
	var command []byte
	if now.pending > now.horizon {
		if wall.UnixMilli()-now.at < c.DeleteRetention.Milliseconds() {
			return nil
		}
		command = encodePurge(now.pending)
	} else {
		all := int64(math.MaxInt64)
		voters, learners := co.replica.members()
		for _, r := range append(voters, learners...) {
			at, ok := co.CleanedOffset(), true
			if r != co.o.Self {
				at, ok = cleaned(r)
			}
			if !ok {
				return nil
			}
			all = min(all, at)
		}
		if all <= now.horizon || all == math.MaxInt64 {
			return nil
		}
		command = encodeHorizon(all, wall)
	}
	_, err := co.replica.propose(ctx, command)
	if errors.Is(err, ErrNotLeader) || errors.Is(err, ErrClosed) {
		return nil
	}
	return err
}
