package backup

import (
	"context"
	"iter"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/segment"
)

// This file names the schemas that the records of a single topic may need, and that were deleted after the backup.

// Registry is this cluster's schema registry.
type Registry interface {
	// Lacks describes the schemas that a topic's records may use, which are in a copy of the registry's log but no
	// longer in the registry.
	Lacks(ctx context.Context, topic string, log iter.Seq2[record.Batch, error]) ([]string, error)
}

// noteDeletedSchemas compares the registry in the backup, which is its topic theirs, with this cluster's. The
// registries of teams are not compared.
func (pl *planner) noteDeletedSchemas(ctx context.Context, p *restorePlan, theirs, old *meta.Topic) {
	if p.schemaLog == nil || pl.registry == nil || meta.QualifierOf(theirs.Name) != meta.DefaultVHost {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()

	missing, err := pl.registry.Lacks(ctx, old.Name, pl.batches(ctx, p.schemaLog))
	switch {
	case err != nil:
		p.note("The schemas in the backup could not be compared with the registry: %v.", err)
	case len(missing) > 0:
		p.note("Warning: the registry no longer has these schemas of the backup: %s. Records that use them cannot be "+
			"decoded until the schemas are imported with their IDs. To read their definitions, restore the topic %s "+
			"from the same backup with --as.", some(missing), theirs.Name)
	}
}

// batches yields the batches of a log that is not tiered. It ends after it has yielded an error.
func (pl *planner) batches(ctx context.Context, e *entry) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) {
		wanted := true
		for _, p := range e.Pieces {
			content, err := p.read(ctx, pl.env.throttled)
			if err == nil {
				err = segment.ParseFrames(p.First, content, func(at segment.Entry, frame []byte) error {
					if wanted && at.Type == segment.Batch {
						wanted = yield(frame, nil)
					}
					return nil
				})
			}
			if !wanted {
				return
			}
			if err != nil {
				yield(nil, err)
				return
			}
		}
	}
}
