package operations

// A user confirms a preview, and the cluster may change before the answer. The console and the commands therefore
// compute the preview again, and act only if the consent covers it. Otherwise they ask again.

import (
	"crypto/sha256"
	"fmt"
	"maps"
)

// Unknown is a number of messages that cannot be determined now.
const Unknown int64 = -1

// maxCounts limits the objects whose messages a Scope counts separately. Further ones are added up.
const maxCounts = 16

// Scope is the part of a preview that the user agrees to. The zero value is ready to use.
type Scope struct {
	terms  map[[sha256.Size]byte]bool
	counts map[string]int64
}

// Depends adds a fact that must be the same at the time of the confirmation, such as the ID of a topic.
func (s *Scope) Depends(fact ...any) {
	if s.terms == nil {
		s.terms = map[[sha256.Size]byte]bool{}
	}
	s.terms[sha256.Sum256(fmt.Appendf(nil, "%#v", fact))] = true
}

// Deletes adds the number of messages that the action deletes from an object, or Unknown. The number may shrink before
// the confirmation, but must not grow.
func (s *Scope) Deletes(object string, messages int64) {
	if s.counts == nil {
		s.counts = map[string]int64{}
	}
	if _, known := s.counts[object]; !known && len(s.counts) >= maxCounts {
		object = ""
	}
	if messages == Unknown || s.counts[object] == Unknown {
		s.counts[object] = Unknown
		return
	}
	s.counts[object] += messages
}

// Equal facts give an equal digest, in any order.
func (s Scope) digest() (sum [sha256.Size]byte) {
	for term := range s.terms {
		for i := range sum {
			sum[i] ^= term[i]
		}
	}
	return sum
}

// Consent is a Scope that was shown to a user. It is small, whatever the size of the preview.
type Consent struct {
	terms  [sha256.Size]byte
	counts map[string]int64
	// growths counts the previous questions that were repeated only because more messages had arrived.
	growths int
}

// Ask returns the Consent that a user gives by confirming a first preview.
func Ask(s Scope) Consent { return Consent{terms: s.digest(), counts: maps.Clone(s.counts)} }

// AskAgain returns the Consent for a preview that c does not cover.
func (c Consent) AskAgain(now Scope) Consent {
	next := Ask(now)
	if next.terms == c.terms {
		next.growths = c.growths + 1
	}
	return next
}

// Open reports whether the consent also covers the messages that arrive after the preview. This is so once the number
// has grown twice in a row, because a busy queue could otherwise never be deleted. The question must include OpenText.
func (c Consent) Open() bool { return c.growths >= 2 }

// OpenText is the warning for a Consent that is open.
const OpenText = "messages keep arriving; those that arrive before you confirm are deleted too"

// Covers reports whether an action with the given scope does no more than the user has agreed to.
func (c Consent) Covers(now Scope) bool {
	if now.digest() != c.terms {
		return false
	}
	for object, messages := range now.counts {
		agreed := c.counts[object]
		if !c.Open() && agreed != Unknown && (messages > agreed || messages == Unknown) {
			return false
		}
	}
	return true
}
