package group

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator"
)

// Types of groups as ListGroups names them.
const (
	typeClassic  = "classic"
	typeConsumer = "consumer"
	typeShare    = "share"
	typeStreams  = "streams"
)

// listed is a group's summary for ListGroups and the metrics.
type listed struct {
	id, protocolType, state, kind string
	members                       int
}

// ids returns the ids of all the shard's groups, whether they are in the log or only in memory.
func (s *shard) ids() map[string]struct{} {
	ids := map[string]struct{}{}
	s.lead.View(func(st *State) {
		st.Groups(func(g *Group) { ids[g.ID] = struct{}{} })
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.groups {
		ids[id] = struct{}{}
	}
	return ids
}

// list summarizes the shard's groups one by one, so the result is not an atomic snapshot. Once ctx ends, it omits the
// groups whose lock it would have to wait for.
func (s *shard) list(ctx context.Context) []listed {
	ids := s.ids()
	out := make([]listed, 0, len(ids))
	for id := range ids {
		_ = s.withShared(ctx, id, func(g *group) ([]Record, error) {
			if l, ok := s.describe(g); ok {
				out = append(out, l)
			}
			return nil, nil
		})
	}
	return out
}

// describe summarizes a group. It returns false if the group does not exist.
func (s *shard) describe(g *group) (l listed, ok bool) {
	k := g.classic
	l = listed{id: g.id, protocolType: k.protocolType, state: k.phase.String(), kind: typeClassic, members: len(k.members)}
	ok = !k.idle()
	s.lead.View(func(st *State) {
		r := st.Group(g.id)
		if r == nil {
			return
		}
		ok = true
		if r.Consumer != nil && k.idle() {
			l.kind = r.Consumer.typeName()
			l.protocolType = l.kind
			l.state, l.members = r.Consumer.stateName(), r.Consumer.memberCount()
		}
		if r.Share != nil {
			l.kind, l.protocolType, l.state, l.members = typeShare, typeShare, r.Share.stateName(), len(r.Share.Members)
		}
	})
	return l, ok
}

// listLimit is the timeout of ListGroups.
const listLimit = 10 * time.Second

// ListGroups (versions 0-5) lists the groups that this broker coordinates, optionally filtered by state and type.
func (c *Coordinator) ListGroups(ctx context.Context, req *kmsg.ListGroupsRequest) *kmsg.ListGroupsResponse {
	resp := kmsg.NewPtrListGroupsResponse()
	shards, complete := c.leads()
	if !complete {
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		return resp
	}
	wanted := func(filter []string, v string) bool {
		return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool {
			// Kafka's filter spells NotReady as not_ready.
			return strings.EqualFold(strings.ReplaceAll(strings.TrimSpace(f), "_", ""), v)
		})
	}
	ctx, cancel := context.WithTimeout(ctx, listLimit)
	defer cancel()
	for _, s := range shards {
		// Confirm that this broker is still the leader, so that the response includes every change that the caller has
		// seen completed (safety rule 16).
		if err := s.lead.Verify(ctx); err != nil {
			resp.ErrorCode, resp.Groups = coordinator.ListCode(err), nil
			return resp
		}
		groups := s.list(ctx)
		// The list is incomplete, because a group is blocked on an append or this broker is no longer the leader.
		if ctx.Err() != nil || s.lead.Context().Err() != nil {
			resp.ErrorCode, resp.Groups = kerr.CoordinatorLoadInProgress.Code, nil
			return resp
		}
		for _, g := range groups {
			if len(req.StatesFilter) > 0 && wanted(req.StatesFilter, stateUnused) && s.isUnused(g) {
				g.state = stateUnused
			}
			if wanted(req.StatesFilter, g.state) && wanted(req.TypesFilter, g.kind) {
				resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{Group: g.id, ProtocolType: g.protocolType, GroupState: g.state, GroupType: g.kind})
			}
		}
	}
	slices.SortFunc(resp.Groups, func(a, b kmsg.ListGroupsResponseGroup) int { return cmp.Compare(a.Group, b.Group) })
	return resp
}

// DescribeGroups (versions 0-6) describes groups of the classic protocol.
func (c *Coordinator) DescribeGroups(ctx context.Context, req *kmsg.DescribeGroupsRequest) *kmsg.DescribeGroupsResponse {
	resp := kmsg.NewPtrDescribeGroupsResponse()
	for _, id := range req.Groups {
		g := kmsg.NewDescribeGroupsResponseGroup()
		g.Group, g.AuthorizedOperations = id, math.MinInt32
		s, err := c.lead(id)
		if err == nil {
			err = s.lead.Verify(ctx)
		}
		if err == nil {
			err = s.withShared(ctx, id, func(of *group) ([]Record, error) { return nil, s.describeClassic(of, &g) })
		}
		switch g.ErrorCode = code(err); {
		case g.ErrorCode == kerr.GroupIDNotFound.Code:
			g.State = "Dead"
			if g.ErrorMessage = new(fmt.Sprintf("Group %s not found.", id)); req.Version < 6 {
				g.ErrorCode = 0
			}
		case err != nil:
			g.ErrorMessage = new(err.Error())
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

func (s *shard) describeClassic(g *group, out *kmsg.DescribeGroupsResponseGroup) error {
	l, ok := s.describe(g)
	if !ok || l.kind != typeClassic {
		return kerr.GroupIDNotFound
	}
	k := g.classic
	out.State, out.ProtocolType = l.state, l.protocolType
	stable := k.phase == phaseStable
	if stable {
		out.Protocol = k.protocol
	}
	for _, m := range k.order {
		d := kmsg.DescribeGroupsResponseGroupMember{
			MemberID: m.id, InstanceID: m.instance, ClientID: m.clientID, ClientHost: m.clientHost, ProtocolMetadata: []byte{}, MemberAssignment: []byte{},
		}
		if stable {
			d.ProtocolMetadata = m.metadata(k.protocol)
			if m.assignment != nil {
				d.MemberAssignment = m.assignment
			}
		}
		out.Members = append(out.Members, d)
	}
	return nil
}

// DeleteGroups (versions 0-3) deletes empty groups and their offsets.
func (c *Coordinator) DeleteGroups(ctx context.Context, req *kmsg.DeleteGroupsRequest) *kmsg.DeleteGroupsResponse {
	resp := kmsg.NewPtrDeleteGroupsResponse()
	for _, id := range req.Groups {
		s, err := c.lead(id)
		var shared []meta.PartitionKey
		if err == nil {
			err = s.decide(ctx, id, func(g *group) error {
				if err := s.mayDelete(g); err != nil {
					return err
				}
				shared = s.sharePartitions(id)
				return s.deleteGroup(g)
			})
		}
		if err == nil {
			c.standings(ctx, id, shared) // makes the partition leaders drop the group's state
		}
		r := kmsg.DeleteGroupsResponseGroup{Group: id, ErrorCode: code(err)}
		if err != nil {
			r.ErrorMessage = new(err.Error())
		}
		resp.Groups = append(resp.Groups, r)
	}
	return resp
}

func (s *shard) mayDelete(g *group) error {
	l, ok := s.describe(g)
	switch {
	case !ok:
		return kerr.GroupIDNotFound
	case l.state != phaseEmpty.String():
		return kerr.NonEmptyGroup
	}
	return nil
}

// maxTombstones limits the records in one append.
const maxTombstones = 5000

// deleteGroup deletes a group. It deletes the offsets first, so that an interrupted deletion can be repeated.
func (s *shard) deleteGroup(g *group) error {
	var records []Record
	s.lead.View(func(st *State) {
		r := st.Group(g.id)
		if r == nil {
			return
		}
		all := map[Partition]struct{}{}
		for p := range r.Offsets {
			all[p] = struct{}{}
		}
		for _, m := range r.Pending {
			for p := range m {
				all[p] = struct{}{}
			}
		}
		for _, p := range sortedPartitions(all) {
			records = append(records, offsetTombstone(g.id, p))
		}
		if r.Consumer != nil {
			records = append(records, r.Consumer.tombstones(g.id)...)
		}
		if r.Share != nil {
			for _, record := range r.Share.records(g.id) {
				records = append(records, Record{Key: record.Key})
			}
		}
		if r.Classic != nil {
			records = append(records, classicTombstone(g.id))
		}
	})
	if err := s.appendAll(records); err != nil {
		return err
	}
	for _, id := range slices.Collect(maps.Keys(g.classic.pending)) {
		g.classic.forget(id)
	}
	g.classic = newClassic()
	return nil
}

// appendAll appends records in chunks, and so not atomically.
func (s *shard) appendAll(records []Record) error {
	for some := range slices.Chunk(records, maxTombstones) {
		if err := s.lead.Append(some...); err != nil {
			return err
		}
	}
	return nil
}

// OffsetDelete (version 0) deletes committed offsets of topics that the group's members do not subscribe to.
func (c *Coordinator) OffsetDelete(ctx context.Context, req *kmsg.OffsetDeleteRequest) *kmsg.OffsetDeleteResponse {
	resp := kmsg.NewPtrOffsetDeleteResponse()
	if PlainID(req.Group) == "" {
		resp.ErrorCode = code(kerr.InvalidGroupID)
		return resp
	}
	s, err := c.lead(req.Group)
	if err == nil {
		img := c.image()
		var topics []kmsg.OffsetDeleteResponseTopic
		err = s.decide(ctx, req.Group, func(g *group) (err error) {
			topics, err = s.deleteOffsets(g, req, func(p Partition) bool { return hasPartition(img.Topic(p.Topic), p.ID) })
			return err
		})
		if err == nil {
			resp.Topics = topics
		}
	}
	resp.ErrorCode = code(err)
	return resp
}

func (s *shard) deleteOffsets(g *group, req *kmsg.OffsetDeleteRequest, exists func(Partition) bool) ([]kmsg.OffsetDeleteResponseTopic, error) {
	l, ok := s.describe(g)
	switch {
	case !ok || l.kind == typeShare:
		return nil, kerr.GroupIDNotFound
	case l.kind == typeClassic && l.state != phaseEmpty.String() && l.protocolType != consumerProtocol:
		return nil, kerr.NonEmptyGroup // the subscriptions of other protocols are unknown
	}
	topics := make([]kmsg.OffsetDeleteResponseTopic, 0, len(req.Topics))
	var records []Record
	s.lead.View(func(st *State) {
		r := st.Group(g.id)
		if r == nil {
			r = &Group{}
		}
		for i := range req.Topics {
			rt := &req.Topics[i]
			out := kmsg.OffsetDeleteResponseTopic{Topic: rt.Topic}
			for _, rp := range rt.Partitions {
				p := Partition{Topic: rt.Topic, ID: rp.Partition}
				var refused error
				switch _, has := r.Offsets[p]; {
				case !exists(p):
					refused = kerr.UnknownTopicOrPartition
				case s.subscribed(g, r, rt.Topic):
					refused = kerr.GroupSubscribedToTopic
				case has || r.unstable(p):
					records = append(records, offsetTombstone(g.id, p))
				}
				out.Partitions = append(out.Partitions, kmsg.OffsetDeleteResponseTopicPartition{Partition: rp.Partition, ErrorCode: code(refused)})
			}
			topics = append(topics, out)
		}
	})
	return topics, s.appendAll(records)
}

// subscribed reports whether members of the group may be consuming a topic.
func (s *shard) subscribed(g *group, r *Group, topic string) bool {
	if r.Consumer != nil && g.classic.idle() {
		return r.Consumer.subscribes(topic)
	}
	name, _ := localTopic(s.c.image(), g.id, topic)
	return g.classic.phase != phaseEmpty && g.classic.subscribes(name)
}

// code is the Kafka error code of an error.
func code(err error) int16 { return coordinator.Code(err) }
