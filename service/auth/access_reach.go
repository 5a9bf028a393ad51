package auth

// A message can travel beyond the name that its publisher used: exchanges route it, and queues forward or dead-letter
// it. The broker performs those steps without a client, so the deny rules of every reachable queue are checked when the
// message is published.

import (
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/message"
	"github.com/balsa-broker/balsa/service/queue/options"
	"github.com/balsa-broker/balsa/service/queue/router"
)

// hasWriteDenials reports whether any rule denies the client Write on a topic.
func (q evaluator) hasWriteDenials() bool {
	index := q.g.granted.of(q.img.ACLs)
	return q.anyPrincipal(func(p string) bool { return len(index.writeDenials[p]) > 0 })
}

// hasReadDenials reports whether any rule denies the client Read on a topic.
func (q evaluator) hasReadDenials() bool {
	index := q.g.granted.of(q.img.ACLs)
	return q.anyPrincipal(func(p string) bool { return index.readDenials[p] })
}

// anyPrincipal reports whether a condition holds for one of the client's principals.
func (q evaluator) anyPrincipal(holds func(principal string) bool) bool {
	return slices.ContainsFunc(q.direct[:], holds) || slices.ContainsFunc(q.memberships, holds)
}

// restricted reports whether a rule denies the client Write on an existing queue or topic of a virtual host, or a
// detour could lead to a topic for which it has no rule. The routes of a message are checked only for such clients.
func (q evaluator) restricted(vhost string) bool {
	if q.mayMisuseDetour(vhost) {
		return true
	}
	if !q.hasWriteDenials() {
		return false
	}
	d := q.g.denied.of(q.img, q.g.granted.of(q.img.ACLs))
	return q.anyPrincipal(func(p string) bool { return d.restricted[principalInVHost{p, vhost}] })
}

// beyond looks for a rule that denies Write on a queue to which messages can be routed from the resource res.
func (q evaluator) beyond(r Right, res resource) verdict {
	switch {
	case r.route != nil && q.hasWriteDenials():
		return q.walk(r.vhost, nil, func(w *walk) { w.take(*r.route, step{anyKey: true}) })
	case res.topic != nil && res.topic.HasLedger() && q.restricted(res.queue.VHost):
		return q.walk(res.queue.VHost, nil, func(w *walk) { w.arrive(step{topic: res.topic, key: res.queue.Name}) })
	}
	return verdict{}
}

// step is the arrival of a message at a queue, with the exchange and routing key that it has there.
type step struct {
	topic         *meta.Topic
	exchange, key string
	anyKey        bool // the step stands for messages with any routing key
}

// walk follows a message to every queue that it can reach. It can also follow all possible messages of a route. It is
// used by one goroutine at a time.
type walk struct {
	q          evaluator
	vhost      string
	properties []byte
	anyHeaders bool // the walk stands for messages with any headers
	found      verdict
	pending    []step
	visited    map[step]bool
	targets    []router.Target
	message    message.Message
	// routes caches options.Routes for q.img, across walks.
	routes map[*meta.Topic][]options.Route
}

// walks pools finished walks, so that a publisher with deny rules allocates nothing per message.
var walks = sync.Pool{New: func() any {
	return &walk{visited: map[step]bool{}, routes: map[*meta.Topic][]options.Route{}}
}}

// walk calls start to add the first steps, and then follows all routes from them. It returns the first deny verdict, or
// the zero verdict.
func (q evaluator) walk(vhost string, properties []byte, start func(*walk)) verdict {
	w := walks.Get().(*walk)
	defer walks.Put(w)
	if w.q.img != q.img {
		clear(w.routes)
	}
	w.q, w.vhost, w.properties, w.found = q, vhost, properties, verdict{}
	w.anyHeaders = false
	start(w)
	for i := 0; i < len(w.pending) && !w.found.denies(); i++ {
		from := w.pending[i]
		for _, route := range w.routes[from.topic] {
			w.take(route, from)
		}
	}
	clear(w.visited)
	w.pending, w.properties, w.message = w.pending[:0], nil, message.Message{}
	return w.found
}

// arrive checks the deny rules of one queue, and adds the step to w.pending if the queue has routes to follow.
func (w *walk) arrive(s step) {
	if s.topic == nil || w.found.denies() {
		return
	}
	res := topicResource(s.topic)
	if v := w.q.onResource(kmsg.ACLOperationWrite, res); v.denies() {
		w.found = v
		w.found.target = res.ruleName()
		return
	}
	routes, known := w.routes[s.topic]
	if !known {
		routes = options.Routes(w.q.img, s.topic)
		w.routes[s.topic] = routes
	}
	if len(routes) > 0 && !w.visited[s] {
		w.visited[s] = true
		w.pending = append(w.pending, s)
	}
}

// take follows one route out of the queue from.topic.
func (w *walk) take(route options.Route, from step) {
	next := step{exchange: route.Exchange, key: route.Key}
	if route.KeepsKey {
		next.key, next.anyKey = from.key, from.anyKey
	}
	switch {
	case route.Exchange == "" && !route.KeepsKey: // the CC header does not apply
		if route.Forwards && (from.exchange != "" || from.anyKey) { // a forwarded message keeps its exchange and routing key
			next = from
		}
		next.topic = w.q.img.Queue(w.vhost, route.Key)
		w.arrive(next)
	case route.Exchange == "" && next.anyKey:
		w.anyQueue()
	case next.anyKey || (w.anyHeaders && route.Exchange != ""):
		w.targets = router.Reachable(w.q.img, w.vhost, route.Exchange, w.targets[:0])
		w.arriveAtTargets(next)
	default:
		w.route(next)
	}
}

// route follows the message through an exchange.
func (w *walk) route(next step) {
	w.message = message.Message{Exchange: next.exchange, RoutingKey: next.key, Properties: w.properties, Letter: true}
	// The router ignores malformed headers here, as it does when it really dead-letters the message.
	w.targets = router.Possible(w.q.img, w.vhost, &w.message, w.targets[:0])
	w.arriveAtTargets(next)
}

func (w *walk) arriveAtTargets(next step) {
	for _, t := range w.targets {
		if next.exchange == "" {
			w.checkDetour(t.Topic)
		}
		next.topic = t.Topic
		w.arrive(next)
	}
}

// anyQueue checks a route that can lead to every queue of the virtual host, including future queues. A rule for topics
// whose name begins with that of another virtual host applies only if it matches an existing queue or topic in this
// virtual host. So does a rule for the owner of a queue.
func (w *walk) anyQueue() {
	prefix := meta.QueueName{VHost: w.vhost}.Resource()
	index := w.q.g.granted.of(w.q.img.ACLs)
	existing := w.q.g.denied.of(w.q.img, index)
	for principal := range w.q.principals {
		for _, rule := range index.writeDenials[principal] {
			coversVHost := rule.Name == "*" || (rule.Prefixed && strings.HasPrefix(prefix, rule.Name))
			named := coversVHost || w.q.img.OwnerOf(rule.Name).VHost == w.vhost
			if scope, ok := rule.Scope(); ok {
				named = scope.In(w.vhost)
			} else if owner := w.q.img.VHostOfName(rule.Name); owner != meta.DefaultVHost {
				named = owner == w.vhost
			}
			inVHost := (named && rule.Type == kmsg.ACLResourceTypeTopic) || existing.vhosts[rule.ACLResource][w.vhost]
			if inVHost && hostMatches(rule.Host, w.q.host) && !w.found.denies() {
				w.found = verdict{ground: deniedByRule, rule: rule, target: rule.Name}
			}
		}
	}
}
