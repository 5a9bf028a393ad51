package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// TypeShare is the type of a share group (KIP-932). Its start offsets take the place of committed offsets.
const TypeShare = "share"

// describeShareGroups retries the groups that failed with "not found", in case they are share groups. It returns the
// share groups that it finds, and removes their entries from the map of failures.
func describeShareGroups(ctx context.Context, adm Client, failures map[string]error) (states []*GroupState) {
	var names []string
	for name, err := range failures {
		if NotFound(err) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	described, err := adm.DescribeShareGroups(ctx, names...) // fails on brokers without share groups
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		for _, name := range names {
			failures[name] = BrokerError(name, err, "")
		}
	}
	for name, g := range described {
		if g.Err != nil {
			continue
		}
		delete(failures, name)
		s := &GroupState{
			Group: name, Type: TypeShare, State: g.GroupState, Assignor: g.Assignor, Epoch: &g.GroupEpoch, Coordinator: g.Coordinator.NodeID,
			Members: []GroupMember{},
		}
		for _, m := range g.Members {
			s.Members = append(s.Members, GroupMember{
				Member: m.MemberID, Client: m.ClientID, Host: m.ClientHost, Epoch: &m.MemberEpoch, Partitions: listed(m.Assignment), Share: true,
			})
		}
		states = append(states, s)
	}
	return states
}

// listed returns the sorted partitions of each topic.
func listed(set kadm.TopicsSet) map[string][]int32 {
	lists := map[string][]int32{}
	for t, ps := range set {
		lists[t] = sortedKeys(ps)
	}
	return lists
}

// addShareOffsets checks whether the groups without committed offsets are share groups. If so, it adds their start
// offsets to the map `all`.
func addShareOffsets(ctx context.Context, adm Client, groups []string, all map[string][]kadm.Offset, failures map[string]error) {
	var names []string
	for _, name := range groups {
		if len(all[name]) == 0 && (failures[name] == nil || NotFound(failures[name])) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return
	}
	described, _ := adm.DescribeShareGroupOffsets(ctx, names...) // fails on brokers without share groups
	for name, g := range described {
		if len(g.Offsets) > 0 {
			delete(failures, name)
		}
		for _, o := range g.Offsets.Sorted() {
			if o.Err != nil {
				failures[name] = BrokerError(fmt.Sprintf("group %s, %s:%d", name, o.Topic, o.Partition), o.Err, "")
			} else if o.StartOffset >= 0 {
				all[name] = append(all[name], kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.StartOffset, LeaderEpoch: -1})
			}
		}
	}
}

// shareLag returns the partitions of a share group, each with the number of unsettled records that its leader reports.
// It assigns no member to a partition, because every member reads every partition.
func shareLag(ctx context.Context, adm Client, group string) (*GroupLag, error) {
	described, err := adm.DescribeShareGroupOffsets(ctx, group)
	if err = cmp.Or(err, described[group].Err); err != nil {
		return nil, GroupError(group, err, "")
	}
	lag := &GroupLag{Partitions: []PartitionLag{}}
	for _, o := range described[group].Offsets.Sorted() {
		p := PartitionLag{Topic: o.Topic, Partition: o.Partition}
		if o.Err == nil && o.StartOffset >= 0 {
			p.Committed = &o.StartOffset
		}
		if o.Err == nil && o.Lag >= 0 {
			p.Lag = &o.Lag
		}
		lag.Partitions = append(lag.Partitions, p)
	}
	return lag, nil
}

func resetShareGroup(ctx context.Context, adm Client, group string, offsets kadm.Offsets) error {
	answers, err := adm.AlterShareGroupOffsets(ctx, group, offsets)
	if err != nil {
		return GroupError(group, err, "")
	}
	var failures []error
	answers.EachError(func(t string, p int32, err error) {
		failures = append(failures, fmt.Errorf("%s:%d: %w", t, p, GroupError(group, err, "")))
	})
	return errors.Join(failures...)
}

// DeleteShareOffsets deletes a share group's offsets for whole topics. The result has the form of kadm's DeleteOffsets.
func DeleteShareOffsets(ctx context.Context, adm Client, group string, set kadm.TopicsSet) (kadm.DeleteOffsetsResponses, error) {
	byTopic, err := adm.DeleteShareGroupOffsets(ctx, group, set.Topics()...)
	answers := kadm.DeleteOffsetsResponses{}
	for t, err := range byTopic {
		answers[t] = map[int32]error{}
		for p := range set[t] {
			answers[t][p] = err
		}
	}
	return answers, err
}
