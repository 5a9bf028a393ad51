package group

import (
	"bytes"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/share"
)

func (w *stage) shareBeat(member string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatResponse {
	return w.c.ShareGroupHeartbeat(w.t.Context(), Client{ID: "c"},
		&kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: member, MemberEpoch: epoch, SubscribedTopicNames: topics})
}

// told checks a response's epoch and number of assigned topics. -1 means no assignment.
func (w *stage) told(resp *kmsg.ShareGroupHeartbeatResponse, epoch int32, topics int) {
	w.t.Helper()
	got := -1
	if resp.Assignment != nil {
		got = len(resp.Assignment.TopicPartitions)
	}
	if resp.ErrorCode != 0 || resp.MemberEpoch != epoch || got != topics {
		w.t.Fatalf("%+v with %d topics, want epoch %d and %d", resp, got, epoch, topics)
	}
}

func (w *stage) shareIs(state string, members int) {
	w.t.Helper()
	g := w.c.ShareGroupDescribe(w.t.Context(), &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{"g"}}).Groups[0]
	if g.GroupState != state || len(g.Members) != members {
		w.t.Errorf("%+v, want %s with %d members", g, state, members)
	}
}

func (w *stage) grant(topic byte, partition int32) share.Grant {
	w.t.Helper()
	grant, err := w.c.ShareGrant(w.t.Context(), "g", meta.PartitionKey{Topic: meta.TopicID{topic}, Partition: partition})
	if err != nil {
		w.t.Fatal(err)
	}
	return grant
}

func (w *stage) alterShare(partition int32, offset int64) int16 {
	return w.c.AlterShareGroupOffsets(w.t.Context(), &kmsg.AlterShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{
		Topic: "a", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: offset}},
	}}}).ErrorCode
}

func TestShareMembersFollowTheirTopics(t *testing.T) {
	onStage(t, map[string]string{"group.share.max.size": "2"}, func(w *stage) {
		w.create("a", 1)
		w.code(w.shareBeat("x", 0).ErrorCode, kerr.InvalidRequest)
		w.code(w.shareBeat("x", 1).ErrorCode, kerr.UnknownMemberID)
		w.told(w.shareBeat("x", 0, "a", "b"), 1, 1)
		w.told(w.shareBeat("x", 1), 1, -1)
		w.create("b", 2)
		w.told(w.shareBeat("x", 1), 2, 2)
		w.told(w.shareBeat("x", 1), 2, 2) // the answer was lost
		w.code(w.shareBeat("x", 3).ErrorCode, kerr.FencedMemberEpoch)
		w.told(w.shareBeat("y", 0, "b"), 3, 1)
		w.code(w.shareBeat("z", 0, "b").ErrorCode, kerr.GroupMaxSizeReached)
		w.shareIs("Stable", 2)

		time.Sleep(2 * time.Second) // the janitor has seen the topic
		w.drop("b")
		w.told(w.shareBeat("y", 3), 4, 0)
		time.Sleep(2 * time.Second)
		if w.grant(2, 0).ID != 0 || w.grant(1, 0).ID == 0 {
			t.Error("the group keeps a deleted topic, or has lost another")
		}
		w.told(w.shareBeat("y", -1), -1, -1)
		w.shareIs("Stable", 1)
	})
}

// A new coordinator restores the members and assignments, and gives each member a full session. An empty group keeps
// its offsets.
func TestShareGroupOutlivesItsCoordinator(t *testing.T) {
	onStage(t, map[string]string{"offsets.retention.minutes": "1"}, func(w *stage) {
		w.create("a", 1)
		w.code(w.alterShare(1, 7), nil)
		w.told(w.shareBeat("x", 0, "a"), 2, 1)
		w.told(w.shareBeat("y", 0, "a"), 3, 1)
		first, altered, added := w.grant(1, 0), w.grant(1, 1), w.grant(1, 3)
		if first.Start != share.BySetting || altered.Start != 7 || altered.ID == first.ID || added.Start != share.Earliest {
			t.Fatal(first, altered, added)
		}
		time.Sleep(40 * time.Second)
		w.end()
		snapshot := w.log.state.Snapshot()
		if err := w.log.state.Restore(snapshot); err != nil || !bytes.Equal(w.log.state.Snapshot(), snapshot) {
			t.Fatal("the snapshot gives another state:", err)
		}
		w.begin()
		time.Sleep(40 * time.Second)
		w.told(w.shareBeat("x", 3), 3, -1)
		w.shareIs("Stable", 2)
		time.Sleep(10 * time.Second)
		w.code(w.shareBeat("y", 3).ErrorCode, kerr.UnknownMemberID)
		w.code(w.alterShare(1, 0), kerr.NonEmptyGroup)
		time.Sleep(time.Hour)
		w.shareIs("Empty", 0)
		if w.grant(1, 0) != first || w.grant(1, 1) != altered {
			t.Error("the grants have changed")
		}

		w.code(w.c.DeleteGroups(w.t.Context(), &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}).Groups[0].ErrorCode, nil)
		if w.grant(1, 0).ID != 0 || w.log.state.Len() != 0 {
			t.Error("something is left of the group")
		}
		w.told(w.shareBeat("x", 0, "a"), 1, 1)
		if again := w.grant(1, 1); again.ID == first.ID || again.ID == altered.ID || again.Start != share.BySetting {
			t.Errorf("the new group inherits %+v", again)
		}
	})
}

// A group id belongs to a share group or to a consumer group, never to both.
func TestShareGroupHasItsNameAlone(t *testing.T) {
	onStage(t, nil, func(w *stage) {
		w.create("a", 1)
		w.code(w.alterShare(0, 0), nil)
		w.code(w.joiner(9).send().ErrorCode, kerr.InconsistentGroupProtocol)
		w.code(w.c.ConsumerGroupHeartbeat(w.t.Context(), Client{}, &kmsg.ConsumerGroupHeartbeatRequest{
			Group: "g", MemberID: "m", SubscribedTopicNames: []string{"a"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}).ErrorCode, kerr.GroupIDNotFound)
		w.code(w.c.OffsetCommit(w.t.Context(), &kmsg.OffsetCommitRequest{Version: 9, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: "a", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}},
		}}}).Topics[0].Partitions[0].ErrorCode, kerr.GroupIDNotFound)
		if listed := w.c.ListGroups(w.t.Context(), &kmsg.ListGroupsRequest{TypesFilter: []string{"Share"}}).Groups; len(listed) != 1 || listed[0].ProtocolType != "share" {
			t.Errorf("%+v", listed)
		}

		w.code(w.c.DeleteGroups(w.t.Context(), &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}).Groups[0].ErrorCode, nil)
		w.pair()
		w.code(w.shareBeat("x", 0, "a").ErrorCode, kerr.GroupIDNotFound)
		w.code(w.alterShare(0, 0), kerr.GroupIDNotFound)
	})
}
