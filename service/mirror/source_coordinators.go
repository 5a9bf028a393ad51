package mirror

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// This file asks the source for what ListGroups and OffsetFetch do not show.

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

// findShareTopics reads the topics of share groups from their coordinator. If that fails, they stay unknown, and the
// groups count as readers of every topic.
func (s *source) findShareTopics(ctx context.Context, broker int32, groups []*sourceGroup) {
	for some := range slices.Chunk(groups, groupsPerRequest) {
		req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		for _, g := range some {
			req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: g.name})
		}
		resp, err := s.ask(ctx, broker, req)
		if err != nil {
			return
		}
		for _, rg := range resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
			if i := slices.IndexFunc(some, func(g *sourceGroup) bool { return g.name == rg.GroupID }); i >= 0 {
				for _, t := range rg.Topics {
					some[i].topics = append(some[i].topics, t.Topic)
				}
				slices.Sort(some[i].topics)
			}
		}
	}
}
