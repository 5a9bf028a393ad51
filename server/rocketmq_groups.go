package server

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// rocketMQGroups implements admin.RocketMQ.
type rocketMQGroups struct{ s *Server }

// Groups implements admin.RocketMQ.
func (r rocketMQGroups) Groups(ctx context.Context) []api.RocketMQGroup {
	list := []api.RocketMQGroup{}
	server := r.s.rocketMQServer()
	if server == nil {
		return list
	}
	byName := map[string]api.RocketMQGroup{}
	for name := range groupQueues(r.s.image()) {
		byName[name] = api.RocketMQGroup{Group: name, Members: []api.RocketMQMember{}}
	}
	for _, g := range server.Groups(ctx) {
		out := api.RocketMQGroup{Group: g.Name, Broadcast: g.Broadcast}
		for _, m := range g.Members {
			out.Members = append(out.Members, api.RocketMQMember{Client: m.ClientID, Host: m.Host, Topics: m.Topics})
		}
		byName[g.Name] = out
	}
	img := r.s.image()
	for _, b := range r.s.pop.Backlogs(ctx) {
		t, g := img.TopicByID(b.Partition.Topic), byName[b.Group]
		if t == nil {
			continue
		}
		if g.Members == nil {
			g = api.RocketMQGroup{Group: b.Group, Members: []api.RocketMQMember{}}
		}
		g.Partitions = append(g.Partitions, api.PopPartition{
			Topic: t.Name, Partition: b.Partition.Partition, Lag: b.Lag, Invisible: b.Invisible,
		})
		byName[b.Group] = g
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list = append(list, byName[name])
	}
	return list
}

// Backlogs implements admin.RocketMQ.
func (r rocketMQGroups) Backlogs() map[string]api.GroupBacklog {
	if r.s.rocketMQServer() == nil {
		return nil
	}
	backlogs := map[string]api.GroupBacklog{}
	for name, t := range groupQueues(r.s.image()) {
		for _, q := range r.s.queues.TopicReports(t) {
			b, messages := backlogs[name], q.Ready+q.Held+q.Delayed
			if strings.HasPrefix(t.Queue.Name, api.DeadLetterPrefix) {
				b.DeadLetters += messages
			} else {
				b.Retrying += messages
			}
			backlogs[name] = b
		}
	}
	return backlogs
}

// groupQueues yields the queues with the waiting retries and the dead letters of RocketMQ consumer groups, each with its
// group's stored name.
func groupQueues(img *meta.Image) iter.Seq2[string, *meta.Topic] {
	return func(yield func(string, *meta.Topic) bool) {
		for t := range img.Queues() {
			vhost := t.Queue.VHost
			name, ok := strings.CutPrefix(t.Queue.Name, api.RetryDelayPrefix)
			if !ok {
				name, ok = strings.CutPrefix(t.Queue.Name, api.DeadLetterPrefix)
				// The dead-letter queues of other queues have the same prefix.
				if ok {
					source := img.Queue(vhost, name)
					ok = source == nil || !source.HasLedger()
				}
			}
			// Other virtual hosts may have such queues without any RocketMQ client.
			ok = ok && (vhost == meta.DefaultVHost || img.HasRetryTopic(vhost, name))
			if ok && !yield(meta.Qualify(vhost, name), t) {
				return
			}
		}
	}
}

// committedGroups yields the groups that this broker coordinates. It also counts the members that are RocketMQ clients,
// which the coordinator does not know.
func (s *Server) committedGroups(wanted func(string) bool) iter.Seq[group.Committed] {
	members := sync.OnceValue(func() map[string]int { return s.rocketMQMembers(s.ctx) })
	return func(yield func(group.Committed) bool) {
		for g := range s.groups.Committed(wanted) {
			if g.Members == 0 {
				g.Members = members()[g.Group]
			}
			if !yield(g) {
				return
			}
		}
	}
}

// rocketMQMembers counts the RocketMQ consumers of the whole cluster, by group.
func (s *Server) rocketMQMembers(ctx context.Context) map[string]int {
	members := map[string]int{}
	if server := s.rocketMQServer(); server != nil {
		for _, g := range server.Groups(ctx) {
			members[g.Name] = len(g.Members)
		}
	}
	return members
}

// popLags returns a function with the exact lag of a POP consumer group in a partition. It asks the leaders at most
// once.
func (s *Server) popLags() func(name string, p group.Partition) (lag int64, known bool) {
	type key struct {
		group     string
		partition group.Partition
	}
	all := sync.OnceValue(func() map[key]int64 {
		lags, img := map[key]int64{}, s.image()
		for _, b := range s.pop.Backlogs(s.ctx) {
			if t := img.TopicByID(b.Partition.Topic); t != nil {
				lags[key{b.Group, group.Partition{Topic: t.Name, ID: b.Partition.Partition}}] = b.Lag
			}
		}
		return lags
	})
	return func(name string, p group.Partition) (int64, bool) {
		lag, known := all()[key{name, p}]
		return lag, known
	}
}
