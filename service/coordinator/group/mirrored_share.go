package group

// A mirror copies the start offsets of a share group as grants, like AlterShareGroupOffsets. Two marks tell them from
// the group's own state: the ID of such a grant is even, and the group's hash stays 0 until a member joins.

import (
	"context"
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/share"
)

func newMirroredGrant(start int64) share.Grant {
	return share.Grant{ID: (newGrantID() << 1) | 2, Start: start}
}

func isMirrored(grant share.Grant) bool { return grant.ID != 0 && grant.ID%2 == 0 }

// mirroredTopics returns the topics for which a mirror has set start offsets.
func (g *ShareGroup) mirroredTopics() (ids []meta.TopicID) {
	for id, t := range g.Topics {
		for _, grant := range t.altered {
			if isMirrored(grant) {
				ids = append(ids, id)
				break
			}
		}
	}
	return ids
}

// owns reports whether a member or an administrator of this cluster may have set the position in a partition.
func (g *ShareGroup) owns(key meta.PartitionKey) bool {
	t := g.Topics[key.Topic]
	if t == nil {
		return false
	}
	grant, altered := t.altered[key.Partition]
	return g.Hash != 0 || (altered && !isMirrored(grant))
}

func (o *MirroredOffset) key() meta.PartitionKey {
	return meta.PartitionKey{Topic: meta.TopicIDOf(o.Topic), Partition: o.Partition}
}

// CommitMirroredShare is CommitMirrored for the start offsets of a share group. With ErrMoved, it also returns the
// start offset that the group has here for each of the partitions, or -1.
func (c *Coordinator) CommitMirroredShare(ctx context.Context, id string, offsets []MirroredOffset) ([]int64, error) {
	// Only the leaders of the partitions know how far the group has read here.
	var own []meta.PartitionKey
	var epoch int32
	other := false
	err := c.viewShare(ctx, id, func(g *Group) error {
		other = g != nil && g.Share == nil
		if g != nil && g.Share != nil {
			epoch = g.Share.Epoch
			for _, o := range offsets {
				if g.Share.owns(o.key()) || len(g.Share.Members) > 0 {
					own = append(own, o.key())
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	standings := c.standings(ctx, id, own)
	local := make([]int64, len(offsets))
	for i, o := range offsets {
		st, asked := standings[o.key()]
		if st.Err != nil {
			return nil, st.Err
		}
		local[i] = -1
		if asked {
			local[i] = st.Start
		}
	}
	if other {
		return local, ErrMoved
	}

	// A member that has joined meanwhile has changed the epoch.
	return local, c.decideShare(ctx, id, func(s *shard, _ *group, sg *ShareGroup) error {
		if len(sg.Members) > 0 || sg.Epoch != epoch {
			return ErrMoved
		}
		records, err := sg.mirroredRecords(c.image(), id, offsets, local)
		if err != nil {
			return err
		}
		return s.appendAll(records)
	})
}

// mirroredRecords returns the records that give the group the offsets, under the rules for a consumer group.
func (g *ShareGroup) mirroredRecords(
	img *meta.Image, id string, offsets []MirroredOffset, local []int64,
) (records []Record, _ error) {
	changed := map[meta.TopicID]*shareTopic{}
	for i, o := range offsets {
		key := o.key()
		t := img.TopicByID(key.Topic)
		switch {
		case t == nil || t.Mirror == nil:
			return nil, kerr.UnknownTopicID
		case g.empty() && t.Mirror.Reversed:
			return nil, ErrMoved
		case g.owns(key) && (!t.Mirror.Adopted || !t.Mirrored() || o.Offset < local[i]):
			return nil, ErrMoved
		case !g.owns(key) && isMirrored(g.grant(key)) && g.grant(key).Start == o.Offset:
			continue
		}

		// A partition for which the source has no offset is read from its start.
		if changed[t.ID] == nil {
			changed[t.ID] = &shareTopic{id: newGrantID(), altered: map[int32]share.Grant{}}
			if was := g.Topics[t.ID]; was != nil {
				changed[t.ID].id = was.id
				maps.Copy(changed[t.ID].altered, was.altered)
			}
		}
		changed[t.ID].altered[o.Partition] = newMirroredGrant(o.Offset)
	}

	for topic, t := range changed {
		records = append(records, shareTopicRecord(id, topic, t))
	}
	if len(records) > 0 && (g.Epoch == 0 || g.Hash != 0) {
		records = append(records, shareEpochRecord(id, g.Epoch+1, 0))
	}
	return records, nil
}
