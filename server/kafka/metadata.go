package kafka

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/admin"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// Metadata (key 3, versions 0 to 13)
//
// Addresses are those of the client's listener. Missing topics are created if auto.create.topics.enable and the client
// allow it.
//
// Deviation from Kafka: the response waits briefly for the leaders of a new topic, where Kafka returns
// LEADER_NOT_AVAILABLE.

// autoCreateTime is how long a response waits for the topics that it creates.
const autoCreateTime = 5 * time.Second

// image returns the latest metadata, or an empty image if there is none yet.
func (s *Server) image() *meta.Image {
	if img := s.node.Image(); img != nil {
		return img
	}
	return &meta.Image{}
}

// alive reports whether clients should be directed to a broker. It is false for a broker that has just stopped
// responding. Otherwise a client whose request to that broker timed out would wait for it again, instead of asking the
// other brokers for the new leader.
func (s *Server) alive(img *meta.Image, id int32) bool {
	if id == s.node.Self() {
		return true
	}
	b := s.node.Broker(id)
	return img.Brokers[id] != nil && b.Alive && !b.Silent
}

// advertisedBrokers returns the sorted ids of the live brokers. If fewer than half appear alive, this broker itself is
// probably isolated, so it returns all brokers. Clients replace their broker list with each response, and would
// otherwise never contact the working brokers again.
func (s *Server) advertisedBrokers(img *meta.Image) []int32 {
	all := slices.Sorted(maps.Keys(img.Brokers))
	heard := slices.DeleteFunc(slices.Clone(all), func(id int32) bool { return !s.alive(img, id) })
	if 2*len(heard) < len(all) {
		return all
	}
	return heard
}

func handleMetadata(s *Server, r *requestContext, req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) {
	resp.AuthorizedOperations = math.MinInt32
	// A request for all topics has an empty array in version 0, and null in later versions.
	all := req.Topics == nil || req.Version == 0 && len(req.Topics) == 0
	created := map[string]int16{}
	if !all && s.config().AutoCreateTopics() && (req.AllowAutoTopicCreation || req.Version < 4) {
		created = s.autoCreate(r, req)
	}

	type topic struct {
		name string
		id   meta.TopicID
	}
	req.Topics = dedupe(req.Topics, func(t kmsg.MetadataRequestTopic) topic {
		if t.TopicID != (meta.TopicID{}) || t.Topic == nil {
			return topic{id: t.TopicID}
		}
		return topic{name: *t.Topic}
	})
	s.withLeaders(r, func() []partitionKey {
		img := s.image()
		resp.ControllerID = s.advertisedController()
		if img.ClusterID != "" {
			resp.ClusterID = &img.ClusterID
		}
		resp.Brokers, resp.Topics = nil, nil
		for _, id := range s.advertisedBrokers(img) {
			if e, ok := endpointOf(img.Brokers[id], r.listener); ok {
				e = e.seenFrom(r.view)
				resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: id, Host: e.host, Port: e.port, Rack: e.rack})
			}
		}
		a := metadataAnswer{leaderships: s.leaderships(img, r.listener), version: req.Version, created: created}
		if all && !r.space.IsTeam() {
			resp.Topics = make([]kmsg.MetadataResponseTopic, 0, img.TopicCount())
		}
		if all {
			for t := range img.Topics() {
				if r.space.Shows(t) {
					resp.Topics = append(resp.Topics, a.topic(t))
				}
			}
		}
		for i := range req.Topics {
			resp.Topics = append(resp.Topics, a.requested(&req.Topics[i]))
		}
		return a.electing
	})
	s.tagOutdated(req, resp)
	for i := range resp.Topics {
		t := &resp.Topics[i]
		s.m.failed(t.ErrorCode)
		for j := range t.Partitions {
			s.m.failed(t.Partitions[j].ErrorCode)
		}
	}
}

// metadataAnswer holds the state that all topics of a response share.
type metadataAnswer struct {
	*leaderships
	version  int16
	created  map[string]int16 // error codes of the topics that the request tried to auto-create
	electing []partitionKey   // partitions that are electing a leader
}

// requested describes one requested topic. If the request has a topic ID, the name is ignored: Java's client sends an
// empty name with an ID, and other clients send null.
func (a *metadataAnswer) requested(rt *kmsg.MetadataRequestTopic) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.AuthorizedOperations = math.MinInt32
	byID := rt.TopicID != (meta.TopicID{})
	if a.version < 12 && (byID || rt.Topic == nil) { // these versions cannot return a null name
		out.Topic, out.TopicID, out.ErrorCode = new(""), rt.TopicID, protocol.InvalidRequest
		if rt.Topic != nil {
			out.Topic = rt.Topic
		}
		return out
	}
	if byID || rt.Topic == nil {
		if t := a.img.TopicByID(rt.TopicID); t != nil {
			return a.topic(t)
		}
		out.TopicID, out.ErrorCode = rt.TopicID, protocol.UnknownTopicID
		return out
	}
	name := *rt.Topic
	if t := a.img.Topic(name); t != nil {
		return a.topic(t)
	}
	out.Topic = &name
	switch code, tried := a.created[name]; {
	case tried:
		out.ErrorCode = code
	case meta.ValidateStoredName(name) != nil:
		out.ErrorCode = protocol.InvalidTopicException
	default:
		out.ErrorCode = protocol.UnknownTopicOrPartition
	}
	return out
}

// autoCreate creates the missing topics. It returns the error code to report for each of them that is still missing
// afterwards.
func (s *Server) autoCreate(r *requestContext, req *kmsg.MetadataRequest) map[string]int16 {
	img := s.image()
	var topics []*gateway.NewTopic
	asked := seen[string]{}
	for _, t := range req.Topics {
		isMissing := t.Topic != nil && t.TopicID == (meta.TopicID{}) && img.Topic(*t.Topic) == nil
		if isMissing && !asked.again(*t.Topic) {
			spec := admin.TopicSpec{Name: detach(*t.Topic), Partitions: -1, ReplicationFactor: -1, Automatic: true}
			topics = append(topics, &gateway.NewTopic{TopicSpec: spec})
		}
	}
	if len(topics) == 0 {
		return nil
	}

	// A client that is over its quota asks again. A throttle time would also pause its requests for other topics.
	ctx, cancel := context.WithTimeout(r.ctx, autoCreateTime)
	defer cancel()
	errs := r.admin(req.Key(), false, r.client.ChangesFor(r.clientID, true)).CreateTopics(ctx, topics)

	codes := map[string]int16{}
	for i, t := range topics {
		codes[t.Name] = s.autoCreationCode(t.Name, errs[i])
	}
	return codes
}

// autoCreationCode returns the code for a topic that is missing although its automatic creation ended with err.
func (s *Server) autoCreationCode(name string, err error) int16 {
	refused, isRefused := errors.AsType[*meta.Error](err)
	switch {
	case err == nil:
		s.log.Info("created a topic that a client asked for", "topic", name)
	case isDenied(err):
		return protocol.TopicAuthorizationFailed
	case meta.IsInternalTopic(name):
		return protocol.UnknownTopicOrPartition
	case meta.ValidateStoredName(name) != nil:
		return protocol.InvalidTopicException
	case refusal.KindOf(err) == refusal.Throttled:
	case !isRefused:
		s.log.Warn("creating a topic that a client asked for failed", "topic", name, "err", err)
	case refused.Code == protocol.UnknownTopicOrPartition: // it was just deleted
		return refused.Code
	case refused.Code != protocol.TopicAlreadyExists && refused.Code != protocol.RequestTimedOut:
		s.log.Warn("creating a topic that a client asked for was refused", "topic", name, "err", err)
		return refused.Code
	}
	return protocol.LeaderNotAvailable // retriable
}

// leadership is a partition's state as Metadata and DescribeTopicPartitions report it.
type leadership struct {
	code          int16
	leader, epoch int32
	replicas      []int32
	isr, offline  []int32
	electing      bool // a leader is being elected or appointed
}

// leaderships describes the partitions of one response. A response may have hundreds of thousands, so each broker is
// looked up once, and the lists of brokers share their allocations.
type leaderships struct {
	s        *Server
	img      *meta.Image
	listener string
	alive    map[int32]bool
	spare    []int32
}

func (s *Server) leaderships(img *meta.Image, listener string) *leaderships {
	x := &leaderships{s: s, img: img, listener: listener, alive: make(map[int32]bool, len(img.Brokers)+1)}
	x.alive[s.node.Self()] = true
	for id := range img.Brokers {
		x.alive[id] = s.alive(img, id)
	}
	return x
}

// list returns an empty list with room for n brokers.
func (x *leaderships) list(n int) []int32 {
	if len(x.spare) < n || x.spare == nil {
		x.spare = make([]int32, max(n, 256))
	}
	list := x.spare[:0:n]
	x.spare = x.spare[n:]
	return list
}

// replicas returns the replica list for clients. It omits replicas that are left over from a cancelled reassignment,
// because tools save this list as the assignment to roll back to. Such replicas are removed within a second.
func (x *leaderships) replicas(p *meta.Partition, leader int32) []int32 {
	if len(p.Removing) > 0 {
		all := p.Members()
		if left := all[len(p.Replicas):]; p.Reassign != nil || slices.Contains(left, leader) {
			return all
		}
	}
	list := x.list(len(p.Replicas))
	for _, r := range p.Replicas {
		list = append(list, r.Node)
	}
	return list
}

func (x *leaderships) of(t *meta.Topic, p *meta.Partition) leadership {
	l := leadership{leader: -1, epoch: -1, offline: []int32{}}
	who, inSync := x.s.node.Leadership(t, p)
	who, current := x.s.node.ClientLeader(t, p, who)
	l.electing = !current
	if who.Node >= 0 {
		l.epoch = who.Epoch
		if x.alive[who.Node] && (current || slices.Contains(inSync, who.Node)) {
			l.leader = who.Node
		}
	}
	l.replicas = x.replicas(p, l.leader)
	l.isr = x.list(len(l.replicas))
	for _, node := range l.replicas {
		switch {
		case !x.alive[node]:
			l.offline = append(l.offline, node)
		case l.leader < 0 && p.Recovery == nil && x.img.LostWithDisk(p, node): // only a leader can rebuild it
			l.offline = append(l.offline, node)
		case slices.Contains(inSync, node) || node == l.leader:
			l.isr = append(l.isr, node)
		}
	}
	switch {
	case l.leader < 0:
		l.code, l.electing = protocol.LeaderNotAvailable, 2*len(l.offline) < len(l.replicas)
	case x.img.Brokers[l.leader] == nil:
		l.code, l.leader = protocol.LeaderNotAvailable, -1
	default:
		if _, ok := endpointOf(x.img.Brokers[l.leader], x.listener); !ok {
			l.code, l.leader = protocol.ListenerNotFound, -1
		}
	}
	return l
}

func (a *metadataAnswer) topic(t *meta.Topic) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID, out.IsInternal = &t.Name, t.ID, t.Internal
	out.AuthorizedOperations = math.MinInt32
	out.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))
	for i := range t.Partitions {
		l := a.of(t, &t.Partitions[i])
		if l.electing {
			a.electing = append(a.electing, partitionKey{t.ID, t.Partitions[i].ID})
		}
		if l.code == protocol.ListenerNotFound && a.version < 6 {
			l.code = protocol.LeaderNotAvailable
		}
		out.Partitions[i] = kmsg.MetadataResponseTopicPartition{
			ErrorCode: l.code, Partition: t.Partitions[i].ID, Leader: l.leader, LeaderEpoch: l.epoch,
			Replicas: l.replicas, ISR: l.isr, OfflineReplicas: l.offline,
		}
	}
	return out
}
