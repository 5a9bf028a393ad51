package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// groupsPerRequest limits the groups of one DescribeGroups or OffsetFetch request.
const groupsPerRequest = 200

// sourceGroup is a consumer group of the source.
type sourceGroup struct {
	name       string
	active     bool           // it has members, or a transaction is about to commit offsets
	committing bool           // its offsets changed while it had no members
	offsets    []sourceOffset // sorted by topic and partition
	topics     []string       // those for which it has offsets, sorted
	share      bool           // it is a share group, whose offsets are those of its first unsettled records
	err        error          // why its offsets cannot be read
}

// sourceOffset is a committed offset, without its leader epoch.
type sourceOffset struct {
	topic     string
	partition int32
	offset    int64
	metadata  string
}

func byPartition(a, b sourceOffset) int {
	return cmp.Or(strings.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
}

// groups returns the selected groups. It reads whether a group has members before it reads the offsets, so the offsets
// of a group that is not active are its last ones.
func (s *source) groups(ctx context.Context, selected func(string) bool) (map[string]*sourceGroup, error) {
	rocketMQ, err := s.rocketMQMembers(ctx)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	all := map[string]*sourceGroup{}
	err = eachBroker(s.brokers, func(broker int32) error {
		groups, err := s.listGroups(ctx, broker, func(name string) bool {
			local, visible := s.names.local(name)
			return visible && selected(local)
		})
		if err != nil {
			return err
		}
		shared := slices.DeleteFunc(slices.Clone(groups), func(g *sourceGroup) bool { return !g.share })
		s.fetchShareOffsets(ctx, broker, shared)
		// Offsets that a transaction has not committed yet matter only in a group that seems to have stopped.
		idle := slices.DeleteFunc(slices.Clone(groups), func(g *sourceGroup) bool { return g.share || g.active })
		if err := s.fetchOffsets(ctx, broker, idle, true); err != nil {
			return err
		}
		active := slices.DeleteFunc(slices.Clone(groups), func(g *sourceGroup) bool { return g.share || !g.active })
		if err := s.fetchOffsets(ctx, broker, active, false); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		for _, g := range groups {
			g.active = g.active || rocketMQ[g.name]
			s.names.localGroup(g)
			if all[g.name] == nil || g.err == nil { // two brokers list a group whose coordinator is moving
				all[g.name] = g
			}
		}
		return nil
	})
	return all, err
}

// listGroups returns the groups that a broker coordinates, without their offsets.
func (s *source) listGroups(ctx context.Context, broker int32, selected func(string) bool) ([]*sourceGroup, error) {
	answer, err := s.ask(ctx, broker, kmsg.NewPtrListGroupsRequest())
	if err != nil {
		return nil, err
	}
	resp := answer.(*kmsg.ListGroupsResponse)
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, s.atBroker(broker, fmt.Errorf("listing the groups: %w", err))
	}
	var groups []*sourceGroup
	for _, g := range resp.Groups {
		if selected(g.Group) {
			share := strings.EqualFold(g.GroupType, "share") || g.ProtocolType == "share"
			groups = append(groups, &sourceGroup{name: g.Group, active: hasMembers(g.GroupState), share: share})
		}
	}
	if resp.Version >= 4 {
		return groups, nil
	}
	for some := range slices.Chunk(groups, groupsPerRequest) { // before Kafka 2.6, the list has no states
		req := kmsg.NewPtrDescribeGroupsRequest()
		for _, g := range some {
			req.Groups = append(req.Groups, g.name)
		}
		resp, err := s.ask(ctx, broker, req)
		if err != nil {
			return nil, err
		}
		for _, described := range resp.(*kmsg.DescribeGroupsResponse).Groups {
			if i := slices.Index(req.Groups, described.Group); i >= 0 && described.ErrorCode == 0 {
				some[i].active = hasMembers(described.State)
			}
		}
	}
	return groups, nil
}

func hasMembers(state string) bool {
	return !strings.EqualFold(state, "Empty") && !strings.EqualFold(state, "Dead")
}

// fetchOffsets reads the offsets of groups from their coordinator. If stable is true, a group with offsets in an open
// transaction is marked as active instead.
func (s *source) fetchOffsets(ctx context.Context, broker int32, groups []*sourceGroup, stable bool) error {
	size := 1
	if s.batches {
		size = groupsPerRequest
	}
	for some := range slices.Chunk(groups, size) {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.RequireStable, req.Group = stable, some[0].name
		for _, g := range some {
			rg := kmsg.NewOffsetFetchRequestGroup()
			rg.Group = g.name
			req.Groups = append(req.Groups, rg)
			g.offsets, g.err = nil, kerr.NotCoordinator // until the response has the group
		}
		resp, err := s.ask(ctx, broker, req)
		if err != nil {
			return err
		}
		for _, rg := range groupsOf(resp.(*kmsg.OffsetFetchResponse), req.Group) {
			if i := slices.IndexFunc(some, func(g *sourceGroup) bool { return g.name == rg.Group }); i >= 0 {
				some[i].read(&rg)
			}
		}
	}
	return nil
}

// groupsOf returns the groups of a response. Before version 8, a response has only the group that the request named.
func groupsOf(resp *kmsg.OffsetFetchResponse, only string) []kmsg.OffsetFetchResponseGroup {
	if resp.Version >= 8 {
		return resp.Groups
	}
	g := kmsg.OffsetFetchResponseGroup{Group: only, ErrorCode: resp.ErrorCode}
	for _, rt := range resp.Topics {
		t := kmsg.OffsetFetchResponseGroupTopic{Topic: rt.Topic}
		for _, p := range rt.Partitions {
			t.Partitions = append(t.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition(p))
		}
		g.Topics = append(g.Topics, t)
	}
	return []kmsg.OffsetFetchResponseGroup{g}
}

func (g *sourceGroup) read(resp *kmsg.OffsetFetchResponseGroup) {
	g.err = kerr.ErrorForCode(resp.ErrorCode)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			switch {
			case p.ErrorCode == kerr.UnstableOffsetCommit.Code:
				g.active = true
			case p.ErrorCode != 0:
				g.err = cmp.Or(g.err, kerr.ErrorForCode(p.ErrorCode))
			case p.Offset >= 0 && p.Partition >= 0:
				o := sourceOffset{topic: t.Topic, partition: p.Partition, offset: p.Offset}
				if p.Metadata != nil {
					o.metadata = *p.Metadata
				}
				g.offsets = append(g.offsets, o)
			}
		}
	}
	slices.SortFunc(g.offsets, byPartition)
	g.topics = nil
	for _, o := range g.offsets {
		g.topics = append(g.topics, o.topic)
	}
	g.topics = slices.Compact(g.topics)
}

// The rest of this file asks the source for what ListGroups and OffsetFetch do not show.

var (
	errCoordinatorOffline = errors.New("the source does not list all its groups")
	errCoordinatorsHidden = errors.New("the source's user needs DESCRIBE on the topic " + group.Topic +
		" to confirm that no group is hidden by an offline coordinator")
)

// checkCoordinators returns an error unless every partition of __consumer_offsets had a leader while the groups were
// listed, because ListGroups silently omits the others. The argument before is that topic before the listing, or nil.
func (s *source) checkCoordinators(ctx context.Context, before *sourceTopic) error {
	if before == nil && s.hidesCoordinators { // each further request would add a denial to the source's audit log
		return errCoordinatorsHidden
	}
	asked := s.brokers
	described, err := s.describe(ctx, []string{group.Topic})
	if err != nil {
		return err
	}
	now := described[group.Topic]
	switch {
	case now != nil && errors.Is(now.err, kerr.TopicAuthorizationFailed):
		s.hidesCoordinators = true
		return errCoordinatorsHidden
	case now == nil, errors.Is(now.err, kerr.UnknownTopicOrPartition): // it has no groups, or stores them elsewhere
		return nil
	case errors.Is(now.err, kerr.InvalidReplicationFactor): // Kafka before 2.8 has tried to create it, and cannot
		return nil
	case len(now.leaders) == 0, before != nil && !slices.Equal(before.leaders, now.leaders):
		return fmt.Errorf("%w, because the leaders of %s are changing", errCoordinatorOffline, group.Topic)
	}
	if p := slices.IndexFunc(now.leaders, func(id int32) bool { return !slices.Contains(asked, id) }); p >= 0 {
		return fmt.Errorf("%w, because %s has no leader", errCoordinatorOffline, partitionName(group.Topic, int32(p)))
	}
	return nil
}

// rocketMQMembers returns the groups that have RocketMQ consumers. Kafka's requests show such groups as empty.
func (s *source) rocketMQMembers(ctx context.Context) (map[string]bool, error) {
	active := map[string]bool{}
	if !s.balsa {
		return active, nil
	}
	groups, err := s.api().RocketMQGroups(ctx)
	if err != nil && !api.HasStatus(err, http.StatusNotFound) && !errors.Is(err, api.ErrUnsupported) {
		return nil, fmt.Errorf("listing the RocketMQ groups: %w", err)
	}
	for _, g := range groups {
		active[g.Group] = len(g.Members) > 0
	}
	return active, nil
}

// fetchShareOffsets reads the start offsets of share groups from their coordinator. A partition whose leader does not
// answer gets the offset -1.
func (s *source) fetchShareOffsets(ctx context.Context, broker int32, groups []*sourceGroup) {
	for some := range slices.Chunk(groups, groupsPerRequest) {
		req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		for _, g := range some {
			req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: g.name})
		}
		resp, err := s.ask(ctx, broker, req)
		for _, g := range some {
			g.err = cmp.Or(err, error(kerr.NotCoordinator)) // until the response has the group
		}
		if err != nil {
			continue
		}

		for _, rg := range resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
			if i := slices.IndexFunc(some, func(g *sourceGroup) bool { return g.name == rg.GroupID }); i >= 0 {
				some[i].readShare(&rg)
			}
		}
	}
}

func (g *sourceGroup) readShare(resp *kmsg.DescribeShareGroupOffsetsResponseGroup) {
	g.err = kerr.ErrorForCode(resp.ErrorCode)
	for _, t := range resp.Topics {
		g.topics = append(g.topics, t.Topic)
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				g.offsets = append(g.offsets, sourceOffset{topic: t.Topic, partition: p.Partition, offset: -1})
			} else if p.StartOffset >= 0 && p.Partition >= 0 {
				o := sourceOffset{topic: t.Topic, partition: p.Partition, offset: p.StartOffset}
				g.offsets = append(g.offsets, o)
			}
		}
	}
	slices.Sort(g.topics)
	slices.SortFunc(g.offsets, byPartition)
}
