// Package router computes the queues and streams to which an exchange routes a message. Apart from one random type,
// routing is a pure function of the metadata and the message:
//
//	default exchange    the queue that the routing key names
//	direct              bindings whose key equals the routing key
//	fanout              all bindings
//	topic               bindings whose pattern matches the routing key (topic.go)
//	headers             bindings whose arguments match the headers (headers.go)
//	x-consistent-hash   one binding, chosen by a hash of the routing key, a header or a property (hash.go)
//	x-local-random      one random binding
//
// A binding can also have a filter on the message's properties (filter.go). The headers CC and BCC add routing keys. A
// binding can lead to another exchange, which routes by the same keys and headers. If no binding of an exchange
// matches, the message goes to its alternate exchange. Each queue gets one copy, however many bindings match.
package router

import (
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// Target is a queue or stream that gets a copy of the message.
type Target struct {
	Topic *meta.Topic
	// Key is the record key, which determines the partition. It is used only if Keyed is set.
	Key   string
	Keyed bool
	// Delays says that every route to the target leads through an exchange of the type x-delayed-message.
	Delays bool
	// Message lets the caller give this target its own version of the message. The router leaves it nil.
	Message *message.Message
	// Refused is set by the caller if only this target refuses the message. The others still get their copies.
	Refused error

	// The field `by` is the binding that determined Key. If several bindings match, it is the first in an order that is
	// the same on all brokers.
	by *meta.Binding
}

var (
	ErrNoExchange = errors.New("there is no such exchange")
	ErrInternal   = errors.New("the exchange is internal")
)

// RouteLetter is like Memo.Route, but for the broker's own messages, such as dead-lettered messages. These messages
// may go to internal exchanges, and a missing exchange yields no targets. Invalid keys in the headers CC and BCC are
// ignored: there is no publisher to correct them, and a Kafka client may use these header names for something else.
func RouteLetter(img *meta.Image, vhost string, m *message.Message, to []Target) ([]Target, error) {
	r := run{img: img, vhost: vhost, m: m, targets: to}
	return r.leniently(), nil
}

// Possible is like RouteLetter, but follows all bindings of a random exchange. Permissions must not depend on chance.
func Possible(img *meta.Image, vhost string, m *message.Message, to []Target) []Target {
	r := run{img: img, vhost: vhost, m: m, targets: to, everyChoice: true}
	return r.leniently()
}

func (r *run) leniently() []Target {
	x := r.img.Exchange(r.vhost, r.m.Exchange)
	if x == nil {
		return r.targets
	}
	r.more, _ = MoreKeys(r.m.Properties)
	return r.from(x)
}

// from routes the message, starting at its own exchange.
func (r *run) from(x *meta.Exchange) []Target {
	img, vhost, m := r.img, r.vhost, r.m
	if m.Exchange == "" {
		r.toQueue(m.RoutingKey)
		for _, key := range r.more {
			r.toQueue(key)
		}
		return r.targets
	}
	r.delays = x.Type == Delayed
	r.through(m.Exchange, x)
	// Delayed exchanges are visited last, so that a target that is also reachable without them gets the message
	// immediately.
	var postponed []string
	for len(r.pending) > 0 {
		name := r.pending[len(r.pending)-1]
		r.pending = r.pending[:len(r.pending)-1]
		if x := img.Exchange(vhost, name); x != nil && x.Type == Delayed && !r.delays {
			postponed = append(postponed, name)
		} else if x != nil {
			r.through(name, x)
		}
		if len(r.pending) == 0 && !r.delays {
			r.pending, r.delays = postponed, true
		}
	}
	return r.targets
}

// run is the state of routing one message.
type run struct {
	img     *meta.Image
	vhost   string
	m       *message.Message
	more    []string // routing keys from CC and BCC
	headers map[string]any
	get     func(string) filter.Value // looks up a header or property for filters; nil until it is needed
	targets []Target
	known   map[*meta.Topic]int // the index of each target in r.targets; nil while there are few

	pending []string        // exchanges still to visit
	visited map[string]bool // exchanges that were ever added to r.pending
	delays  bool            // the current exchange is delayed, or is reachable only through a delayed exchange
	// taken marks the lists of bindings that were already followed. It is used only if the message has several routing
	// keys.
	taken map[listID]bool
	fits  bool // a binding of the current exchange has matched

	// varies must be set by every step that reads the properties, or chooses at random. See Memo.
	varies bool

	everyChoice bool // see Possible
}

// through applies the bindings of one exchange.
func (r *run) through(name string, x *meta.Exchange) {
	c := x.Compiled(compile).(*exchange)
	r.fits = false
	c.match(r)
	if r.fits {
		return
	}
	alternate := c.alternate
	if alternate == "" && r.img.Policies != nil {
		alternate = r.img.AlternateExchange(meta.QueueName{VHost: r.vhost, Name: name})
	}
	if alternate != "" {
		r.toExchange(alternate)
	}
}

// follow routes the message along bindings that have matched.
func (r *run) follow(bindings list, key string) {
	// Follow each list only once, so that no filter runs twice when several routing keys match.
	if len(r.more) > 0 && !bindings.empty() {
		if r.taken[bindings.id()] {
			return
		}
		if r.taken == nil {
			r.taken = map[listID]bool{}
		}
		r.taken[bindings.id()] = true
	}
	for i := range bindings.few {
		r.followOne(&bindings.few[i], key)
	}
	if bindings.many != nil {
		bindings.many.set.Each(func(b *binding) bool {
			r.followOne(b, key)
			return true
		})
	}
}

// followOne routes the message along a binding, if the message meets the binding's conditions.
func (r *run) followOne(b *binding, key string) {
	if (b.matcher != nil && !b.matcher.fits(r.readHeaders())) || (b.filter != nil && !r.passes(b.filter)) {
		return
	}
	r.fits = true
	if b.exchange != "" {
		r.toExchange(b.exchange)
	} else if t := r.img.TopicByID(b.topic); t != nil {
		text, keyed := b.recordKey(r, key)
		r.add(Target{Topic: t, Key: text, Keyed: keyed, Delays: r.delays, by: b.of})
	}
}

func (r *run) toExchange(name string) {
	if r.visited == nil {
		r.visited = map[string]bool{r.m.Exchange: true}
	}
	if !r.visited[name] {
		r.visited[name] = true
		r.pending = append(r.pending, name)
	}
}

// toQueue routes like the default exchange.
func (r *run) toQueue(name string) {
	if t := r.img.Queue(r.vhost, name); t != nil {
		r.add(Target{Topic: t})
	}
}

// Up to fewTargets targets, a linear search is faster than a map.
const fewTargets = 16

// add adds a target unless it is already present.
func (r *run) add(t Target) {
	at := -1
	if len(r.targets) <= fewTargets {
		for i := range r.targets {
			if r.targets[i].Topic == t.Topic {
				at = i
			}
		}
	} else {
		if r.known == nil {
			r.known = make(map[*meta.Topic]int, 4*fewTargets)
			for i := range r.targets {
				r.known[r.targets[i].Topic] = i
			}
		}
		if i, ok := r.known[t.Topic]; ok {
			at = i
		} else {
			r.known[t.Topic] = len(r.targets)
		}
	}
	switch {
	case at < 0:
		r.targets = append(r.targets, t)
	case t.by != nil && t.by != r.targets[at].by && t.by.Before(r.targets[at].by):
		t.Delays = r.targets[at].Delays
		r.targets[at] = t
	}
}

// Reachable appends every queue and stream to which a named exchange can route some message, through bindings, other exchanges and
// alternate exchanges. A target can appear more than once.
func Reachable(img *meta.Image, vhost, name string, to []Target) []Target {
	visited := map[string]bool{"": true, name: true}
	for pending := []string{name}; len(pending) > 0; pending = pending[1:] {
		x := img.Exchange(vhost, pending[0])
		if x == nil {
			continue
		}
		visit := func(next string) {
			if !visited[next] {
				visited[next] = true
				pending = append(pending, next)
			}
		}
		for b := range x.Bindings.All() {
			if b.Exchange != "" {
				visit(b.Exchange)
			} else if t := img.TopicByID(b.Topic); t != nil {
				to = append(to, Target{Topic: t})
			}
		}
		alternate, _ := readArguments(x.Arguments)[alternateArgument].(string)
		if alternate == "" {
			alternate = img.AlternateExchange(meta.QueueName{VHost: vhost, Name: pending[0]})
		}
		visit(alternate)
	}
	return to
}
