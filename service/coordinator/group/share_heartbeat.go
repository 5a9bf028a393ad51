package group

import (
	"context"
	"encoding/binary"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/queue/share"
)

// Each member of a share group is assigned all partitions of its topics, so there is no rebalance and no member waits
// for another. The group epoch increases with each change of members or topics. A member that sends an older epoch
// receives its assignment.

// maxShareTopics limits a member's subscription, so that all records of one heartbeat fit into one batch.
const maxShareTopics = 4000

// shareLeaderState is the in-memory state of a share group that only the coordinator keeps. The group's exclusive lock
// guards it.
type shareLeaderState struct {
	seen     uint64            // metadata version at the last check of the subscribed topics
	sessions map[string]*alarm // by member
}

func (side *shareLeaderState) stop(member string) {
	if a := side.sessions[member]; a != nil {
		a.stop()
		delete(side.sessions, member)
	}
}

func (side *shareLeaderState) stopAll() {
	for member := range side.sessions {
		side.stop(member)
	}
}

// shareShard returns the shard of a share group.
func (c *Coordinator) shareShard(id string) (*shard, error) {
	if err := share.Enabled(c.image()); err != nil {
		return nil, refuse(kerr.UnsupportedVersion, "%v.", err)
	}
	if PlainID(id) == "" {
		return nil, refuse(kerr.InvalidGroupID, "The group id is empty.")
	}
	return c.lead(id)
}

// shareGroup returns a copy of a share group, which is empty if the group does not exist. It fails for a group of
// another type, and for a new group if the shard is full. It requires at least the shared lock.
func (s *shard) shareGroup(g *group) (*ShareGroup, error) {
	found := &ShareGroup{Members: map[string]*shareMember{}, Topics: map[meta.TopicID]*shareTopic{}}
	other := !g.classic.idle()
	var noRoom error
	s.lead.View(func(st *State) {
		switch in := st.Group(g.id); {
		case in == nil:
			noRoom = s.checkNewGroup(st.census(g.id))
		case in.Share == nil:
			other = true
		default:
			found = &ShareGroup{in.Share.Epoch, in.Share.Hash, maps.Clone(in.Share.Members), maps.Clone(in.Share.Topics)}
		}
	})
	switch {
	case other:
		return nil, refuse(kerr.GroupIDNotFound, "Group %s is not a share group.", g.id)
	case noRoom != nil:
		return nil, noRoom
	}
	return found, nil
}

// isShare reports whether the group is a share group.
func (s *shard) isShare(g *group) (yes bool) {
	s.lead.View(func(st *State) {
		in := st.Group(g.id)
		yes = in != nil && in.Share != nil
	})
	return yes
}

// decideShare runs f on a copy of a share group, with the exclusive lock. Before a request is rejected, a majority must
// confirm that this broker is still the leader (safety rule 16).
func (c *Coordinator) decideShare(ctx context.Context, id string, f func(*shard, *group, *ShareGroup) error) error {
	s, err := c.shareShard(id)
	if err != nil {
		return err
	}
	return s.decide(ctx, id, func(g *group) error {
		sg, err := s.shareGroup(g)
		if err == nil {
			err = f(s, g, sg)
		}
		if message(err) != nil {
			if stale := s.lead.Verify(s.lead.Context()); stale != nil {
				return stale
			}
		}
		return err
	})
}

// ShareGroupHeartbeat (version 1) lets a member join, stay alive or leave, and returns its assignment. The coordinator
// takes ownership of r.
func (c *Coordinator) ShareGroupHeartbeat(ctx context.Context, client Client, r *kmsg.ShareGroupHeartbeatRequest) *kmsg.ShareGroupHeartbeatResponse {
	resp := kmsg.NewPtrShareGroupHeartbeatResponse()
	err := checkShareHeartbeat(r, c.image())
	if err == nil {
		err = c.decideShare(ctx, r.GroupID, func(s *shard, g *group, sg *ShareGroup) error { return s.shareHeartbeat(g, sg, client, r, resp) })
	}
	if err == nil {
		return resp
	}
	refused := kmsg.NewPtrShareGroupHeartbeatResponse() // a decision that outlives ctx may still write to resp
	refused.ErrorCode, refused.ErrorMessage = code(err), message(err)
	if refused.ErrorCode == kerr.RequestTimedOut.Code {
		refused.ErrorCode = kerr.CoordinatorNotAvailable.Code // Java's consumer treats REQUEST_TIMED_OUT as fatal
	}
	return refused
}

func checkShareHeartbeat(r *kmsg.ShareGroupHeartbeatRequest, img *meta.Image) error {
	switch {
	case strings.TrimSpace(PlainID(r.GroupID)) == "":
		return refuse(kerr.InvalidRequest, "GroupId can't be empty.")
	case strings.TrimSpace(r.MemberID) == "":
		return refuse(kerr.InvalidRequest, "MemberId can't be empty.")
	case r.RackID != nil && strings.TrimSpace(*r.RackID) == "":
		return refuse(kerr.InvalidRequest, "RackId can't be empty.")
	case r.MemberEpoch < leaveEpoch:
		return refuse(kerr.InvalidRequest, "MemberEpoch is invalid.")
	case r.MemberEpoch == joinEpoch && r.SubscribedTopicNames == nil:
		return refuse(kerr.InvalidRequest, "SubscribedTopicNames must be set in first request.")
	case len(r.SubscribedTopicNames) > maxShareTopics:
		return refuse(kerr.InvalidRequest, "A member of a share group may subscribe to at most %d topics.", maxShareTopics)
	}
	for _, name := range r.SubscribedTopicNames {
		if t := img.Topic(name); t != nil && r.MemberEpoch != leaveEpoch {
			if err := share.Readable(img, r.GroupID, t); err != nil {
				return refuse(kerr.InvalidRequest, "The %v.", err)
			}
		}
	}
	return nil
}

func (s *shard) shareHeartbeat(g *group, sg *ShareGroup, client Client, r *kmsg.ShareGroupHeartbeatRequest, resp *kmsg.ShareGroupHeartbeatResponse) error {
	was, limit := sg.Members[r.MemberID], s.c.config().ShareGroupMaxSize()
	switch {
	case was == nil && r.MemberEpoch != joinEpoch:
		return refuse(kerr.UnknownMemberID, "Member %s is not a member of group %s.", r.MemberID, g.id)
	case was == nil && len(sg.Members) >= limit:
		return refuse(kerr.GroupMaxSizeReached, "The share group has reached its maximum capacity of %d members.", limit)
	case r.MemberEpoch > sg.Epoch:
		return refuse(kerr.FencedMemberEpoch, "The share group member has a greater member epoch (%d) than its group (%d). The member must rejoin.", r.MemberEpoch, sg.Epoch)
	case r.MemberEpoch == leaveEpoch:
		resp.MemberID, resp.MemberEpoch = &r.MemberID, leaveEpoch
		return s.dropShareMember(g, sg, r.MemberID)
	}
	m := &shareMember{}
	if was != nil {
		*m = *was
	}
	m.clientID, m.clientHost = client.ID, client.Host
	if r.RackID != nil {
		m.rack = r.RackID
	}
	if r.SubscribedTopicNames != nil {
		m.topics = slices.Compact(slices.Sorted(slices.Values(r.SubscribedTopicNames)))
	}
	var records []Record
	if told := shareMemberRecord(g.id, r.MemberID, m); was == nil || !slices.Equal(told.Value, shareMemberRecord(g.id, r.MemberID, was).Value) {
		records = append(records, told)
	}
	sg.Members[r.MemberID] = m
	img := s.c.image()
	if err := s.logShare(g, sg, img, records); err != nil {
		return err
	}
	settings := s.shareSettings(g.id)
	s.awaitShareMember(g, r.MemberID, settings.SessionTimeout)
	resp.MemberID, resp.MemberEpoch = &r.MemberID, sg.Epoch
	resp.HeartbeatIntervalMillis = int32(settings.HeartbeatInterval.Milliseconds())
	if r.MemberEpoch != sg.Epoch || r.SubscribedTopicNames != nil {
		resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
		for _, t := range readable(img, g.id, m.topics) {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.ID, Partitions: partitionsOf(t)})
		}
	}
	return nil
}

// logShare appends the given member records. It also logs newly subscribed topics, and a new group epoch if members or
// topics have changed.
func (s *shard) logShare(g *group, sg *ShareGroup, img *meta.Image, records []Record) error {
	if len(records) == 0 && g.share.seen == img.Version {
		return nil
	}
	var names []string
	for _, m := range sg.Members {
		names = append(names, m.topics...)
	}
	slices.Sort(names)
	hash := fnv.New64a()
	var topics []Record
	for _, t := range readable(img, g.id, slices.Compact(names)) {
		hash.Write(binary.BigEndian.AppendUint32(slices.Clone(t.ID[:]), uint32(len(t.Partitions))))
		if sg.Topics[t.ID] == nil {
			topics = append(topics, shareTopicRecord(g.id, t.ID, newShareTopic(t)))
		}
	}
	if sum := int64(hash.Sum64()); len(records) > 0 || sum != sg.Hash {
		sg.Epoch, sg.Hash = max(sg.Epoch+1, 1), sum
		records = append(records, shareEpochRecord(g.id, sg.Epoch, sg.Hash))
	}
	if err := s.appendAll(append(topics, records...)); err != nil {
		return err
	}
	g.share.seen = img.Version
	return nil
}

// newGrantID returns a random odd ID.
func newGrantID() uint64 { return rand.Uint64() | 1 }

func newShareTopic(t *meta.Topic) *shareTopic {
	return &shareTopic{id: newGrantID(), partitions: int32(len(t.Partitions))}
}

// readable returns the named topics that exist and that the group can read.
func readable(img *meta.Image, group string, names []string) (topics []*meta.Topic) {
	for _, name := range names {
		if t := img.Topic(name); t != nil && share.Readable(img, group, t) == nil {
			topics = append(topics, t)
		}
	}
	return topics
}

func partitionsOf(t *meta.Topic) []int32 {
	all := make([]int32, len(t.Partitions))
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

func (s *shard) shareSettings(id string) config.Share {
	settings, _ := config.ResolveGroup(s.c.image().GroupConfig(id), s.c.config()) // invalid overrides are ignored
	return settings.Share
}

func (s *shard) dropShareMember(g *group, sg *ShareGroup, member string) error {
	delete(sg.Members, member)
	if err := s.logShare(g, sg, s.c.image(), []Record{tombstone(kindShareMember, g.id, member)}); err != nil {
		return err
	}
	g.share.stop(member)
	return nil
}

// awaitShareMember restarts a member's session timer, which removes the member when it expires.
func (s *shard) awaitShareMember(g *group, member string, within time.Duration) {
	if g.share.sessions == nil {
		g.share.sessions = map[string]*alarm{}
	}
	if g.share.sessions[member] == nil {
		g.share.sessions[member] = &alarm{}
	}
	s.arm(g, g.share.sessions[member], within, func() {
		s.c.log.Info("Removing a group member that timed out", "group", g.id, "member", member, "timer", sessionTimer)
		sg, err := s.shareGroup(g)
		if err != nil || sg.Members[member] == nil {
			g.share.stop(member)
		} else if s.dropShareMember(g, sg, member) != nil {
			s.awaitShareMember(g, member, timeOutRetry) // the append failed, so retry later
		}
	})
}

// beginShares starts a fresh session for every share group member when this broker becomes the coordinator.
func (s *shard) beginShares() {
	members := map[string][]string{}
	s.lead.View(func(st *State) {
		st.Groups(func(g *Group) {
			if g.Share != nil && len(g.Share.Members) > 0 {
				members[g.ID] = slices.Collect(maps.Keys(g.Share.Members))
			}
		})
	})
	for id, list := range members {
		s.withExclusive(s.group(id), func(g *group) {
			for _, member := range list {
				s.awaitShareMember(g, member, s.shareSettings(id).SessionTimeout)
			}
		})
	}
}
