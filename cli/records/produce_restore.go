package records

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/cli/sender"
)

// restoringSource reads exported records, and stops those that would be lost to their readers: records that have
// already expired, and records that would get other offsets than the saved offsets of groups refer to.
type restoringSource struct {
	recordio.Source
	topic *producedTopic
	wants func(recordio.Place) bool // false for the records that --resume leaves out

	// ends has the end offsets of the partitions at the start, and is nil if offsets need not be kept.
	ends map[int32]kadm.ListedOffset
	// counted has the number of valid records that were read for each partition.
	counted map[int32]int64
	// restores says for each partition to which a record was sent whether it has only records of this input.
	restores map[int32]bool
}

// newRestoringSource wraps the source of --input json.
func newRestoringSource(c *cli.Context, sink *topicSink, s *sender.Sender, source recordio.Source) recordio.Source {
	r := &restoringSource{
		Source: source, topic: new(sink.topic), wants: s.Wants,
		counted: map[int32]int64{}, restores: map[int32]bool{},
	}
	switch {
	case c.Bool("renumber") || !r.topic.explicitPartitions:
	case r.topic.missing:
		r.ends = map[int32]kadm.ListedOffset{}
	default:
		// The records could not be stored in a partition that does not answer, so that error is left to them.
		ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
		defer cancel()
		ends, _ := kadm.NewClient(sink.client).ListEndOffsets(ctx, r.topic.name)
		r.ends = ends[r.topic.name]
	}
	return r
}

func (s *restoringSource) Next() (recordio.Item, error) {
	item, err := s.Source.Next()
	if err != nil || item.Invalid != nil {
		return item, err
	}
	item.Invalid = s.topic.checkAge(item.Record)

	// Only an export of a topic with the same name can come with offsets of groups.
	stored := item.Invalid == nil
	if !stored || s.ends == nil || item.Origin.Topic != s.topic.name {
		return item, nil
	}
	partition := item.Record.Partition
	next := s.counted[partition]
	s.counted[partition]++
	if !s.wants(item.At) {
		return item, nil
	}

	// A partition is being restored if it is empty, or has just the records that an earlier run has sent.
	if _, decided := s.restores[partition]; !decided {
		end := s.ends[partition]
		s.restores[partition] = end.Err == nil && end.Offset == next
	}
	if s.restores[partition] && item.Origin.Offset != next {
		return item, fmt.Errorf("the record at offset %d of %s/%d would get offset %d, so a group with its saved "+
			"offset would skip records; add --renumber, and give this file to group reset-offsets as --records",
			item.Origin.Offset, s.topic.name, partition, next)
	}
	return item, nil
}
