package registry

import (
	"cmp"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// ReserveIDs keeps registrations from taking the IDs that an import is about to use. It returns the highest ID of the
// context.
func (s *Session) ReserveIDs(context string, highest int32) (int32, error) {
	err := cmp.Or(s.Require(s.onHome(opAdminister)), s.checkOwned(),
		checkName(store.Subject{Context: context}), s.checkRoom())
	if err != nil {
		return 0, err
	}
	s.write(s.State.ReserveIDs(context, highest)...)
	return max(highest, s.State.HighestID(context)), nil
}

// importVersion stores a schema with the ID, and optionally the version, that it had in another registry. It keeps the
// text and the metadata as they are, because they determine the GUID.
func (s *Session) importVersion(c *candidate, in Submission) (*store.Version, error) {
	if err := s.Require(s.onHome(opAdminister)); err != nil {
		return nil, err
	}
	c.Metadata, c.normalize = in.Metadata, false
	if err := s.canonicalize(c); err != nil {
		return nil, err
	}
	if isDescriptor := c.Type == format.Protobuf && !strings.ContainsAny(in.Text, ";{"); !isDescriptor {
		c.Text = in.Text
	}
	if err := s.checkAddition(c); err != nil {
		return nil, err
	}
	if err := s.joinID(c, in.ID); err != nil {
		return nil, err
	}
	for v := range s.State.Uses(frame.Ref{ID: in.ID}, c.subject.Name) {
		if v.Subject == c.subject && !v.Deleted && (in.Version <= 0 || in.Version == v.Number) {
			return v, nil
		}
	}
	if in.Version <= 0 {
		var err error
		if in.Version, err = s.nextNumber(c.subject); err != nil {
			return nil, err
		}
	}
	if old := s.State.Version(c.subject, in.Version); old != nil && old.ID != in.ID {
		return nil, NotPermitted.Errorf("Version %d of %s already exists with ID %d.", old.Number, c.subject, old.ID)
	}
	return s.put(c, in.Version, in.ID), nil
}

// joinID refuses an ID that belongs to another schema. If it belongs to an equal one, the candidate takes that content.
func (s *Session) joinID(c *candidate, id int32) error {
	for v := range s.uses(frame.Ref{ID: id}, c.subject.Context) {
		same, err := s.identical(c, v)
		if same {
			c.Content = v.Content
		} else if err == nil {
			err = NotPermitted.Errorf("ID %d already belongs to another schema.", id)
		}
		return err
	}
	return nil
}
