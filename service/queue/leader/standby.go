package leader

import (
	"context"
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file has what a mirror needs from the leaders of queues, in both clusters (docs/design/mirror-queues.md).

// errStandby refuses a request that the gateway's metadata has let pass.
var errStandby = refusal.Errorf(refusal.ReadOnly, "the queue is read-only, because a mirror copies it")

// Closed implements partition.Follower.
func (m *Replica) Closed() []byte { return settingFrame(ledger.Standby, ledger.StandbyOn) }

// Opened implements partition.Follower.
func (m *Replica) Opened(failedOver bool) []byte {
	if failedOver {
		return settingFrame(ledger.Standby, ledger.StandbyFailedOver)
	}
	return settingFrame(ledger.Standby, ledger.StandbyOff)
}

// mirrored reports whether the metadata or the log has closed the queue for a mirror.
func (l *Leadership) mirrored() bool {
	t := l.s.Node.Image().TopicByID(l.key.Topic)
	return l.standby.Load() || (t != nil && t.Mirrored())
}

// forgetRecords drops what the maintenance has derived from the ledger, because a standby's records change without it.
func (l *Leadership) forgetRecords() {
	t := &l.maintenance
	t.halves = nil
	t.examined.Store(0)
	t.headChecked.Store(false)
	l.forgetBacklog()
}

func (l *Leadership) forgetBacklog() {
	t := &l.maintenance
	t.backlogMu.Lock()
	defer t.backlogMu.Unlock()
	t.backlog = backlogBytes{}
}

// Finishing reports whether messages of a queue that is being closed are still with consumers, or on their way to
// other queues. If the ledger became a standby now, the other cluster would deliver them again.
func (m *Replica) Finishing() (finishing bool) {
	l := m.leadership.Load()
	if l == nil {
		return false
	}
	l.View(func(state *ledger.Ledger) {
		b := &l.republisher
		b.mu.Lock()
		defer b.mu.Unlock()
		works := state.Assigns() || b.leaving > 0 || b.bytes.Held() > 0
		finishing = state.Unacked() > 0 || (works && !l.log.Sleep().Asleep())
	})
	return finishing
}

// LedgerImage describes a ledger for the standby of its queue.
type LedgerImage struct {
	Digest ledger.Digest
	// Bytes is the encoded image. It is nil if the standby has it, or has not asked for it.
	Bytes     []byte
	Start     int64 // the lowest unsettled offset
	Standby   bool  // nothing changes the records, except a mirror
	Consumers int
}

// knownImage caches the digest of an idle ledger.
type knownImage struct {
	changes uint64 // the value of Replica.changes
	digest  ledger.Digest
}

// Image returns the state of the ledger, with the bytes of its image if the function wanted accepts the digest. It
// wakes nothing, and does not check that this broker is still the leader. It takes time and memory in proportion to the
// ledger.
func (l *Leadership) Image(wanted func(ledger.Digest) bool) (out LedgerImage) {
	l.log.KeepUnsettled()

	var image *ledger.Image
	var changes uint64
	known := l.lastImage.Load()
	l.View(func(state *ledger.Ledger) {
		out = LedgerImage{Start: state.Start(), Standby: state.Standby(), Consumers: state.Consumers()}
		if changes = l.changes; known == nil || known.changes != changes || wanted(known.digest) {
			image = state.Image()
		}
	})
	if image == nil {
		out.Digest = known.digest
		return out
	}

	encoded := image.Encode()
	out.Digest = ledger.DigestOf(encoded)
	l.lastImage.Store(&knownImage{changes, out.Digest})
	if wanted(out.Digest) {
		out.Bytes = encoded
	}
	return out
}

// Log returns the partition.
func (l *Leadership) Log() *partition.Partition { return l.log }

// Copied returns the digest of the image that a standby has.
func (l *Leadership) Copied() (digest ledger.Digest) {
	l.View(func(state *ledger.Ledger) { digest = state.Copied() })
	return digest
}

// Follow gives a standby the state of its source's ledger. All records that the image mentions must have been copied.
func (l *Leadership) Follow(encoded []byte) error {
	var own *ledger.Image
	var from ledger.Digest
	var end int64
	l.View(func(state *ledger.Ledger) { own, from, end = state.Image(), state.Copied(), state.End() })
	wanted := ledger.DigestOf(encoded)
	if from == wanted {
		return nil
	}

	frame, err := own.ChangeTo(encoded, from, end)
	if err != nil {
		return err
	}
	if err := l.log.ProposeIn(l.epoch, frame, commandTimeout).Result().Err; err != nil {
		return err
	}
	if l.Copied() != wanted {
		return errors.New("the queue was promoted, or has received another state meanwhile")
	}
	return nil
}

// Stranded counts the unsettled messages from an offset on.
func (l *Leadership) Stranded(from int64) (count int64) {
	l.View(func(state *ledger.Ledger) { count, _ = state.UnsettledFrom(from, 0) })
	return count
}

// DiscardRescued removes the waiting messages below an offset, which another cluster now has.
func (l *Leadership) DiscardRescued(below int64) error {
	return l.propose(&proposal{alone: true, commands: l.s.purgeCommands(below)})
}

// strandedAtOnce limits the offsets that one call of EachStranded examines.
const strandedAtOnce = 10_000

// EachStranded calls f with the first unsettled messages from an offset on, until f returns false. A record is valid
// only during the call. The result is the offset at which to continue.
func (l *Leadership) EachStranded(ctx context.Context, from int64, f func(*record.Record) bool) (int64, error) {
	var offsets []int64
	var end int64
	l.View(func(state *ledger.Ledger) {
		_, offsets = state.UnsettledFrom(from, strandedAtOnce)
		end = state.End()
	})

	// Records that were not admitted yet may belong to an aborted transaction.
	next, committed := end, offsets[:0]
	if len(offsets) == strandedAtOnce {
		next = offsets[len(offsets)-1] + 1
	}
	for _, offset := range offsets {
		aborted, err := l.abortedAt(offset, end)
		if err != nil || ctx.Err() != nil {
			return 0, fmt.Errorf("reading offset %d: %w", offset, errors.Join(err, ctx.Err()))
		}
		if !aborted {
			committed = append(committed, offset)
		}
	}

	full := false
	complete := l.eachStored(committed, end, func(m *stored, r *record.Record) bool {
		if full = !f(r); full {
			next = m.offset + 1
		}
		return !full
	})
	if !complete && !full {
		return 0, errors.New("the messages cannot be read")
	}
	return next, nil
}
