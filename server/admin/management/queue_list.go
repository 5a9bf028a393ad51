package management

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/gateway"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// queueList describes queues and streams for one request. It asks the leaders for the state of the queues only if the
// request selects a field that needs it.
type queueList struct {
	largeList[queueRow]
	a     *handlers
	r     *http.Request
	img   *meta.Image
	space gateway.Space // in which the client names topics

	reports  reportsByTopic              // nil until a field needs them
	bindings map[meta.TopicID][]*binding // nil until a field needs them
	names    map[int32]string            // caches nodeName
}

// queueRow is a topic with its AMQP declaration.
type queueRow struct {
	topic *meta.Topic
	*meta.Queue
}

func (a *handlers) newQueueList(r *http.Request) *queueList {
	l := &queueList{a: a, r: r, img: a.Node.Image(), space: topicsOf(r), names: map[int32]string{}}
	l.columns = slices.Concat(l.declarationColumns(), l.replicaColumns(), l.stateColumns())
	slices.SortFunc(l.columns, func(a, b column[queueRow]) int { return strings.Compare(a.name, b.name) })
	return l
}

// listQueues lists the queues and streams that the client may see. The parameters topic, search and plain_topics are
// Balsa's additions (docs/management-api.md).
func (a *handlers) listQueues(r *http.Request, vhost string) (any, error) {
	l := a.newQueueList(r)
	query := r.URL.Query()
	topics := l.img.Topics()
	if query.Has("topic") {
		var named []*meta.Topic
		for _, name := range slices.Compact(slices.Sorted(slices.Values(query["topic"]))) {
			if t := l.img.Topic(l.space.Topic(name)); t != nil {
				named = append(named, t)
			}
		}
		topics = slices.Values(named)
	}
	search, omitPlain := strings.ToLower(query.Get("search")), query.Get("plain_topics") == "false"
	matches := func(name string) bool { return strings.Contains(strings.ToLower(name), search) }
	bound, reached := map[meta.TopicID]bool{}, map[meta.TopicID]bool{}
	if search != "" || omitPlain {
		l.eachBinding(vhost, func(exchange meta.QueueName, b *meta.Binding) {
			if t := l.img.TopicByID(b.Topic); t != nil && t.Queue == nil {
				bound[b.Topic] = true
			}
			if search != "" && matches(exchange.Name) {
				reached[b.Topic] = true
			}
		})
	}
	sees := a.visibility(r)
	for t := range topics {
		q := declared(t)
		switch {
		case t.Internal, vhost != "" && q.VHost != vhost:
		case omitPlain && t.Queue == nil && !bound[t.ID]:
		case search != "" && !matches(q.Name) && !reached[t.ID]:
		case sees(auth.OnQueue, q.VHost, q.Name):
			l.rows = append(l.rows, queueRow{t, q})
		}
	}
	slices.SortFunc(l.rows, func(a, b queueRow) int {
		return cmp.Or(strings.Compare(a.VHost, b.VHost), strings.Compare(a.Name, b.Name))
	})
	return &l.largeList, nil
}

// eachBinding calls f for each binding from an exchange that the client may see to a queue or stream.
func (l *queueList) eachBinding(vhost string, f func(exchange meta.QueueName, b *meta.Binding)) {
	sees := l.a.visibility(l.r)
	for name, x := range l.img.Exchanges() {
		if (vhost != "" && name.VHost != vhost) || !sees(auth.OnExchange, name.VHost, name.Name) {
			continue
		}
		for b := range x.Bindings.All() {
			if b.Exchange == "" {
				f(name, b)
			}
		}
	}
}

// declarationColumns returns the fields that follow from the declaration and the policies.
func (l *queueList) declarationColumns() []column[queueRow] {
	return []column[queueRow]{
		{name: "name", value: func(q queueRow) any { return q.Name }},
		{name: "vhost", value: func(q queueRow) any { return q.VHost }},
		{name: "type", value: func(q queueRow) any { return q.Type() }},
		{name: "durable", value: func(q queueRow) any { return q.Durable }},
		{name: "auto_delete", value: func(q queueRow) any { return q.AutoDelete }},
		{name: "exclusive", value: func(q queueRow) any { return q.Exclusive }},
		{name: "arguments", value: func(q queueRow) any { return arguments(q.Arguments) }},
		{name: "topic", value: func(q queueRow) any {
			name, hasName := l.space.LocalTopic(q.topic.Name)
			return valueIf(hasName, name)
		}},
		{name: "partitions", value: func(q queueRow) any { return len(q.topic.Partitions) }},
		{name: "temporary", optional: true, value: func(q queueRow) any { return valueIf(q.Run != 0, true) }},
		{name: "declared", optional: true, value: func(q queueRow) any { return q.topic.Queue != nil }},
		{name: "message_ttl", optional: true, value: func(q queueRow) any {
			if !q.topic.HasLedger() {
				return absent
			}
			ttl := options.MessageTTL(l.img, q.topic)
			return valueIf(ttl >= 0, ttl)
		}},
		{name: "bindings", optional: true, value: l.bindingsOf},
		{name: "policy", value: func(q queueRow) any {
			if name, _ := l.img.PolicyOf(q.topic); name != "" {
				return name
			}
			return nil
		}},
		{name: "effective_policy_definition", value: func(q queueRow) any {
			_, definition := l.img.PolicyOf(q.topic)
			return arguments(definition)
		}},
		{name: "operator_policy", value: func(q queueRow) any {
			name := l.img.OperatorPolicyOf(q.topic)
			return valueIf(name != "", name)
		}},
		{name: "no_effect", value: func(q queueRow) any {
			names := l.img.NoEffect(q.topic)
			return valueIf(len(names) > 0, names)
		}},
		{name: "paused", value: func(q queueRow) any { return valueIf(q.topic.Paused(), true) }},
		{name: "mirror", value: func(q queueRow) any {
			if !q.topic.Mirrored() {
				return absent
			}
			return q.topic.Mirror.Name
		}},
		{name: "delivery_limit", value: func(q queueRow) any {
			if !q.topic.HasLedger() {
				return absent
			}
			if limit := options.DeliveryLimit(l.img, q.topic); limit >= 0 {
				return limit
			}
			return valueIf(q.Type() == "quorum", "unlimited")
		}},
	}
}

// bindingsOf returns the bindings of a queue, except the one to the default exchange.
func (l *queueList) bindingsOf(q queueRow) any {
	if l.bindings == nil {
		l.bindings = map[meta.TopicID][]*binding{}
		for _, row := range l.rows {
			l.bindings[row.topic.ID] = []*binding{}
		}
		l.eachBinding("", func(exchange meta.QueueName, b *meta.Binding) {
			if others, listed := l.bindings[b.Topic]; listed {
				l.bindings[b.Topic] = append(others, describeBinding(l.img, exchange, b))
			}
		})
	}
	slices.SortFunc(l.bindings[q.topic.ID], compareBindings)
	return l.bindings[q.topic.ID]
}

// replicaColumns returns the fields that describe the replicas of a queue's first partition.
func (l *queueList) replicaColumns() []column[queueRow] {
	members := func(q queueRow, include func(id int32) bool) (names []string) {
		for _, replica := range q.topic.Partitions[0].Replicas {
			if include(replica.Node) {
				names = append(names, l.nodeName(replica.Node))
			}
		}
		return names
	}
	leader := func(q queueRow) any {
		if leader, ok := l.a.Node.Leader(q.topic.ID, 0); ok {
			return l.nodeName(leader.Node)
		}
		return absent
	}
	return []column[queueRow]{
		{name: "members", value: func(q queueRow) any { return members(q, func(int32) bool { return true }) }},
		{name: "online", value: func(q queueRow) any { return members(q, l.a.isRunning) }},
		{name: "node", value: leader},
		{name: "leader", value: leader},
		{name: "state", value: func(q queueRow) any {
			if !l.a.hasLeaders(q.topic) {
				return "down"
			}
			return "running"
		}},
	}
}

func (l *queueList) nodeName(id int32) string {
	if l.names[id] == "" {
		l.names[id] = nodeName(id)
	}
	return l.names[id]
}

// stateColumns returns the fields that the leaders report. A declared stream has only the total number of messages,
// because consuming does not remove messages from a stream.
func (l *queueList) stateColumns() []column[queueRow] {
	ofQueue := func(name string, value func(s queueTotals) any) column[queueRow] {
		return column[queueRow]{name: name, value: func(q queueRow) any {
			if !q.topic.HasLedger() {
				return absent
			}
			return value(l.totals(q))
		}}
	}
	lengths := []column[queueRow]{
		{name: "messages", value: l.messages},
		ofQueue("messages_ready", func(s queueTotals) any { return s.ready }),
		ofQueue("messages_unacknowledged", func(s queueTotals) any { return s.unacked }),
	}
	columns := slices.Concat(lengths, []column[queueRow]{
		ofQueue("messages_delayed", func(s queueTotals) any { return s.delayed }),
		ofQueue("stalled", func(s queueTotals) any { return valueIf(s.stalled != "", s.stalled) }),
		ofQueue("consumers", func(s queueTotals) any { return s.consumers }),
		ofQueue("message_stats", func(s queueTotals) any { return messageStats(s.total, s.perSecond) }),
		ofQueue("head_message_timestamp", func(s queueTotals) any {
			if s.oldest.IsZero() {
				return nil
			}
			return s.oldest.Unix()
		}),
	})
	if l.r.URL.Query().Has("lengths_age") {
		for _, length := range lengths {
			columns = append(columns, samplesOf(length))
		}
	}
	return columns
}

// samplesOf returns the samples of a queue length that a client requests with lengths_age. Only the current length is
// known.
func samplesOf(length column[queueRow]) column[queueRow] {
	return column[queueRow]{name: length.name + "_details", value: func(q queueRow) any {
		n := length.value(q)
		sample := object{"sample": n, "timestamp": time.Now().UnixMilli()}
		return valueIf(!isAbsent(n), object{"avg": n, "samples": []object{sample}})
	}}
}

func (l *queueList) messages(q queueRow) any {
	if q.topic.HasLedger() {
		s := l.totals(q)
		return s.messages()
	}
	if _, led := l.a.Node.Leader(q.topic.ID, 0); led && q.topic.Queue != nil {
		return l.a.Queues.StreamLength(l.r.Context(), q.topic)
	}
	return absent
}

// totals returns the state of a queue. The first call fetches the state of all queues that are then in l.rows.
func (l *queueList) totals(q queueRow) queueTotals {
	if l.reports == nil {
		topics := make([]string, len(l.rows))
		for i, row := range l.rows {
			topics[i] = row.topic.Name
		}
		l.reports = l.a.reports(l.r.Context(), topics...)
	}
	return l.reports.of(q.topic)
}

// listQueueTotals returns, for each virtual host, the sums over the queues that the client may see. RabbitMQ has no
// such request.
func (a *handlers) listQueueTotals(r *http.Request) (any, error) {
	reports, sees := a.reports(r.Context()), a.visibility(r)
	sums, queues := map[string]*queueTotals{}, map[string]int{}
	for t := range a.Node.Image().Queues() {
		vhost := t.Queue.VHost
		if !t.HasLedger() || !sees(auth.OnQueue, vhost, t.Queue.Name) {
			continue
		}
		if sums[vhost] == nil {
			sums[vhost] = &queueTotals{}
		}
		sums[vhost].add(reports.of(t))
		queues[vhost]++
	}
	list := []object{}
	for _, vhost := range slices.Sorted(maps.Keys(sums)) {
		o := sums[vhost].counts()
		o["vhost"], o["queues"], o["consumers"] = vhost, queues[vhost], sums[vhost].consumers
		list = append(list, o)
	}
	return list, nil
}
