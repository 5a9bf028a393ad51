package link

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/link/definition"
)

// quietTime is how long a link must have had nothing to move before its queue counts as moved. It exceeds the age of
// RabbitMQ's statistics and that of the link's own measurement.
const quietTime = 8 * time.Second

// listedReasons limits the names in one reason for waiting.
const listedReasons = 5

// moveView gathers the status of one move.
type moveView struct {
	api.Move
	definition *definition.Move // nil if this version cannot parse it
	cluster    string
	links      map[meta.QueueName]api.Link // by the names at the source
	streams    map[meta.QueueName]bool
}

// Moves lists the moves of a home, without asking their sources.
func (s *Service) Moves(ctx context.Context, home string) []api.Move {
	list := []api.Move{}
	for _, v := range s.moveViews(ctx, home) {
		list = append(list, v.Move)
	}
	return list
}

func (s *Service) moveViews(ctx context.Context, home string) (views []*moveView) {
	img := s.node.Image()
	links, queues := map[api.LinkID]api.Link{}, img.Parameters.MovedQueues()
	for _, p := range img.Parameters.Of(meta.MoveComponent) {
		if p.VHost != home {
			continue
		}
		if len(views) == 0 {
			for _, l := range s.Status(ctx, "") {
				links[l.LinkID] = l
			}
		}

		state, owned := img.Parameters.LinkState(p.ParameterKey)
		v := newMoveView(p.Name, readEntry(img, p, state, owned))
		v.cluster = img.ClusterName()
		for _, q := range queues[p.ParameterKey] {
			if l, linked := links[moveLinkID(p.ParameterKey, q)]; linked {
				v.add(q, l)
			}
		}
		views = append(views, v)
	}
	return views
}

func newMoveView(name string, e *entry) *moveView {
	v := &moveView{links: map[meta.QueueName]api.Link{}, streams: map[meta.QueueName]bool{}}
	v.Name, v.State = name, api.MoveMoving
	if e.Definition != nil {
		v.Source, v.MoveSelection, v.Back = e.Move.Source(), e.Move.MoveSelection, e.Move.Back
	}
	if e.mayConnect {
		v.definition = e.Move
	}

	if v.Back {
		v.State = api.MoveBack
	}
	if e.idle != "" {
		v.State = e.idle
		v.Waiting = []string{"The mirror does not run, because " + e.reason + "."}
	}
	return v
}

func (v *moveView) add(q meta.MovedQueue, l api.Link) {
	name := meta.QueueName{VHost: q.From, Name: q.Name}
	v.links[name], v.streams[name] = l, q.Stream
	v.QueueCount++
	v.Moved += l.Moved
	if l.Failing() {
		v.Failing++
	}
}

// Move returns the status of a move, or nil if there is none. It is complete only on the evidence of all links and,
// unless it moves back, of the source (rule K8).
func (s *Service) Move(ctx context.Context, home, name string) *api.Move {
	views := s.moveViews(ctx, home)
	i := slices.IndexFunc(views, func(v *moveView) bool { return v.Name == name })
	if i < 0 {
		return nil
	}
	v := views[i]

	// Without the source's answer, the links still have a state.
	var c census
	if v.definition != nil && !v.Back {
		var err error
		if c, err = (sourceAPI{v.definition, s.o.Dial}).census(ctx); err != nil {
			c, v.Error = census{}, err.Error()
			v.Waiting = append(v.Waiting, "The source does not tell who still uses it: "+v.Error+".")
		}
	}
	v.describeQueues(&c, v.describeClients(&c))
	if v.Back {
		v.checkLocalQueues(ctx, s)
	}

	v.explain(&c)
	if len(v.Waiting) == 0 {
		v.State = api.MoveComplete
	}
	return &v.Move
}

// describeClients lists the connections of others, and returns the consumers of each queue.
func (v *moveView) describeClients(c *census) map[meta.QueueName][]string {
	index, own := map[string]int{}, map[string]bool{}
	for _, conn := range c.connections {
		if strings.HasPrefix(conn.Properties.Name, moveConnectionPrefix(v.cluster)) {
			own[conn.Name] = true
			continue
		}
		address, _, _ := strings.Cut(conn.Name, " -> ")
		name := conn.User + "@" + address
		if conn.Properties.Name != "" {
			name += " (" + conn.Properties.Name + ")"
		}
		index[conn.Name] = len(v.Clients)
		v.Clients = append(v.Clients, api.MoveClient{VHost: conn.VHost, Name: name})
	}
	for _, ch := range c.channels {
		if i, known := index[ch.Connection.Name]; known {
			v.Clients[i].Published += ch.Stats.Publish
		}
	}

	consumers := map[meta.QueueName][]string{}
	for _, consumer := range c.consumers {
		if own[consumer.Channel.Connection] || consumer.Tag == moveConsumerTag {
			continue
		}
		name := "consumer " + consumer.Tag
		if i, known := index[consumer.Channel.Connection]; known {
			name = v.Clients[i].Name
			v.Clients[i].Consumers++
		}
		queue := meta.QueueName{VHost: consumer.Queue.VHost, Name: consumer.Queue.Name}
		consumers[queue] = append(consumers[queue], name)
	}
	return consumers
}

// describeQueues lists the queues that have links, and those of the source that have messages but no link.
func (v *moveView) describeQueues(c *census, consumers map[meta.QueueName][]string) {
	atSource := map[meta.QueueName]*sourceQueue{}
	for i, q := range c.queues {
		name := meta.QueueName{VHost: q.VHost, Name: q.Name}
		atSource[name] = &c.queues[i]
		if _, linked := v.links[name]; !linked && (q.Messages == nil || *q.Messages > 0) && !q.Exclusive {
			v.Queues = append(v.Queues, api.MoveQueue{
				VHost: q.VHost, Name: q.Name, State: api.QueueNotMoved, Reason: v.whyNotMoved(&q), Left: q.Messages,
				Arriving: q.Stats.Publish.Rate, Consumers: consumers[name],
			})
		}
	}
	for name, l := range v.links {
		q := api.MoveQueue{VHost: name.VHost, Name: name.Name, Moved: l.Moved, Consumers: consumers[name]}
		v.judgeQueue(&q, l, atSource[name], v.streams[name])
		v.Queues = append(v.Queues, q)
	}

	slices.SortFunc(v.Queues, func(a, b api.MoveQueue) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name))
	})
	for _, q := range v.Queues {
		v.Left += *cmp.Or(q.Left, new(int64))
	}
}

func (v *moveView) whyNotMoved(q *sourceQueue) string {
	switch {
	case q.belongsToClients():
		return "it is deleted with its last consumer"
	case !v.definition.Selects(q.Name):
		return "it is not selected"
	}
	return "it is new, or could not be declared here; create the mirror again to add it"
}

// judgeQueue derives the state of a queue from its link, and from the source's entry, which may be nil.
func (v *moveView) judgeQueue(q *api.MoveQueue, l api.Link, source *sourceQueue, stream bool) {
	// Only the source knows the messages that other consumers have not acknowledged.
	q.Left = l.Backlog
	confirmed := v.Back || stream
	if source != nil {
		q.Arriving = source.Stats.Publish.Rate
	}
	if source != nil && source.Messages != nil && !stream {
		confirmed = source.State == "" || source.State == "running" || source.State == "idle"
		q.Left = new(max(*source.Messages, *cmp.Or(l.Backlog, new(int64))))
	}

	quiet := l.Unconfirmed == 0 && time.Since(l.LastMoved) > quietTime && time.Since(l.Since) > quietTime
	if stream && quiet && l.State == api.LinkRunning {
		q.Left = new(int64)
	}
	q.State, q.Reason = api.QueueMoving, l.Reason
	switch {
	case source == nil && v.Error == "" && v.definition != nil && !v.Back:
		q.State, q.Reason, q.Left = api.QueueMoved, "it was deleted at the source", new(int64)
	case l.State != api.LinkRunning:
		q.State = l.State
	case l.Reason != "":
		q.State = api.QueueWaiting
	case confirmed && quiet && q.Left != nil && *q.Left == 0:
		q.State = api.QueueMoved
	}
}

// checkLocalQueues counts the messages that a link does not see, because they are delayed or other consumers hold them.
func (v *moveView) checkLocalQueues(ctx context.Context, s *Service) {
	for i := range v.Queues {
		q := &v.Queues[i]
		t := s.node.Image().Queue(cmp.Or(v.IntoVHost, q.VHost), q.Name)
		if q.State != api.QueueMoved || t == nil {
			continue
		}
		if left, err := s.o.Queues.Unsettled(ctx, t); err != nil || left > 0 {
			q.State, q.Reason, q.Left = api.QueueMoving, "messages are delayed, or with other consumers", &left
			v.Left += left
		}
	}
}

// explain lists the reasons why the move is not complete.
func (v *moveView) explain(c *census) {
	add := func(names []string, noun, text string) {
		if len(names) > 0 {
			v.Waiting = append(v.Waiting,
				fmt.Sprintf("%s %s: %s.", humanize.Plural(len(names), noun), text, humanize.List(names, listedReasons)))
		}
	}

	var unfinished, unlinked, clients, delaying []string
	for _, q := range v.Queues {
		if q.State == api.QueueNotMoved {
			unlinked = append(unlinked, q.Name)
		} else if q.State != api.QueueMoved {
			unfinished = append(unfinished, q.Name)
		}
	}
	for _, client := range v.Clients {
		clients = append(clients, client.Name)
	}
	for _, x := range c.exchanges {
		if x.Delayed > 0 {
			delaying = append(delaying, x.Name)
		}
	}

	add(unfinished, "queue", "not yet empty and quiet")
	add(unlinked, "queue", "with messages that the mirror does not move")
	add(delaying, "exchange", "with delayed messages")
	add(clients, "client", "still connected to the source")
}

// moveConnectionPrefix begins the names of the connections that this cluster's moves have at their sources.
func moveConnectionPrefix(cluster string) string { return "Mirror into " + cluster + ": " }
