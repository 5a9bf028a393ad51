// Package members remembers the consumer groups and producer groups to which a broker's own connections belong. Clients
// send their heartbeats to every broker and divide the queues among themselves, so nothing is stored or replicated.
package members

import (
	"maps"
	"slices"
	"sync"
	"time"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

const (
	// Timeout is how long a connection stays in its groups without a heartbeat. Clients send one every 30 s.
	Timeout = 120 * time.Second
	// MaxGroups limits the groups of each kind that share a connection.
	MaxGroups = 2000
	// MaxBytes limits the Size of a heartbeat.
	MaxBytes = 1 << 20
)

// Member is a connection in a consumer group. Its subscriptions must not be modified.
type Member[C comparable] struct {
	Conn     C
	ClientID string
	wire.Consumer
}

// Change lists the groups that have gained or lost a connection.
type Change struct{ ConsumerGroups, ProducerGroups []string }

// Registry holds the memberships of connections of type C. Its methods may be called concurrently.
type Registry[C comparable] struct {
	changed func(Change)

	mu                   sync.RWMutex // guards the fields below, and those of each client
	clients              map[C]*client
	consumers, producers index[C] // by group
	byID                 index[C]
}

// client is what one connection has announced.
type client struct {
	id        string
	owner     string // the principal that has announced id
	consumers map[string]wire.Consumer
	producers map[string]struct{}
	heard     time.Time
	expiry    *time.Timer
}

// index maps a name to a set of connections.
type index[C comparable] map[string]map[C]struct{}

func (x index[C]) add(name string, c C) {
	if x[name] == nil {
		x[name] = map[C]struct{}{}
	}
	x[name][c] = struct{}{}
}

func (x index[C]) remove(name string, c C) {
	delete(x[name], c)
	if len(x[name]) == 0 {
		delete(x, name)
	}
}

// move changes the names of a connection, and returns those that it has gained or lost.
func move[C comparable, V any](x index[C], c C, from, to map[string]V) (changed []string) {
	for name := range from {
		if _, stays := to[name]; !stays {
			x.remove(name, c)
			changed = append(changed, name)
		}
	}
	for name := range to {
		if _, was := from[name]; !was {
			x.add(name, c)
			changed = append(changed, name)
		}
	}
	return changed
}

// New returns an empty Registry. It calls changed after each change, without holding a lock.
func New[C comparable](changed func(Change)) *Registry[C] {
	return &Registry[C]{
		changed: changed, clients: map[C]*client{}, consumers: index[C]{}, producers: index[C]{}, byID: index[C]{},
	}
}

// update replaces what a connection has announced by the result of edit, which receives a shallow copy. A connection
// without a client ID and without groups is forgotten.
func (r *Registry[C]) update(c C, edit func(next *client)) {
	r.mu.Lock()
	was := r.clients[c]
	if was == nil {
		was = &client{}
	}
	next := *was
	edit(&next)
	change := Change{
		move(r.consumers, c, was.consumers, next.consumers),
		move(r.producers, c, was.producers, next.producers),
	}
	r.byID.remove(was.id, c)
	if next.id != "" {
		r.byID.add(next.id, c)
	}
	if was.expiry != nil {
		was.expiry.Stop()
	}
	if next.id == "" && len(next.consumers)+len(next.producers) == 0 {
		delete(r.clients, c)
	} else {
		next.expiry = time.AfterFunc(Timeout-time.Since(next.heard), func() { r.expire(c) })
		r.clients[c] = &next
	}
	r.mu.Unlock()
	if len(change.ConsumerGroups)+len(change.ProducerGroups) > 0 {
		r.changed(change)
	}
}

func (r *Registry[C]) expire(c C) {
	r.update(c, func(next *client) {
		if time.Since(next.heard) >= Timeout {
			*next = client{}
		}
	})
}

// Size estimates the memory that a Registry needs to remember the groups and subscriptions of a heartbeat.
func Size(h *wire.Heartbeat) (bytes int) {
	const overhead = 64 // of each entry
	for _, p := range h.Producers {
		bytes += overhead + len(p.Group)
	}
	for _, c := range h.Consumers {
		bytes += overhead + len(c.Group) + len(c.ConsumeType) + len(c.MessageModel) + len(c.From)
		for _, s := range c.Subscriptions {
			bytes += overhead + len(s.Topic) + len(s.Type) + len(s.Expression)
		}
	}
	return bytes
}

// Heartbeat sets the groups of a connection. A heartbeat lists all of them, so the connection leaves the others. It
// returns false, and changes nothing, if the client ID belongs to another principal.
func (r *Registry[C]) Heartbeat(c C, principal string, h *wire.Heartbeat) (accepted bool) {
	now := client{
		id: h.ClientID, owner: principal, heard: time.Now(),
		consumers: map[string]wire.Consumer{}, producers: map[string]struct{}{},
	}
	for _, consumer := range h.Consumers {
		consumer.Subscriptions = slices.Clone(consumer.Subscriptions) // decoding can leave a far larger array
		now.consumers[consumer.Group] = consumer
	}
	for _, producer := range h.Producers {
		now.producers[producer.Group] = struct{}{}
	}
	r.update(c, func(next *client) {
		owner, taken := r.ownerLocked(h.ClientID)
		accepted = !taken || owner == principal
		if accepted {
			*next = now
		}
	})
	return accepted
}

// Owner returns the principal of the connections that have a client ID.
func (r *Registry[C]) Owner(id string) (principal string, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.ownerLocked(id)
}

func (r *Registry[C]) ownerLocked(id string) (principal string, ok bool) {
	for c := range r.byID[id] {
		return r.clients[c].owner, true
	}
	return "", false
}

// AddProducer adds a connection to a producer group, until its next heartbeat. It must not be called after Remove.
func (r *Registry[C]) AddProducer(c C, group string) {
	r.mu.RLock()
	_, known := r.producers[group][c]
	r.mu.RUnlock()
	if known {
		return
	}
	r.update(c, func(next *client) {
		if len(next.producers) >= MaxGroups {
			return
		}
		producers := map[string]struct{}{group: {}}
		maps.Copy(producers, next.producers)
		next.producers = producers
		if next.heard.IsZero() {
			next.heard = time.Now()
		}
	})
}

// Leave removes a connection from a consumer group and from a producer group. Either name may be empty.
func (r *Registry[C]) Leave(c C, consumerGroup, producerGroup string) {
	r.update(c, func(next *client) {
		next.consumers, next.producers = maps.Clone(next.consumers), maps.Clone(next.producers)
		delete(next.consumers, consumerGroup)
		delete(next.producers, producerGroup)
	})
}

// Remove forgets a connection.
func (r *Registry[C]) Remove(c C) { r.update(c, func(next *client) { *next = client{} }) }

// Consumers returns the members of a consumer group, in no particular order.
func (r *Registry[C]) Consumers(group string) (members []Member[C]) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for c := range r.consumers[group] {
		members = append(members, Member[C]{c, r.clients[c].id, r.clients[c].consumers[group]})
	}
	return members
}

// ConsumerGroups returns the names of the consumer groups, in no particular order.
func (r *Registry[C]) ConsumerGroups() []string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Collect(maps.Keys(r.consumers))
}

// Consumes reports whether a connection is in a consumer group.
func (r *Registry[C]) Consumes(c C, group string) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	_, ok := r.consumers[group][c]
	return ok
}

// Subscription returns what a connection has announced to read from a topic in a group.
func (r *Registry[C]) Subscription(c C, group, topic string) (wire.Subscription, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if known := r.clients[c]; known != nil {
		for _, s := range known.consumers[group].Subscriptions {
			if s.Topic == topic {
				return s, true
			}
		}
	}
	return wire.Subscription{}, false
}

// Producers returns the connections of a producer group, in no particular order.
func (r *Registry[C]) Producers(group string) []C {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Collect(maps.Keys(r.producers[group]))
}

// Producer is a connection in a producer group.
type Producer[C comparable] struct {
	Conn            C
	Group, ClientID string
	Heard           time.Time // the last heartbeat
}

// AllProducers returns the producers of all groups that have sent a heartbeat, in no particular order.
func (r *Registry[C]) AllProducers() (all []Producer[C]) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for c, known := range r.clients {
		for group := range known.producers {
			if known.id != "" {
				all = append(all, Producer[C]{c, group, known.id, known.heard})
			}
		}
	}
	return all
}

// Client returns the connection that has most recently sent a heartbeat with a client ID.
func (r *Registry[C]) Client(id string) (newest C, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for c := range r.byID[id] {
		if !ok || r.clients[c].heard.After(r.clients[newest].heard) {
			newest, ok = c, true
		}
	}
	return newest, ok
}

// ClientID returns the client ID of a connection, or "" if it has sent no recent heartbeat.
func (r *Registry[C]) ClientID(c C) string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if known := r.clients[c]; known != nil {
		return known.id
	}
	return ""
}
