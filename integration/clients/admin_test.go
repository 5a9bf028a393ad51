package clients

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestAdminFranz runs kadm's calls for groups against a live group, an empty one and one that does not exist.
func TestAdminFranz(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"range", "consumer-uniform"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			name, group := topic(t, 4), unique(t)
			m := (&ledger{}).join(t, "member", memberOptions{Library: "franz-go", Brokers: brokers(t), Group: group, Topic: name, Protocol: protocol})
			fill(t, name, 4, 0, 40)
			eventually(t, "all is committed", func() (bool, string) {
				sum := int64(0)
				for _, at := range committed(t, group, name) {
					sum += at
				}
				return sum == 40, ""
			})
			a, ctx := admin(t), deadline(t, 60*time.Second)
			nextGen := protocol != "range"

			var groups kadm.ListedGroups
			eventually(t, "the group is stable", func() (bool, string) {
				var err error
				groups, err = a.ListGroups(ctx)
				testkit.Must(t, err)
				return groups[group].State == "Stable", groups[group].State
			})
			wantType := map[bool]string{false: "classic", true: "consumer"}[nextGen]
			if g := groups[group]; g.State != "Stable" || g.ProtocolType != "consumer" {
				t.Errorf("listed as %+v", g)
			}
			groups, err := a.ListGroups(ctx, "Empty")
			testkit.Must(t, err)
			if _, ok := groups[group]; ok {
				t.Error("listed among the empty groups")
			}
			for _, typ := range []string{"classic", "consumer"} {
				groups, err = a.ListGroupsByType(ctx, []string{typ})
				testkit.Must(t, err)
				if _, ok := groups[group]; ok != (typ == wantType) {
					t.Errorf("listed with the groups of type %s: %v", typ, ok)
				}
			}
			if nextGen {
				ds, err := a.DescribeConsumerGroups(ctx, group)
				testkit.Must(t, err)
				d := ds[group]
				if d.Err != nil || d.State != "Stable" || len(d.Members) != 1 || d.AssignorName != "uniform" || d.Epoch < 1 || d.AssignmentEpoch != d.Epoch {
					t.Errorf("described as %+v", d)
				}
			} else {
				ds, err := a.DescribeGroups(ctx, group)
				testkit.Must(t, err)
				d := ds[group]
				if d.Err != nil || d.State != "Stable" || d.Protocol != "range" || len(d.Members) != 1 || len(d.AssignedPartitions()[name]) != 4 {
					t.Errorf("described as %+v", d)
				}
			}
			// kadm describes the group as a classic one for this, which Kafka refuses for one of KIP-848.
			if !nextGen {
				lags, err := a.Lag(ctx, group)
				testkit.Must(t, err)
				if l := lags[group]; l.Error() != nil || l.Lag.Total() != 0 {
					t.Errorf("lag %d, %v", l.Lag.Total(), l.Error())
				}
			}

			// What may not be done to a live group.
			wantErr(t, "delete a live group", deleteGroup(a.DeleteGroup(ctx, group)), kerr.NonEmptyGroup)
			set := kadm.Offsets{}
			set.AddOffset(name, 0, 3, -1)
			os, err := a.CommitOffsets(ctx, group, set)
			testkit.Must(t, err)
			wantErr(t, "alter offsets of a live group", os.Error(), kerr.UnknownMemberID)
			od, err := a.DeleteOffsets(ctx, group, kadm.TopicsSet{name: {0: {}}})
			testkit.Must(t, err)
			wantErr(t, "delete offsets of a live group", od.Error(), kerr.GroupSubscribedToTopic)

			// And to an empty one.
			m.leave(t)
			os, err = a.CommitOffsets(ctx, group, set)
			testkit.Must(t, err)
			testkit.Must(t, os.Error())
			od, err = a.DeleteOffsets(ctx, group, kadm.TopicsSet{name: {1: {}}})
			testkit.Must(t, err)
			testkit.Must(t, od.Error())
			if got := committed(t, group, name); len(got) != 3 || got[0] != 3 {
				t.Errorf("offsets %v", got)
			}
			if !nextGen {
				lags, err := a.Lag(ctx, group)
				testkit.Must(t, err)
				if l := lags[group]; l.Error() != nil || l.State != "Empty" || l.Lag.Total() != 7+10 {
					t.Errorf("%s, lag %d, %v", l.State, l.Lag.Total(), l.Error())
				}
			}
			testkit.Must(t, deleteGroup(a.DeleteGroup(ctx, group)))
			wantErr(t, "delete a group that is not there", deleteGroup(a.DeleteGroup(ctx, group)), kerr.GroupIDNotFound)
			if got := fetchOffsets(t, group); len(got) != 0 {
				t.Errorf("a deleted group has offsets %v", got)
			}
		})
	}
}

func deleteGroup(r kadm.DeleteGroupResponse, err error) error {
	if err != nil {
		return err
	}
	return r.Err
}

// TestQuorum asks for the controller group, as kafka-metadata-quorum does.
func TestQuorum(t *testing.T) {
	t.Parallel()
	cl := client(t)
	req := kmsg.NewPtrDescribeQuorumRequest()
	rt := kmsg.NewDescribeQuorumRequestTopic()
	rt.Topic, rt.Partitions = "__cluster_metadata", []kmsg.DescribeQuorumRequestTopicPartition{{}}
	req.Topics = append(req.Topics, rt)
	eventually(t, "all three vote and have caught up", func() (bool, string) {
		resp, err := req.RequestWith(deadline(t, 30*time.Second), cl)
		testkit.Must(t, err)
		p := resp.Topics[0].Partitions[0]
		good := p.ErrorCode == 0 && p.LeaderID >= 1 && p.HighWatermark > 0 && len(p.CurrentVoters) == 3 && len(resp.Nodes) == 3
		for _, v := range p.CurrentVoters {
			good = good && v.LogEndOffset > 0 && v.LastCaughtUpTimestamp > 0
		}
		return good, fmt.Sprintf("%+v", p)
	})
}

// TestDeletedTopic has a group's offsets go with their topic: one of the same name inherits nothing.
func TestDeletedTopic(t *testing.T) {
	t.Parallel()
	a, ctx, group, name := admin(t), deadline(t, 60*time.Second), unique(t), unique(t)
	create(t, a, 2, name)
	set := kadm.Offsets{}
	set.AddOffset(name, 0, 0, -1)
	os, err := a.CommitOffsets(ctx, group, set)
	testkit.Must(t, err)
	testkit.Must(t, os.Error())
	if got := committed(t, group, name); len(got) != 1 {
		t.Fatalf("offsets %v", got)
	}
	_, err = a.DeleteTopic(ctx, name)
	testkit.Must(t, err)
	create(t, a, 2, name)
	eventually(t, "the offsets are gone", func() (bool, string) {
		return len(committed(t, group, name)) == 0, ""
	})
	_, err = a.DeleteTopic(ctx, name)
	testkit.Must(t, err)
}

func TestAdminSarama(t *testing.T) {
	t.Parallel()
	name, group := topic(t, 4), unique(t)
	cfg := saramaConfig()
	a, err := sarama.NewClusterAdmin(brokers(t), cfg)
	testkit.Must(t, err)
	defer func() { _ = a.Close() }()
	m := (&ledger{}).join(t, "member", memberOptions{Library: "sarama", Brokers: brokers(t), Group: group, Topic: name, Protocol: "range"})
	fill(t, name, 4, 0, 40)
	eventually(t, "all is committed", func() (bool, string) {
		sum := int64(0)
		for _, at := range committed(t, group, name) {
			sum += at
		}
		return sum == 40, ""
	})
	groups, err := a.ListConsumerGroups()
	testkit.Must(t, err)
	if groups[group] != "consumer" {
		t.Errorf("listed as %q", groups[group])
	}
	ds, err := a.DescribeConsumerGroups([]string{group})
	testkit.Must(t, err)
	if len(ds) != 1 || ds[0].State != "Stable" || ds[0].Protocol != "range" || len(ds[0].Members) != 1 {
		t.Errorf("described as %+v", ds)
	}
	if err := a.DeleteConsumerGroup(group); err != sarama.ErrNonEmptyGroup { //nolint:errorlint // returned bare
		t.Errorf("delete a live group: %v", err)
	}
	m.leave(t)
	testkit.Must(t, a.DeleteConsumerGroupOffset(group, name, 1))
	os, err := a.ListConsumerGroupOffsets(group, map[string][]int32{name: {0, 1}})
	testkit.Must(t, err)
	if b := os.GetBlock(name, 0); b == nil || b.Offset != 10 {
		t.Errorf("offset of partition 0: %+v", b)
	}
	if b := os.GetBlock(name, 1); b == nil || b.Offset != -1 || b.Err != sarama.ErrNoError {
		t.Errorf("offset of partition 1: %+v", b)
	}
	testkit.Must(t, a.DeleteConsumerGroup(group))
	if err := a.DeleteConsumerGroup(group); err != sarama.ErrGroupIDNotFound { //nolint:errorlint // returned bare
		t.Errorf("delete a group that is not there: %v", err)
	}
}

func TestAdminSegmentio(t *testing.T) {
	t.Parallel()
	name, group := topic(t, 4), unique(t)
	c, ctx := &kafka.Client{Addr: kafka.TCP(brokers(t)...)}, deadline(t, 60*time.Second)
	m := (&ledger{}).join(t, "member", memberOptions{Library: "segmentio", Brokers: brokers(t), Group: group, Topic: name, Protocol: "range"})
	fill(t, name, 4, 0, 40)
	eventually(t, "all is committed", func() (bool, string) {
		sum := int64(0)
		for _, at := range committed(t, group, name) {
			sum += at
		}
		return sum == 40, ""
	})
	groups, err := c.ListGroups(ctx, &kafka.ListGroupsRequest{})
	testkit.Must(t, err)
	// ListGroups of this client asks one broker: only what that one coordinates is there.
	testkit.Must(t, groups.Error)
	ds, err := c.DescribeGroups(ctx, &kafka.DescribeGroupsRequest{GroupIDs: []string{group}})
	testkit.Must(t, err)
	if g := ds.Groups[0]; g.Error != nil || g.GroupState != "Stable" || len(g.Members) != 1 {
		t.Errorf("described as %+v", g)
	}
	os, err := c.OffsetFetch(ctx, &kafka.OffsetFetchRequest{GroupID: group, Topics: map[string][]int{name: {0, 3}}})
	testkit.Must(t, err)
	for _, p := range os.Topics[name] {
		if p.Error != nil || p.CommittedOffset != 10 {
			t.Errorf("offset %+v", p)
		}
	}
	m.leave(t)
	del, err := c.DeleteGroups(ctx, &kafka.DeleteGroupsRequest{GroupIDs: []string{group}})
	testkit.Must(t, err)
	testkit.Must(t, del.Errors[group])
	if slices.Contains(mustGroups(t), group) {
		t.Error("a deleted group is listed")
	}
}

func mustGroups(t *testing.T) []string {
	t.Helper()
	g, err := admin(t).ListGroups(deadline(t, 30*time.Second))
	testkit.Must(t, err)
	return g.Groups()
}
