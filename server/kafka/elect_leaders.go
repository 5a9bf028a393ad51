package kafka

// ElectLeaders (key 43, versions 0 to 2; KIP-183, KIP-460)
//
// A preferred election is forwarded to the partition's current leader, and succeeds once the preferred replica leads.
//
// Deviation from Kafka: there are no unclean elections. `balsa partition recover` restores a leaderless partition, and
// reports what is lost.

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
)

const uncleanElection = 1

// leaderChangeWait is how long an election waits for this broker to learn of a leader change. If a partition still has
// no leader afterwards, a majority of its replicas is lost.
const leaderChangeWait = 2 * time.Second

// election is one partition of a request.
type election struct {
	topic string
	id    int32
	err   error
	again bool // err is probably transient
}

func handleElectLeaders(
	s *Server, r *requestContext, req *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse,
) error {
	ctx, cancel := r.adminTimeout(req.TimeoutMillis)
	defer cancel()
	return r.admin(req.Key(), false, nil).ElectLeaders(ctx, func() []gateway.TopicPartition {
		return s.electLeaders(ctx, r, req, resp)
	})
}

// electLeaders fills in the response, and returns the partitions that have a new leader.
func (s *Server) electLeaders(
	ctx context.Context, r *requestContext, req *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse,
) (elected []gateway.TopicPartition) {
	if req.ElectionType != 0 && req.ElectionType != uncleanElection {
		resp.ErrorCode = protocol.InvalidRequest
		return nil
	}
	img := s.node.Image()
	var all []*election
	if req.Topics == nil {
		for t := range img.Topics() {
			for i := range t.Partitions {
				all = append(all, &election{topic: t.Name, id: int32(i)})
			}
		}
	}
	asked := seen[election]{}
	for i := range req.Topics {
		for _, id := range req.Topics[i].Partitions {
			e := election{topic: detach(req.Topics[i].Topic), id: id}
			if !asked.again(e) {
				all = append(all, &e)
			}
		}
	}
	s.elect(ctx, img, all, req.ElectionType, !r.forwarded)
	if !r.forwarded {
		s.electAgain(ctx, all, req.ElectionType)
	}
	for _, e := range all {
		code, message := adminError(e.err)
		if req.Topics == nil && code == protocol.ElectionNotNeeded {
			continue
		}
		s.m.failed(code)
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Topic != e.topic {
			t := kmsg.NewElectLeadersResponseTopic()
			t.Topic = e.topic
			resp.Topics = append(resp.Topics, t)
		}
		t := &resp.Topics[len(resp.Topics)-1]
		p := kmsg.NewElectLeadersResponseTopicPartition()
		p.Partition, p.ErrorCode, p.ErrorMessage = e.id, code, message
		t.Partitions = append(t.Partitions, p)
		if e.err == nil {
			elected = append(elected, gateway.TopicPartition{Topic: e.topic, Partition: e.id})
		}
	}
	return elected
}

// elect runs the elections of the partitions that this broker leads. If forward is set, it forwards the other elections
// to their partitions' leaders.
func (s *Server) elect(ctx context.Context, img *meta.Image, all []*election, kind int8, forward bool) {
	elsewhere := map[int32][]*election{}
	for _, e := range all {
		e.err, e.again = nil, false
		t := img.Topic(e.topic)
		if !knownPartition(t, e.id) {
			e.err = apiError(protocol.UnknownTopicOrPartition, "This server does not host this topic-partition.")
			continue
		}
		l, ok := s.node.Leader(t.ID, e.id)
		switch {
		case ctx.Err() != nil:
			e.err = ctx.Err()
		case !ok && kind == uncleanElection:
			e.err = apiError(protocol.EligibleLeadersNotAvailable, "There is no leader, and none is elected uncleanly: see balsa partition recover.")
		case !ok && forward:
			e.err, e.again = apiError(protocol.PreferredLeaderNotAvailable, "The partition has no leader."), true
		case !ok:
			e.err = apiError(protocol.NotLeaderOrFollower, "The leadership has moved.")
		case kind == uncleanElection || l.Node == t.Partitions[e.id].Replicas[0].Node:
			e.err = apiError(protocol.ElectionNotNeeded, "Leader election not needed for topic partition.")
		case l.Node == s.node.Self():
			e.err = s.node.ElectPreferred(ctx, t, e.id)
			code, _ := adminError(e.err)
			e.again = code == protocol.NotLeaderOrFollower
		case forward:
			elsewhere[l.Node] = append(elsewhere[l.Node], e)
		default:
			e.err = apiError(protocol.NotLeaderOrFollower, "The leadership has moved.")
		}
	}
	var wg sync.WaitGroup
	for node, some := range elsewhere {
		wg.Go(func() { s.askToElect(ctx, node, some) })
	}
	wg.Wait()
}

// electAgain retries the elections that found no leader, for up to leaderChangeWait.
func (s *Server) electAgain(ctx context.Context, all []*election, kind int8) {
	over := time.After(leaderChangeWait)
	for {
		all = slices.DeleteFunc(slices.Clone(all), func(e *election) bool { return !e.again })
		if len(all) == 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-over:
			return
		case <-time.After(20 * time.Millisecond):
			s.elect(ctx, s.node.Image(), all, kind, true)
		}
	}
}

// askToElect forwards elections to the broker that leads their partitions.
func (s *Server) askToElect(ctx context.Context, node int32, some []*election) {
	req := kmsg.NewPtrElectLeadersRequest()
	req.Version = protocol.Versions[protocol.ElectLeaders].Max
	if d, ok := ctx.Deadline(); ok {
		req.TimeoutMillis = int32(max(d.Sub(s.now()).Milliseconds(), 1))
	}
	byKey := map[topicPartition]*election{}
	for _, e := range some {
		byKey[topicPartition{e.topic, e.id}] = e
		e.err = apiError(protocol.UnknownServerError, "The leader did not answer for this partition.")
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != e.topic {
			t := kmsg.NewElectLeadersRequestTopic()
			t.Topic = e.topic
			req.Topics = append(req.Topics, t)
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, e.id)
	}
	kresp, err := s.node.Forward(ctx, node, req)
	if err != nil {
		for _, e := range some {
			e.err = err
		}
		return
	}
	for _, t := range kresp.(*kmsg.ElectLeadersResponse).Topics {
		for _, p := range t.Partitions {
			e := byKey[topicPartition{t.Topic, p.Partition}]
			switch {
			case e == nil:
			case p.ErrorCode == 0:
				e.err = nil
			default:
				message := ""
				if p.ErrorMessage != nil {
					message = *p.ErrorMessage
				}
				e.err, e.again = apiError(p.ErrorCode, message), p.ErrorCode == protocol.NotLeaderOrFollower
			}
		}
	}
}
