package group

import (
	"context"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group/assignor"
)

// Committer identifies the client that commits offsets.
type Committer struct {
	MemberID   string // empty for a client that assigns partitions manually
	InstanceID *string
	Generation int32            // generation or KIP-848 member epoch, or -1
	Version    int16            // request version, which determines the error codes
	partitions []topicPartition // the partitions being committed
}

// anonymous reports whether the request has no member information, which TxnOffsetCommit allows.
func (by *Committer) anonymous() bool {
	return by.MemberID == "" && by.InstanceID == nil && by.Generation == -1
}

// knowsEpochs reports whether the request's version has the errors STALE_MEMBER_EPOCH and GROUP_ID_NOT_FOUND.
func (by *Committer) knowsEpochs(txn bool) bool {
	if txn {
		return by.Version >= txnOffsetsByID
	}
	return by.Version >= 9
}

// OffsetCommit (versions 2-10) commits offsets. It responds once they are durable on a majority.
func (c *Coordinator) OffsetCommit(ctx context.Context, req *kmsg.OffsetCommitRequest) *kmsg.OffsetCommitResponse {
	resp := kmsg.NewPtrOffsetCommitResponse()
	img, now := c.image(), c.now().UnixMilli()
	expire := int64(-1)
	if req.RetentionTimeMillis >= 0 && req.Version >= 2 && req.Version <= 4 {
		expire = now + req.RetentionTimeMillis
	}
	var records []Record
	var partitions []topicPartition
	for i := range req.Topics {
		rt := &req.Topics[i]
		t, refused := topicOf(img, rt.Topic, rt.TopicID, req.Version >= 10)
		out := kmsg.OffsetCommitResponseTopic{Topic: rt.Topic, TopicID: rt.TopicID}
		for j := range rt.Partitions {
			rp := &rt.Partitions[j]
			err := refused
			if err == nil {
				var r Record
				r, err = c.commitRecord(req.Group, t, rp.Partition, rp.Metadata, Offset{
					Offset: rp.Offset, LeaderEpoch: rp.LeaderEpoch, CommitTime: now, ExpireTime: expire,
				})
				if err == nil {
					partitions = append(partitions, topicPartition{assignor.TopicID(t.ID), rp.Partition})
					records = append(records, r)
				}
			}
			out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: rp.Partition, ErrorCode: code(err)})
		}
		resp.Topics = append(resp.Topics, out)
	}
	if len(records) == 0 {
		return resp
	}
	by := Committer{MemberID: req.MemberID, InstanceID: req.InstanceID, Generation: req.Generation, Version: req.Version, partitions: partitions}
	if err := c.commit(ctx, req.Group, by, records); err != nil {
		for i := range resp.Topics {
			for j := range resp.Topics[i].Partitions {
				if p := &resp.Topics[i].Partitions[j]; p.ErrorCode == 0 {
					p.ErrorCode = code(err)
				}
			}
		}
	}
	return resp
}

// maxCommitterID limits the length of a committing group's id, which is repeated in the key of every offset.
const maxCommitterID = 1024

// commitRecord validates an offset commit, transactional or not, and returns its record.
func (c *Coordinator) commitRecord(group string, t *meta.Topic, partition int32, metadata *string, o Offset) (Record, error) {
	if partition < 0 || int(partition) >= len(t.Partitions) {
		return Record{}, kerr.UnknownTopicOrPartition
	}
	if len(group) > maxCommitterID {
		return Record{}, kerr.InvalidGroupID
	}
	if metadata != nil {
		o.Metadata = *metadata
	}
	if longerThan(o.Metadata, c.config().OffsetMetadataMaxBytes()) {
		return Record{}, kerr.OffsetMetadataTooLarge
	}
	o.TopicID = t.ID
	return offsetRecord(group, Partition{Topic: t.Name, ID: partition}, o), nil
}

// longerThan measures s in UTF-16 code units, because Kafka applies offset.metadata.max.bytes to Java characters.
func longerThan(s string, most int) bool {
	if len(s) <= most { // a string never has more UTF-16 code units than bytes
		return false
	}
	n := 0
	for _, r := range s {
		n += utf16.RuneLen(r)
	}
	return n > most
}

// topicOf finds the topic of a request by id or by name.
func topicOf(img *meta.Image, name string, id [16]byte, byID bool) (*meta.Topic, error) {
	if byID {
		if t := img.TopicByID(id); t != nil {
			return t, nil
		}
		return nil, kerr.UnknownTopicID
	}
	if t := img.Topic(name); t != nil {
		return t, nil
	}
	return nil, kerr.UnknownTopicOrPartition
}

func (c *Coordinator) commit(ctx context.Context, id string, by Committer, records []Record) error {
	s, err := c.lead(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.config().OffsetsCommitTimeout())
	defer cancel()
	err = s.withShared(ctx, id, func(g *group) ([]Record, error) {
		if err := s.checkCommit(g, by, false); err != nil {
			return nil, err
		}
		return records, s.checkNewOffsets(id, by)
	})
	if err == nil {
		c.commits.Add(int64(len(records)))
	}
	if code(err) == kerr.RequestTimedOut.Code {
		return kerr.CoordinatorNotAvailable // as in Kafka
	}
	return err
}

// checkCommit checks whether a client may commit offsets, in a transaction or not. It requires at least the shared
// lock.
func (s *shard) checkCommit(g *group, by Committer, txn bool) error {
	k := g.classic
	var consumers bool
	var refused error
	groups, exists := census{}, !k.idle()
	knowsEpochs := by.knowsEpochs(txn)
	s.lead.View(func(st *State) {
		groups = st.census(g.id)
		r := st.Group(g.id)
		if r == nil {
			return
		}
		exists = true
		if r.Share != nil {
			refused = kerr.GroupIDNotFound
		}
		if r.Consumer != nil && k.idle() {
			consumers = true
			if r.isStreams() {
				by.partitions = r.Consumer.Streams.readers(s.c.image(), by.partitions)
			}
			if !txn || !by.anonymous() {
				refused = r.Consumer.checkCommit(by.MemberID, by.Generation, by.partitions...)
			}
			if m := r.Consumer.Members[by.MemberID]; m != nil && m.Classic == nil && !txn && !knowsEpochs {
				refused = kerr.UnsupportedVersion
			}
		}
	})
	switch {
	case consumers:
		if code(refused) == kerr.StaleMemberEpoch.Code && !knowsEpochs {
			return kerr.IllegalGeneration
		}
		return refused
	case refused != nil:
		return refused
	case !exists && by.Generation >= 0:
		// The client's group no longer exists, so the client must rejoin.
		if knowsEpochs {
			return kerr.GroupIDNotFound
		}
		return kerr.IllegalGeneration
	case !exists && checkNewGroup(groups, nil) != nil:
		return kerr.PolicyViolation
	case by.Generation < 0 && k.phase == phaseEmpty:
		return nil // an administrator, or a client that assigns partitions manually
	case by.Generation >= 0 || by.MemberID != "" || by.InstanceID != nil:
		m, err := k.validate(by.MemberID, by.InstanceID)
		if err != nil {
			return err
		}
		if by.Generation != k.generation {
			return kerr.IllegalGeneration
		}
		if k.phase == phaseStable || k.phase == phasePreparing {
			m.deadline = time.Now().Add(m.session) // a commit counts as a heartbeat
		}
	case !txn:
		return kerr.UnknownMemberID // only members may commit to a group that has members
	}
	if !txn && k.phase == phaseCompleting {
		return kerr.RebalanceInProgress
	}
	return nil
}

// OffsetFetch (versions 1-10) returns the committed offsets of one group or, from version 8, of several. A missing
// offset is -1, without an error.
func (c *Coordinator) OffsetFetch(ctx context.Context, req *kmsg.OffsetFetchRequest) *kmsg.OffsetFetchResponse {
	resp := kmsg.NewPtrOffsetFetchResponse()
	if req.Version >= 8 {
		verified := map[*shard]error{}
		for i := range req.Groups {
			resp.Groups = append(resp.Groups, c.fetchOffsets(ctx, &req.Groups[i], req.RequireStable, req.Version, verified))
		}
		return resp
	}
	// Before version 8, a request names a single group. Convert it to the newer form.
	rg := kmsg.NewOffsetFetchRequestGroup()
	rg.Group, rg.MemberEpoch = req.Group, -1
	if req.Topics != nil || req.Version < 2 {
		rg.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, 0, len(req.Topics))
	}
	for i := range req.Topics {
		rg.Topics = append(rg.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: req.Topics[i].Topic, Partitions: req.Topics[i].Partitions})
	}
	out := c.fetchOffsets(ctx, &rg, req.RequireStable, req.Version, map[*shard]error{})
	resp.ErrorCode = out.ErrorCode
	if out.ErrorCode != 0 && req.Version < 2 { // these versions have only per-partition error codes
		for i := range rg.Topics {
			t := kmsg.OffsetFetchResponseGroupTopic{Topic: rg.Topics[i].Topic}
			for _, p := range rg.Topics[i].Partitions {
				t.Partitions = append(t.Partitions, noOffset(p, out.ErrorCode))
			}
			out.Topics = append(out.Topics, t)
		}
	}
	for i := range out.Topics {
		t := kmsg.OffsetFetchResponseTopic{Topic: out.Topics[i].Topic}
		for _, p := range out.Topics[i].Partitions {
			t.Partitions = append(t.Partitions, kmsg.OffsetFetchResponseTopicPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata, ErrorCode: p.ErrorCode,
			})
		}
		resp.Topics = append(resp.Topics, t)
	}
	return resp
}

func noOffset(p int32, code int16) kmsg.OffsetFetchResponseGroupTopicPartition {
	return kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p, Offset: -1, LeaderEpoch: -1, Metadata: new(""), ErrorCode: code}
}

// fetchOffsets returns one group's offsets. The map verified caches the result of Verify for each shard, so that a
// request checks each shard only once.
func (c *Coordinator) fetchOffsets(
	ctx context.Context, req *kmsg.OffsetFetchRequestGroup, stable bool, version int16, verified map[*shard]error,
) kmsg.OffsetFetchResponseGroup {
	resp := kmsg.NewOffsetFetchResponseGroup()
	resp.Group = req.Group
	s, err := c.lead(req.Group)
	if err == nil {
		if _, done := verified[s]; !done {
			verified[s] = s.lead.Verify(ctx)
		}
		err = verified[s]
	}
	if err != nil {
		resp.ErrorCode = code(err)
		return resp
	}
	img := c.image()
	s.lead.View(func(st *State) {
		r := st.Group(req.Group)
		if r == nil {
			r = &Group{}
		}
		if r.Consumer != nil && (req.MemberID != nil || req.MemberEpoch >= 0) {
			if err = r.Consumer.checkFetch(deref(req.MemberID), req.MemberEpoch); err != nil {
				return
			}
		}
		if req.Topics == nil {
			resp.Topics = allOffsets(r, img, stable, version)
			return
		}
		for i := range req.Topics {
			rt := &req.Topics[i]
			out := kmsg.OffsetFetchResponseGroupTopic{Topic: rt.Topic, TopicID: rt.TopicID}
			name := rt.Topic
			var refused error
			if version >= 10 {
				var t *meta.Topic
				if t, refused = topicOf(img, "", rt.TopicID, true); t != nil {
					name = t.Name
				}
			}
			for _, p := range rt.Partitions {
				if refused != nil {
					out.Partitions = append(out.Partitions, noOffset(p, code(refused)))
					continue
				}
				a := r.answer(img, Partition{Topic: name, ID: p}, stable)
				if (a.Offset < 0 && awaitsMirror(img, Partition{Topic: name, ID: p})) || img.AwaitsOffsets(name, a.Offset >= 0) {
					resp.Topics, err = nil, kerr.CoordinatorLoadInProgress
					return
				}
				out.Partitions = append(out.Partitions, a)
			}
			resp.Topics = append(resp.Topics, out)
		}
	})
	resp.ErrorCode = code(err)
	return resp
}

// answer returns the group's committed offset for a partition. It ignores an offset that was committed for an earlier,
// deleted topic with the same name.
func (g *Group) answer(img *meta.Image, p Partition, stable bool) kmsg.OffsetFetchResponseGroupTopicPartition {
	if stable && g.unstable(p) {
		return noOffset(p.ID, kerr.UnstableOffsetCommit.Code)
	}
	o, ok := g.Offsets[p]
	if t := img.Topic(p.Topic); !ok || t != nil && o.TopicID != [16]byte{} && o.TopicID != t.ID {
		return noOffset(p.ID, 0)
	}
	return kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p.ID, Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: new(o.Metadata)}
}

// unstable reports whether an open transaction has a pending offset for the partition.
func (g *Group) unstable(p Partition) bool {
	for _, m := range g.Pending {
		if _, ok := m[p]; ok {
			return true
		}
	}
	return false
}

// allOffsets returns all of a group's committed offsets.
func allOffsets(g *Group, img *meta.Image, stable bool, version int16) []kmsg.OffsetFetchResponseGroupTopic {
	topics := []kmsg.OffsetFetchResponseGroupTopic{}
	for _, p := range sortedPartitions(g.Offsets) {
		a := g.answer(img, p, stable)
		if a.Offset < 0 && a.ErrorCode == 0 {
			continue
		}
		if n := len(topics); n == 0 || topics[n-1].Topic != p.Topic {
			out := kmsg.OffsetFetchResponseGroupTopic{Topic: p.Topic, TopicID: g.Offsets[p].TopicID}
			if t := img.Topic(p.Topic); t != nil {
				out.TopicID = t.ID
			} else if version >= 10 {
				continue // the response needs a topic ID
			}
			topics = append(topics, out)
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, a)
	}
	return topics
}
