package schema

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/frame"
	"github.com/balsa-broker/balsa/service/schema/store"
	"github.com/balsa-broker/balsa/service/schema/topiclog"
)

// Lacks describes the schemas that a topic's records may use, which are in a copy of the registry's log but no longer
// in the registry. A soft-deleted schema still decodes records, so it is not among them.
func (s *Service) Lacks(ctx context.Context, topic string, log iter.Seq2[record.Batch, error]) ([]string, error) {
	earlier, err := topiclog.ReadCopy(log)
	if err != nil {
		return nil, err
	}
	view, err := s.root.catchUp(ctx)
	if err != nil {
		return nil, err
	}

	var missing []string
	for v := range earlier.WithPrefix("", true) {
		if mayBelongTo(v.Subject.Name, topic) && !resolves(view.State, v) {
			missing = append(missing, fmt.Sprintf("ID %d (%s, version %d)", v.ID, v.Subject, v.Number))
		}
	}
	return missing, nil
}

// mayBelongTo reports whether a topic's records may use a subject. One that is named after a record fits any topic.
func mayBelongTo(subject, topic string) bool {
	for _, suffix := range []string{"-key", "-value"} {
		if owner, ok := strings.CutSuffix(subject, suffix); ok {
			return owner == topic
		}
	}
	return true
}

// resolves reports whether the ID of a version from another state names the same schema in this state.
func resolves(state *store.State, v *store.Version) bool {
	for other := range state.Uses(frame.Ref{ID: v.ID}, "") {
		if other.Subject.Context == v.Subject.Context && other.GUID == v.GUID {
			return true
		}
	}
	return false
}
