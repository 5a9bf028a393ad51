package queue

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"math"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// cursor has for each partition of a topic the offsets that a search has still to look at. Their ends are fixed when the search begins, so it ends
// however fast messages come.
type cursor []span

// span is the offsets from one on and below another.
type span struct{ from, below int64 }

func (s span) left() bool { return s.from < s.below }

// text is what a client gives back to go on: the topic's ID and the spans, as varints in base64. It is empty if nothing is left.
func (c cursor) text(t *meta.Topic) string {
	if !slices.ContainsFunc(c, span.left) {
		return ""
	}
	b := slices.Clone(t.ID[:])
	for _, s := range c {
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(s.from)), uint64(s.below))
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// cursorOf reads the text of a cursor. Without a text it asks where the partitions end now.
func (s *Service) cursorOf(ctx context.Context, t *meta.Topic, text string) (c cursor, err error) {
	if text != "" {
		return readCursor(t, text)
	}
	for i := range t.Partitions {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		s.published(ctx, key)
		if err := s.settled(ctx, key); err != nil {
			return nil, err
		}
		a, err := s.inquire(ctx, key, lookupQuestion{End: true})
		if err != nil {
			return nil, err
		}
		c = append(c, span{0, a.End})
	}
	return c, nil
}

func readCursor(t *meta.Topic, text string) (c cursor, err error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	r := fields.Reader{Rest: b}
	ours := err == nil && slices.Equal(r.Bytes(len(t.ID)), t.ID[:])
	for ours && len(r.Rest) > 0 && !r.Bad {
		c = append(c, span{int64(min(r.Uvarint(), math.MaxInt64)), int64(min(r.Uvarint(), math.MaxInt64))})
	}
	if !ours || r.Bad || len(c) > len(t.Partitions) {
		return nil, refusal.Errorf(refusal.Invalid, "the cursor is not one of '%s'", name(t))
	}
	return c, nil
}
