package queue

// This file tells the authorizer how queues are related: by their names, and by the routes that the broker follows for them.

import (
	"strings"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Origin returns the name of the queue, stream or topic that a derived queue belongs to: "orders" for "%DLQ%orders" and for
// "%DELAY%orders". It returns false for any other name. Neither of the two has to exist.
func Origin(img *meta.Image, vhost, name string) (origin string, ok bool) {
	prefix := deadPrefix
	if strings.HasPrefix(name, delayPrefix) {
		prefix = delayPrefix
	}
	origin, ok = strings.CutPrefix(name, prefix)
	if !ok || origin == "" {
		return "", false
	}
	const hashLength = 13 // of the suffix that ownName appends to a name that it has truncated
	if len(name) <= meta.MaxQueueName-utf8.UTFMax || len(name) > meta.MaxQueueName || name[len(name)-hashLength] != '-' {
		return origin, true
	}
	kept := origin[:len(origin)-hashLength]
	for _, t := range img.Topics {
		if whole := nameIn(vhost, t); strings.HasPrefix(whole, kept) && ownName(prefix, whole) == name {
			return whole, true
		}
	}
	return origin, true
}

// IsMailbox reports whether a routing key addresses a direct reply-to client instead of a queue.
func IsMailbox(key string) bool {
	_, ok := mailboxBroker(key)
	return ok
}

// Route is a destination to which the broker republishes the messages of a queue.
type Route struct {
	Exchange string
	Key      string
	KeepsKey bool // each message keeps its own routing key, and Key is not used
	Forwards bool // the message itself is passed on, rather than a dead letter
}

// Routes lists where the messages of a queue can go next, according to its arguments and its policy. The queue's own %DLQ% queue is
// not listed. Routes evaluates the patterns of all policies, so callers keep the result for as long as the image is the same.
func Routes(img *meta.Image, t *meta.Topic) []Route {
	if !t.HasLedger() {
		return nil
	}
	_, policy := img.PolicyOf(t)
	return arguments{own: t.Queue.Arguments, policy: policy}.routes()
}

// DeclaredRoutes is Routes for the arguments of a declaration, in the form that PlainTable returns.
func DeclaredRoutes(own map[string]any) []Route { return arguments{own: own}.routes() }

func (a arguments) routes() (list []Route) {
	add := func(exchange, key *string, forwards bool) {
		if exchange == nil {
			return
		}
		r := Route{Exchange: *exchange, KeepsKey: key == nil, Forwards: forwards}
		if key != nil {
			r.Key = *key
		}
		list = append(list, r)
	}
	add(a.text("dead-letter-exchange"), a.text("dead-letter-routing-key"), false)
	add(a.text("forward-exchange"), a.text("forward-routing-key"), true)
	if check := a.text("half-check"); check != nil {
		add(new(""), check, false)
	}
	return list
}
