package records

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/retry"
)

// groupStart applies --from to the topics that a group has never read, and commits the resulting offsets. Any other
// partition without a commit is read from its start, because it may have been added since the group began.
type groupStart struct {
	c         *cli.Context
	skips     bool          // --from is not the start
	client    *kgo.Client   // set before connected is closed
	connected chan struct{} // The client joins the group before the caller has it.

	mu      sync.Mutex                    // guards offsets and applied
	offsets map[base.TopicPartition]int64 // the positions that remain to be committed
	applied bool                          // an assignment has been handled
}

// planGroupStart resolves --from before the member joins, so that records that arrive during the join are printed.
func planGroupStart(c *cli.Context, topics []string, wanted recordio.ReadRange) (*groupStart, error) {
	s := &groupStart{c: c, skips: wanted.From.Kind != recordio.AtStart, connected: make(chan struct{})}
	if wanted.From.Kind == recordio.AtOffset || wanted.From.Kind == recordio.AtLast {
		return nil, base.Usagef("with --group, --from must be start, end or @TIME")
	}
	if !c.IsSet("from") {
		return s, nil
	}
	return s, base.WithAdmin(c, func(ctx context.Context, adm operations.Client) (err error) {
		wanted.Topics, err = unreadTopics(ctx, c, adm, c.String("group"), topics)
		if err != nil || len(wanted.Topics) == 0 || !s.skips {
			return err
		}
		wanted.Follow = true // The plan then includes the partitions that have nothing to read yet.
		for {
			plan, err := recordio.PlanRead(ctx, adm.Kafka, wanted)
			if err == nil {
				s.offsets = plan.Next
			}
			if !kerr.IsRetriable(err) || retry.Sleep(ctx, 100*time.Millisecond) != nil {
				return err
			}
		}
	})
}

// connect returns a client that applies the start to its assignments.
func (s *groupStart) connect(opts []kgo.Opt) (_ *kgo.Client, err error) {
	s.client, err = base.Connect(s.c, append(opts, kgo.AdjustFetchOffsetsFn(s.adjust))...)
	if err == nil {
		close(s.connected)
	}
	return s.client, err
}

type assignment = map[string]map[int32]kgo.Offset

// adjust runs before the client reads newly assigned partitions.
func (s *groupStart) adjust(ctx context.Context, assigned assignment) (assignment, error) {
	select {
	case <-s.connected:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var preceding []*kgo.Record // CommitRecords commits the offset after each record.
	var notes []string
	for topic, partitions := range assigned {
		for id, offset := range partitions {
			part := base.TopicPartition{Topic: topic, Partition: id}
			switch at, planned := s.pending(part); {
			case offset.EpochOffset().Offset >= 0:
			case planned:
				partitions[id] = kgo.NewOffset().At(at)
				preceding = append(preceding, &kgo.Record{Topic: topic, Partition: id, Offset: at - 1, LeaderEpoch: -1})
			case s.skips:
				notes = append(notes, fmt.Sprintf("%s has no committed offset, and is read from its start", part))
			}
		}
	}
	if err := commitRecords(s.c, s.client, preceding); err != nil {
		return nil, err
	}
	printNotes(s.c, notes)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.applied = true
	for topic, partitions := range assigned {
		for id := range partitions {
			delete(s.offsets, base.TopicPartition{Topic: topic, Partition: id})
		}
	}
	return assigned, nil
}

func (s *groupStart) pending(part base.TopicPartition) (offset int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	offset, ok = s.offsets[part]
	return offset, ok
}

// warnIfUncommitted is called when the member has left its group.
func (s *groupStart) warnIfUncommitted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.applied && len(s.offsets) > 0 {
		base.Notef(s.c, "warning: the position of --from was not committed, so the next run may start later")
	}
}
