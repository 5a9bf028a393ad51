package group

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// The coordinator logs where a share group starts in each partition, and the partition's leader follows that record
// (rule S4). Altering or deleting offsets is therefore a single decision of the coordinator. The partition leaders are
// notified afterwards. A leader that misses the notification asks the coordinator.

// Shares is the coordinator's interface to the partition leaders. *share.Service implements it.
type Shares interface {
	GroupOffsets(ctx context.Context, group string, keys []meta.PartitionKey) map[meta.PartitionKey]share.GroupOffsets
}

// leaderTimeout bounds the wait for the leaders of a group's partitions.
const leaderTimeout = 5 * time.Second

func (c *Coordinator) standings(ctx context.Context, id string, keys []meta.PartitionKey) map[meta.PartitionKey]share.GroupOffsets {
	if c.shares == nil || len(keys) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	return c.shares.GroupOffsets(ctx, id, keys)
}

// viewShare verifies that this broker is still the coordinator (safety rule 16). It then calls f with the group's
// logged state, or with nil if the group does not exist.
func (c *Coordinator) viewShare(ctx context.Context, id string, f func(*Group) error) error {
	s, err := c.shareShard(id)
	if err == nil {
		err = s.lead.Verify(ctx)
	}
	if err == nil {
		s.lead.View(func(st *State) { err = f(st.Group(id)) })
	}
	return err
}

// ShareGrant tells a partition's leader whether a share group reads the partition, and from which offset.
func (c *Coordinator) ShareGrant(ctx context.Context, id string, key meta.PartitionKey) (grant share.Grant, err error) {
	err = c.viewShare(ctx, id, func(g *Group) error {
		if g != nil && g.Share != nil {
			grant = g.Share.grant(key)
		}
		return nil
	})
	return grant, err
}

// topics returns the existing topics that the group has read, sorted by name.
func (g *ShareGroup) topics(img *meta.Image) (topics []*meta.Topic) {
	for id := range g.Topics {
		if t := img.TopicByID(id); t != nil {
			topics = append(topics, t)
		}
	}
	slices.SortFunc(topics, func(a, b *meta.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return topics
}

func keysOf(topics ...*meta.Topic) (keys []meta.PartitionKey) {
	for _, t := range topics {
		for i := range t.Partitions {
			keys = append(keys, meta.PartitionKey{Topic: t.ID, Partition: int32(i)})
		}
	}
	return keys
}

// sharePartitions returns the partitions that may hold state of a share group.
func (s *shard) sharePartitions(id string) (keys []meta.PartitionKey) {
	s.lead.View(func(st *State) {
		if g := st.Group(id); g != nil && g.Share != nil {
			keys = keysOf(g.Share.topics(s.c.image())...)
		}
	})
	return keys
}

// ShareGroupDescribe (version 1) describes share groups.
func (c *Coordinator) ShareGroupDescribe(ctx context.Context, r *kmsg.ShareGroupDescribeRequest) *kmsg.ShareGroupDescribeResponse {
	resp := kmsg.NewPtrShareGroupDescribeResponse()
	for _, id := range r.GroupIDs {
		out := kmsg.ShareGroupDescribeResponseGroup{GroupID: id, AuthorizedOperations: math.MinInt32}
		err := c.viewShare(ctx, id, func(g *Group) error {
			switch {
			case g == nil:
				return refuse(kerr.GroupIDNotFound, "Group %s not found.", id)
			case g.Share == nil:
				return refuse(kerr.GroupIDNotFound, "Group %s is not a share group.", id)
			}
			g.Share.describe(&out, c.image())
			return nil
		})
		out.ErrorCode, out.ErrorMessage = code(err), message(err)
		resp.Groups = append(resp.Groups, out)
	}
	return resp
}

func (g *ShareGroup) describe(out *kmsg.ShareGroupDescribeResponseGroup, img *meta.Image) {
	out.GroupState, out.GroupEpoch, out.AssignmentEpoch, out.Assignor = g.stateName(), g.Epoch, g.Epoch, "simple"
	for _, id := range slices.Sorted(maps.Keys(g.Members)) {
		m := g.Members[id]
		d := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: id, RackID: m.rack, MemberEpoch: g.Epoch, ClientID: m.clientID, ClientHost: m.clientHost, SubscribedTopicNames: m.topics,
		}
		for _, t := range readable(img, out.GroupID, m.topics) {
			d.Assignment.TopicPartitions = append(d.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.ID, Topic: t.Name, Partitions: partitionsOf(t)})
		}
		out.Members = append(out.Members, d)
	}
}

// DescribeShareGroupOffsets (versions 0-1) returns the start offsets and lag of share groups. Both are -1 for a
// partition that a group has not started to read.
func (c *Coordinator) DescribeShareGroupOffsets(ctx context.Context, r *kmsg.DescribeShareGroupOffsetsRequest) *kmsg.DescribeShareGroupOffsetsResponse {
	resp := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
	ctx, cancel := context.WithTimeout(ctx, 4*leaderTimeout) // for all groups together
	defer cancel()
	for _, asked := range r.Groups {
		topics, err := c.describeShareOffsets(ctx, asked.GroupID, asked.Topics)
		resp.Groups = append(resp.Groups, kmsg.DescribeShareGroupOffsetsResponseGroup{
			GroupID: asked.GroupID, Topics: topics, ErrorCode: code(err), ErrorMessage: message(err),
		})
	}
	return resp
}

func (c *Coordinator) describeShareOffsets(ctx context.Context, id string, asked []kmsg.DescribeShareGroupOffsetsRequestGroupTopic,
) (topics []kmsg.DescribeShareGroupOffsetsResponseGroupTopic, err error) {
	img := c.image()
	var keys []meta.PartitionKey
	err = c.viewShare(ctx, id, func(g *Group) error {
		if g == nil || g.Share == nil {
			return nil
		}
		if asked == nil {
			for _, t := range g.Share.topics(img) {
				asked = append(asked, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t.Name, Partitions: partitionsOf(t)})
			}
		}
		for _, rt := range asked {
			for _, p := range rt.Partitions {
				if t := img.Topic(rt.Topic); hasPartition(t, p) && g.Share.Topics[t.ID] != nil {
					keys = append(keys, meta.PartitionKey{Topic: t.ID, Partition: p})
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	standings := c.standings(ctx, id, keys)
	for _, rt := range asked {
		out := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: rt.Topic}
		if t := img.Topic(rt.Topic); t != nil {
			out.TopicID = t.ID
		}
		for _, p := range rt.Partitions {
			part := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: p, StartOffset: -1, LeaderEpoch: -1, Lag: -1}
			if st, ok := standings[meta.PartitionKey{Topic: out.TopicID, Partition: p}]; ok && st.Err != nil {
				part.ErrorCode, part.ErrorMessage = kerr.LeaderNotAvailable.Code, new(st.Err.Error())
			} else if ok {
				part.StartOffset, part.Lag, part.LeaderEpoch = st.Start, st.Lag, st.Epoch
			}
			out.Partitions = append(out.Partitions, part)
		}
		topics = append(topics, out)
	}
	return topics, nil
}

func hasPartition(t *meta.Topic, p int32) bool {
	return t != nil && p >= 0 && int(p) < len(t.Partitions)
}

// changeShareOffsets runs f on a share group, which must have no members. It logs the records that f returns, and
// notifies the leaders of the partitions that f returns.
func (c *Coordinator) changeShareOffsets(ctx context.Context, id string, f func(*ShareGroup) ([]Record, []meta.PartitionKey, error)) error {
	var changed []meta.PartitionKey
	err := c.decideShare(ctx, id, func(s *shard, _ *group, sg *ShareGroup) error {
		if len(sg.Members) > 0 {
			return refuse(kerr.NonEmptyGroup, "The group %s has members.", id)
		}
		records, keys, err := f(sg)
		if err != nil {
			return err
		}
		changed = keys
		return s.appendAll(records)
	})
	if err == nil {
		c.standings(ctx, id, changed)
	}
	return err
}

// AlterShareGroupOffsets (version 0) resets a group's start offsets. The offset -1 means that share.auto.offset.reset
// applies. It creates the group if needed. The coordinator takes ownership of r.
func (c *Coordinator) AlterShareGroupOffsets(ctx context.Context, r *kmsg.AlterShareGroupOffsetsRequest) *kmsg.AlterShareGroupOffsetsResponse {
	var topics []kmsg.AlterShareGroupOffsetsResponseTopic
	err := c.changeShareOffsets(ctx, r.GroupID, func(sg *ShareGroup) (records []Record, keys []meta.PartitionKey, _ error) {
		img := c.image()
		changed := map[meta.TopicID]*shareTopic{}
		for _, rt := range r.Topics {
			t := img.Topic(rt.Topic)
			out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: rt.Topic}
			for _, rp := range rt.Partitions {
				err := checkStart(t, rp.Partition, rp.StartOffset)
				out.Partitions = append(out.Partitions, kmsg.AlterShareGroupOffsetsResponseTopicPartition{
					Partition: rp.Partition, ErrorCode: code(err), ErrorMessage: message(err),
				})
				if err != nil {
					continue
				}
				if changed[t.ID] == nil {
					was := cmp.Or(sg.Topics[t.ID], newShareTopic(t))
					changed[t.ID] = &shareTopic{was.id, was.partitions, map[int32]share.Grant{}}
					maps.Copy(changed[t.ID].altered, was.altered)
				}
				changed[t.ID].altered[rp.Partition] = share.Grant{ID: newGrantID(), Start: rp.StartOffset}
				out.TopicID, keys = t.ID, append(keys, meta.PartitionKey{Topic: t.ID, Partition: rp.Partition})
			}
			topics = append(topics, out)
		}
		for id, t := range changed {
			records = append(records, shareTopicRecord(r.GroupID, id, t))
		}
		if sg.Epoch == 0 && len(records) > 0 {
			records = append(records, shareEpochRecord(r.GroupID, 1, 0))
		}
		return records, keys, nil
	})
	resp := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	resp.ErrorCode, resp.ErrorMessage = code(err), message(err)
	if err == nil {
		resp.Topics = topics
	}
	return resp
}

func checkStart(t *meta.Topic, p int32, offset int64) error {
	switch {
	case !hasPartition(t, p):
		return refuse(kerr.UnknownTopicOrPartition, "There is no such topic or partition.")
	case offset < share.BySetting:
		return refuse(kerr.InvalidRequest, "A start offset must be at least -1.")
	case t.Internal || t.HasLedger():
		return refuse(kerr.InvalidRequest, "The topic %s is internal or an AMQP queue: a share group has no offsets of its own there.", t.Name)
	}
	return nil
}

// DeleteShareGroupOffsets (version 0) deletes a group's offsets for whole topics. The coordinator takes ownership of r.
func (c *Coordinator) DeleteShareGroupOffsets(ctx context.Context, r *kmsg.DeleteShareGroupOffsetsRequest) *kmsg.DeleteShareGroupOffsetsResponse {
	var topics []kmsg.DeleteShareGroupOffsetsResponseTopic
	err := c.changeShareOffsets(ctx, r.GroupID, func(sg *ShareGroup) (records []Record, keys []meta.PartitionKey, _ error) {
		if sg.empty() {
			return nil, nil, refuse(kerr.GroupIDNotFound, "Group %s not found.", r.GroupID)
		}
		img := c.image()
		for _, rt := range r.Topics {
			out := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: rt.Topic}
			if t := img.Topic(rt.Topic); t == nil || sg.Topics[t.ID] == nil {
				out.ErrorCode, out.ErrorMessage = kerr.UnknownTopicOrPartition.Code, new("The group has no offsets of this topic.")
			} else {
				out.TopicID = t.ID
				records, keys = append(records, Record{Key: shareTopicKey(r.GroupID, t.ID)}), append(keys, keysOf(t)...)
				delete(sg.Topics, t.ID)
			}
			topics = append(topics, out)
		}
		return records, keys, nil
	})
	resp := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	resp.ErrorCode, resp.ErrorMessage = code(err), message(err)
	if err == nil {
		resp.Topics = topics
	}
	return resp
}

// forgetShareTopics removes deleted topics from the share groups. The state in their partitions was deleted with them.
func (s *shard) forgetShareTopics(gone map[meta.TopicID]struct{}) {
	records := map[string][]Record{}
	s.lead.View(func(st *State) {
		st.Groups(func(g *Group) {
			if g.Share == nil {
				return
			}
			for id := range g.Share.Topics {
				if _, ok := gone[id]; ok {
					records[g.ID] = append(records[g.ID], Record{Key: shareTopicKey(g.ID, id)})
				}
			}
		})
	})
	for id, tombstones := range records {
		s.withExclusive(s.group(id), func(*group) {
			if err := s.appendAll(tombstones); err != nil {
				s.c.log.Warn("Cannot delete the offsets of deleted topics", "group", id, "err", err)
			}
		})
	}
}
