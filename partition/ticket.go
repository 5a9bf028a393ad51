package partition

import "encoding/binary"

// kind says what a raft.Log of type LogCommand contains. It is stored in the Extensions, which never leave the process:
//
//	offset size field
//	     0    1 kind
//	     1    8 term      the ticket, only in the leader's own entries
//	     9    8 epoch
//	    17    8 n
//
// A follower's entries, decoded from the leader's frames, carry only the kind. An entry without Extensions was not
// created by this package, and is stored as a void frame.
type kind byte

const (
	kindBatch kind = iota + 1
	kindCommand
	kindVoid
	// kindFence is a fence: an empty entry with a ticket, which acts as a barrier. Once it is stored, all earlier
	// proposals are stored or rejected. Once it is applied, all earlier entries are applied.
	kindFence
	// kindGap is an entry that the leader's compaction has removed. Its data is the frame of the gap that contains it.
	kindGap
	// kindCopy is a batch that a mirror has fetched. It is stored only at the base offset that it already has.
	kindCopy
	// kindSkip stands for offsets that a mirror's source does not have, and is stored as a gap. Its data is the first
	// offset and the offset after the last (8 bytes each).
	kindSkip
)

var (
	extBatch   = []byte{byte(kindBatch)}
	extCommand = []byte{byte(kindCommand)}
	extVoid    = []byte{byte(kindVoid)}
	extGap     = []byte{byte(kindGap)}
)

const ticketSize = 25

// ticket numbers the leader's proposals, so that they are stored in order and without holes (safety rule 15). Within a
// ticket epoch, the log accepts only the sequence n = 0, 1, 2, ..., and only in the term in which the tickets were
// issued. An entry of kindFence uses up no number: it has the same n as the next proposal.
type ticket struct {
	kind           kind
	term, epoch, n uint64
}

func (t ticket) put(b *[ticketSize]byte) []byte {
	b[0] = byte(t.kind)
	binary.BigEndian.PutUint64(b[1:], t.term)
	binary.BigEndian.PutUint64(b[9:], t.epoch)
	binary.BigEndian.PutUint64(b[17:], t.n)
	return b[:]
}

// parseExt returns the kind, and the ticket if there is one. kind is 0 without Extensions.
func parseExt(b []byte) (k kind, t ticket, ticketed bool) {
	switch len(b) {
	case 1:
		return kind(b[0]), ticket{}, false
	case ticketSize:
		t = ticket{
			kind: kind(b[0]), term: binary.BigEndian.Uint64(b[1:]), epoch: binary.BigEndian.Uint64(b[9:]),
			n: binary.BigEndian.Uint64(b[17:]),
		}
		return t.kind, t, true
	}
	return 0, ticket{}, false
}

// ticketGate checks the order of tickets as the leader stores entries. It is not safe for concurrent use.
type ticketGate struct {
	epoch, next uint64
	void        bool // a ticket was skipped or rejected, so the rest of this epoch is rejected
}

// admit reports whether the entry with ticket t may be stored in term logTerm. The caller stores an empty placeholder
// for an entry that is not admitted.
func (g *ticketGate) admit(t ticket, logTerm uint64) bool {
	if t.term != logTerm || t.epoch < g.epoch || (t.epoch == g.epoch && g.void) {
		return false
	}
	if t.epoch > g.epoch {
		*g = ticketGate{epoch: t.epoch}
	}
	if t.n != g.next {
		g.void = true
		return false
	}
	if t.kind != kindFence {
		g.next++
	}
	return true
}

// refuse makes the gate reject the ticket t, and with it the rest of its epoch.
func (g *ticketGate) refuse(t ticket, logTerm uint64) {
	if g.admit(t, logTerm) {
		g.next, g.void = t.n, true
	}
}
