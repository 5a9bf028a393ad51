package schema

import (
	"context"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// SubjectsOf lists the subjects, in any context, whose permissions are those of one of the topics. Soft-deleted
// subjects are included, because they can still be read.
func (s *Service) SubjectsOf(ctx context.Context, topics []string) ([]string, error) {
	if len(topics) == 0 || s.o.Node.Image().Topic(s.o.Node.Config().SchemaTopic()) == nil {
		return nil, nil
	}
	view, err := s.root.catchUp(ctx)
	if err != nil {
		return nil, err
	}

	var subjects []string
	for _, topic := range topics {
		names := []string{topic, topic + "-key", topic + "-value"}
		for v := range view.State.WithPrefix(topic, true) {
			if slices.Contains(names, v.Subject.Name) {
				subjects = append(subjects, v.Subject.String())
			}
		}
	}
	slices.Sort(subjects)
	return slices.Compact(subjects), nil
}

// SubjectsIn lists the subjects in the registry of a virtual host, including the soft-deleted ones.
func (s *Service) SubjectsIn(ctx context.Context, vhost string) ([]string, error) {
	if s.o.Node.Image().Topic(meta.Qualify(vhost, s.o.Node.Config().SchemaTopic())) == nil {
		return nil, nil
	}
	in := s.in(vhost)
	if in == nil { // It has just been deleted.
		return nil, nil
	}
	view, err := in.catchUp(ctx)
	if err != nil {
		return nil, err
	}

	var subjects []string
	for v := range view.State.WithPrefix("", true) {
		subjects = append(subjects, v.Subject.String())
	}
	slices.Sort(subjects)
	return slices.Compact(subjects), nil
}
