package group

import (
	"context"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group/assignor"
)

// RocketMQ's POP consumers have a ledger in each partition. The partition's leader commits the ledger's start as the
// group's offset, so that lag, resets, deletions, mirrors and backups work as for any other group. The metadata of that
// commit names the ledger. Any other commit is therefore a reset, which replaces the ledger (rule R17).

// anchorRenewal is how often an unchanged offset is committed again, so that it does not expire (rule R9).
const anchorRenewal = time.Hour

// Anchor ties a ledger to a committed offset. The zero value means that there is no ledger.
type Anchor struct {
	ID     uint64 `json:"id"`
	Offset int64  `json:"offset"`
}

// AnchorRequest is what the leader of a partition reports about a group.
type AnchorRequest struct {
	Group     string            `json:"group"`
	Partition meta.PartitionKey `json:"partition"`
	// Have is the leader's ledger. All messages below its offset are settled.
	Have Anchor `json:"have"`
	// Used is set if a consumer has used the ledger since the last report.
	Used bool `json:"used"`
	// Initial, if set, asks for a ledger. It is the offset at which a group without one starts.
	Initial *int64 `json:"initial,omitempty"`
}

// Anchor returns the ledger that a group must have in a partition. If it is the leader's own, its offset is committed.
func (c *Coordinator) Anchor(ctx context.Context, r AnchorRequest) (Anchor, error) {
	s, err := c.lead(r.Group)
	if err != nil {
		return Anchor{}, err
	}
	if err := s.lead.Verify(ctx); err != nil {
		return Anchor{}, err
	}

	// The exclusive lock keeps the decision from overwriting a reset that is not applied yet.
	decided := make(chan Anchor, 1)
	err = s.decide(ctx, r.Group, func(g *group) error {
		anchor, commits, err := s.chooseAnchor(r)
		decided <- anchor
		if err != nil || !commits {
			return err
		}
		return s.commitAnchor(g, r, anchor)
	})
	if err != nil {
		return Anchor{}, err
	}
	return <-decided, nil
}

// chooseAnchor compares a report with the committed offset, and tells whether the result must be committed.
func (s *shard) chooseAnchor(r AnchorRequest) (_ Anchor, commits bool, _ error) {
	img := s.c.image()
	t := img.TopicByID(r.Partition.Topic)
	if !hasPartition(t, r.Partition.Partition) {
		return Anchor{}, false, kerr.UnknownTopicOrPartition
	}

	// Read the committed offset. A mirror or a restore may still be about to bring it.
	p := Partition{Topic: t.Name, ID: r.Partition.Partition}
	committed := Offset{Offset: -1}
	s.lead.View(func(st *State) {
		if g := st.Group(r.Group); g != nil && g.answer(img, p, false).Offset >= 0 {
			committed = g.Offsets[p]
		}
	})
	if (committed.Offset < 0 && awaitsMirror(img, p)) || img.AwaitsOffsets(t.Name, committed.Offset >= 0) {
		return Anchor{}, false, kerr.CoordinatorLoadInProgress
	}

	current := anchorOf(img, committed)
	switch {
	case current.ID != 0 && current.ID == r.Have.ID:
		old := s.c.now().Sub(time.UnixMilli(committed.CommitTime)) > anchorRenewal
		return r.Have, current != r.Have || (old && r.Used), nil
	case r.Initial == nil:
		return Anchor{}, false, nil
	case current.ID != 0: // An earlier leader has failed before it logged the ledger.
		return current, false, nil
	case committed.Offset < 0:
		committed.Offset = *r.Initial
	}
	return Anchor{ID: rand.Uint64() | 1<<63, Offset: committed.Offset}, true, nil
}

func (s *shard) commitAnchor(g *group, r AnchorRequest, a Anchor) error {
	img := s.c.image()
	t := img.TopicByID(r.Partition.Topic)
	if t == nil {
		return kerr.UnknownTopicOrPartition
	}

	// The rules are those of a commit without membership.
	by := Committer{Generation: -1, partitions: []topicPartition{{assignor.TopicID(t.ID), r.Partition.Partition}}}
	if err := s.checkCommit(g, by, false); err != nil {
		return err
	}
	if err := s.checkNewOffsets(r.Group, by); err != nil {
		return err
	}

	return s.lead.Append(offsetRecord(r.Group, Partition{Topic: t.Name, ID: r.Partition.Partition}, Offset{
		TopicID: t.ID, Offset: a.Offset, LeaderEpoch: -1, Metadata: a.metadata(img),
		CommitTime: s.c.now().UnixMilli(), ExpireTime: -1,
	}))
}

// metadata names the cluster, because a mirror copies it to a cluster whose ledger of that ID may be outdated.
func (a Anchor) metadata(img *meta.Image) string {
	return api.AnchorPrefix(a.Offset) + img.ClusterID + " " + strconv.FormatUint(a.ID, 16)
}

// anchorOf returns the anchor that a commit holds, or the zero value.
func anchorOf(img *meta.Image, o Offset) Anchor {
	text, ours := strings.CutPrefix(o.Metadata, api.AnchorPrefix(o.Offset)+img.ClusterID+" ")
	id, err := strconv.ParseUint(text, 16, 64)
	if !ours || err != nil {
		return Anchor{}
	}
	return Anchor{ID: id, Offset: o.Offset}
}
