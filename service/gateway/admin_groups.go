package gateway

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/service/auth"
)

// This file has the changes of groups. A group's coordinator validates and makes them, and each front end has its own
// way to reach it, so the methods accept a function for that step.

// DeleteGroups deletes groups with the function remove, which receives those that the client may delete, and returns an
// error for each.
func (a *Admin) DeleteGroups(ctx context.Context, groups []string, remove func([]string) []error) []error {
	errs, _ := administer(ctx, a, groups, steps[string]{
		permit: func(group string) error { return a.authorize(onGroup(kmsg.ACLOperationDelete, group)) },
		commit: remove,
		audit:  listed("deleted group", func(group string) subject { return subject{name: group} }),
	})
	return errs
}

// OffsetChange changes or deletes the offsets of a group in some topics.
type OffsetChange struct {
	Group  string
	Topics []string
	Delete bool
	// Run makes the change in the topics that the client may read, and returns the partitions that it has changed.
	Run func(topics []string) []TopicPartition
}

// ChangeOffsets makes a change of offsets. It returns the refusal of each topic, or that of the whole request.
func (a *Admin) ChangeOffsets(ctx context.Context, c OffsetChange) (errs []error, refused error) {
	op, did := kmsg.ACLOperationRead, "changed the offsets in topic"
	if c.Delete {
		op, did = kmsg.ACLOperationDelete, "deleted the offsets in topic"
	}

	var changed []TopicPartition
	return administer(ctx, a, c.Topics, steps[string]{
		permitRequest: func() error { return a.authorize(onGroup(op, c.Group)) },
		permit:        func(topic string) error { return a.authorize(auth.OnRecords(kmsg.ACLOperationRead, topic)) },
		commitsEmpty:  true,
		commit:        atomically(func(topics []string) error { changed = c.Run(topics); return nil }),
		audit: func([]string) []string {
			lines := listedByName(did, TopicPartition.describe)(changed)
			return mapped(lines, func(line string) string { return fmt.Sprintf("%s for group %.300s", line, c.Group) })
		},
	})
}

// ResetRocketMQOffsets sets the offsets of a group in one topic with the function reset, which reports whether there
// were any to set.
func (a *Admin) ResetRocketMQOffsets(ctx context.Context, group, topic string, reset func() (bool, error)) error {
	needed := []auth.Right{onGroup(kmsg.ACLOperationRead, a.s.space.Name(group)), a.s.toPull(topic)}
	return a.OperateWith(ctx, needed, func() ([]string, error) {
		if changed, err := reset(); err != nil || !changed {
			return nil, err
		}
		return []string{fmt.Sprintf("reset the offsets of group %s for topic %s", a.s.space.Name(group), topic)}, nil
	})
}
