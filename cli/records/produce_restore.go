package records

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/recordio"
)

// restoringSource reads exported records, and stops those that would be lost to their readers: records that have
// already expired, and records that would get other offsets than the saved offsets of groups refer to.
type restoringSource struct {
	recordio.Source
	topic *producedTopic
	// next has the offset of the next record for each partition that was empty, and whose offsets must be kept.
	next map[int32]int64
}

// newRestoringSource wraps the source of --input json.
func newRestoringSource(c *cli.Context, cl *kgo.Client, source recordio.Source, topic producedTopic) recordio.Source {
	s := &restoringSource{Source: source, topic: &topic, next: map[int32]int64{}}
	if c.Bool("renumber") || !topic.explicitPartitions || c.IsSet("resume") {
		return s
	}
	if topic.missing {
		s.next[0] = 0
		return s
	}

	// The records could not be stored in a partition that does not answer, so that error is left to them.
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	ends, _ := kadm.NewClient(cl).ListEndOffsets(ctx, topic.name)
	for partition, end := range ends[topic.name] {
		if end.Err == nil && end.Offset == 0 {
			s.next[partition] = 0
		}
	}
	return s
}

func (s *restoringSource) Next() (recordio.Item, error) {
	item, err := s.Source.Next()
	if err != nil || item.Invalid != nil {
		return item, err
	}
	item.Invalid = s.topic.checkAge(item.Record)

	// Only an export of a topic with the same name can come with offsets of groups.
	partition := item.Record.Partition
	next, kept := s.next[partition]
	stored := item.Invalid == nil
	if !stored || !kept || item.Origin.Topic != s.topic.name {
		return item, nil
	}
	if item.Origin.Offset != next {
		return item, fmt.Errorf("the record at offset %d of %s/%d would get offset %d, so a group with its saved "+
			"offset would skip records; add --renumber, and give this file to group reset-offsets as --records",
			item.Origin.Offset, s.topic.name, partition, next)
	}
	s.next[partition]++
	return item, nil
}
