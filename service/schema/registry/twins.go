package registry

import (
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// These limit how long one registration extends the index of Twins, while all other changes wait. With a large registry,
// the first registrations at a new leader may therefore give a second ID to a schema that is stored in another spelling.
const (
	indexTime       = time.Second
	indexTimeBehind = 20 * time.Millisecond // if the previous registration did not finish the index
)

// Twins finds the schemas that another registry has stored in another spelling than Balsa's, so that equal schemas
// share an ID. The zero value is ready for use. It belongs to one session at a time.
type Twins struct {
	lineage string // of the indexed log
	behind  bool
	next    int64                             // the versions before this offset are indexed
	guids   map[[sha256.Size]byte][]uuid.UUID // by the digest of the canonical text
}

func (t *Twins) extend(s *Session) {
	if t.lineage != s.State.Lineage {
		*t = Twins{lineage: s.State.Lineage}
	}
	limit := indexTime
	if t.behind {
		limit = indexTimeBehind
	}
	ctx, cancel := context.WithTimeout(s.ctx, limit)
	defer cancel()
	defer func(request context.Context) { s.ctx = request }(s.ctx)
	s.ctx = ctx
	for v := range s.State.Since(t.next) {
		summary, err := s.summary(v)
		t.behind = err != nil
		if t.behind {
			return
		}
		canonical := summary.Digest
		respelled := canonical != [sha256.Size]byte{} && canonical != digest(v.Text)
		if respelled && !slices.Contains(t.guids[canonical], v.GUID) {
			if t.guids == nil {
				t.guids = map[[sha256.Size]byte][]uuid.UUID{}
			}
			t.guids[canonical] = append(t.guids[canonical], v.GUID)
		}
		t.next = v.Offset + 1
	}
}

// twin returns a version of any subject in the candidate's context that is identical to the candidate, or nil.
func (s *Session) twin(c *candidate) (*store.Version, error) {
	if v, err := s.twinAmong(c, c.GUID()); v != nil || err != nil || s.Twins == nil {
		return v, err
	}
	s.Twins.extend(s)
	return s.twinAmong(c, s.Twins.guids[c.digest]...)
}

func (s *Session) twinAmong(c *candidate, guids ...uuid.UUID) (*store.Version, error) {
	for _, guid := range guids {
		for v := range s.State.Uses(frame.Ref{GUID: guid}, "") {
			if v.Subject.Context != c.subject.Context {
				continue
			}
			if same, err := s.identical(c, v); same || err != nil {
				return v, err
			}
		}
	}
	return nil, nil
}

// identical reports whether a candidate and a version may share an ID.
func (s *Session) identical(c *candidate, v *store.Version) (bool, error) {
	if c.RuleSet != v.RuleSet || !c.sameMetadata(v) {
		return false, nil
	}
	return s.sameSchema(c, v)
}
