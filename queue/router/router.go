// Package router says to which queues and streams an exchange sends a message. It is a pure function of the metadata and the message:
//
//	default exchange    the queue with the name of the routing key
//	direct              bindings whose key is the routing key
//	fanout              all bindings
//	topic               bindings whose pattern fits the routing key (topic.go)
//	headers             bindings whose arguments fit the headers (headers.go)
//	x-consistent-hash   the one binding that the hash of the routing key, a header or a property chooses (hash.go)
//
// A binding may have a filter over the message's properties, too (filter.go). The headers CC and BCC bring more routing keys. A binding may lead to another exchange, which routes by the same keys and headers. If
// nothing at an exchange fits, its alternate exchange gets the message. Each queue gets one copy, however many bindings fit.
package router

import (
	"errors"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/queue/message"
)

// Target is a queue or stream that gets a copy of the message.
type Target struct {
	Topic *meta.Topic
	// Key is the key of the record, if Keyed. It chooses the partition.
	Key   string
	Keyed bool
	// Delays says that every route to the target leads through an exchange of the type x-delayed-message.
	Delays bool
	// Message is for callers that give this target another version of the message than the others. The router leaves it nil.
	Message *message.Message

	by *meta.Binding // that has chosen the key: the first of those that fit, in the order of all brokers
}

var (
	ErrNoExchange = errors.New("there is no such exchange")
	ErrInternal   = errors.New("the exchange is internal")
)

// Route appends the targets of a message to to, which is empty. Exchange and routing key are those of m.
func Route(img *meta.Image, vhost string, m *message.Message, to []Target) ([]Target, error) {
	x := img.Exchange(vhost, m.Exchange)
	if x == nil {
		return to, ErrNoExchange
	}
	if x.Internal {
		return to, ErrInternal
	}
	more, err := MoreKeys(m.Properties)
	if err != nil {
		return to, err
	}
	return route(img, vhost, m, more, x, to), nil
}

// RouteLetter is Route for messages of the broker itself, such as dead letters. They may go to internal exchanges. An exchange that does not
// exist takes nothing. Routing keys in CC and BCC that a publisher would be refused are ignored, because no publisher is there to
// correct them: a Kafka client may use a header of that name for something else.
func RouteLetter(img *meta.Image, vhost string, m *message.Message, to []Target) ([]Target, error) {
	x := img.Exchange(vhost, m.Exchange)
	if x == nil {
		return to, nil
	}
	more, _ := MoreKeys(m.Properties)
	return route(img, vhost, m, more, x, to), nil
}

func route(img *meta.Image, vhost string, m *message.Message, more []string, x *meta.Exchange, to []Target) []Target {
	r := run{img: img, vhost: vhost, m: m, more: more, targets: to}
	if m.Exchange == "" {
		r.toQueue(m.RoutingKey)
		for _, key := range r.more {
			r.toQueue(key)
		}
		return r.targets
	}
	r.delays = x.Type == Delayed
	r.through(m.Exchange, x)
	// Delayed exchanges come last, so that whatever is also reachable without them gets the message at once.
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

// run is the routing of one message.
type run struct {
	img     *meta.Image
	vhost   string
	m       *message.Message
	more    []string // routing keys beside that of the message
	headers map[string]any
	get     func(string) filter.Value // for filters; nil: not needed yet
	targets []Target
	known   map[*meta.Topic]int // the place of each target, if they are many

	pending []string               // exchanges to go through
	visited map[string]bool        // exchanges that were pending at some time
	delays  bool                   // the present exchange is a delayed one, or is reached only through one
	taken   map[*binding]bool      // the lists of bindings that were followed, by their first element, if there are several keys
	fits    bool                   // a binding of the present exchange fits
	gone    map[*meta.Binding]bool // bindings in the present tables that do not count any more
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

// follow takes the bindings that fit.
func (r *run) follow(bindings []binding, key string) {
	if len(r.more) > 0 && len(bindings) > 0 { // no filter runs twice, however many keys match
		if r.taken[&bindings[0]] {
			return
		}
		if r.taken == nil {
			r.taken = map[*binding]bool{}
		}
		r.taken[&bindings[0]] = true
	}
	for i := range bindings {
		b := &bindings[i]
		if r.gone != nil && r.gone[b.of] || b.filter != nil && !r.passes(b.filter) {
			continue
		}
		r.fits = true
		if b.exchange != "" {
			r.toExchange(b.exchange)
		} else if t := r.img.TopicsByID[b.topic]; t != nil {
			text, keyed := b.recordKey(r, key)
			r.add(Target{Topic: t, Key: text, Keyed: keyed, Delays: r.delays, by: b.of})
		}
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

// toQueue is what the default exchange does.
func (r *run) toQueue(name string) {
	if t := r.img.Queue(r.vhost, name); t != nil {
		r.add(Target{Topic: t})
	}
}

// fewTargets are found faster one by one than in a map.
const fewTargets = 16

// add adds a target, once.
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
