package schema

import (
	"context"
	"slices"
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
