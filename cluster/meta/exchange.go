package meta

import (
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Limits on what AMQP clients can put into the metadata.
const (
	MaxExchanges = 50_000
	MaxBindings  = 1_000_000
)

// Exchange is an AMQP exchange together with its outgoing bindings. It is immutable, so an unchanged pointer means
// unchanged bindings.
type Exchange struct {
	Type                          string
	Durable, AutoDelete, Internal bool   // Durable is only reported; all exchanges survive restarts
	Arguments                     string // an encoded AMQP table
	Bindings                      Bindings

	compiled *compiled
	created  uint64 // the version that created or decoded the exchange; see Image.Unchanged
}

// compiled caches the routing table of one version of an exchange.
type compiled struct {
	made   atomic.Value
	mu     sync.Mutex // held while compiling
	before any        // the result for an earlier version of the exchange, or nil
}

// Compiled calls compile once for this version of the exchange, and caches the result. compile also receives the result
// for an earlier version, or nil. Package service/queue/router stores its routing tables here.
func (x *Exchange) Compiled(compile func(x *Exchange, before any) any) any {
	c := x.compiled
	if made := c.made.Load(); made != nil {
		return made
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	made := c.made.Load()
	if made == nil {
		made = compile(x, c.before)
		c.made.Store(made)
	}
	return made
}

// next returns an empty cache for the next version of the exchange.
func (c *compiled) next() *compiled {
	if made := c.made.Load(); made != nil {
		return &compiled{before: made}
	}
	return &compiled{before: c.before}
}

// Binding routes from an exchange to another exchange, or to the topic of a queue or stream. Arguments is an encoded
// AMQP table, and is part of the binding's identity. A Binding is immutable.
type Binding struct {
	Exchange  string  // the target, if it is an exchange
	Topic     TopicID // the target, if Exchange is empty
	Key       string
	Arguments string
}

// predeclared are the exchanges that exist in every vhost. They cannot be changed or deleted.
var predeclared = map[string]*Exchange{
	"":                   {Type: "direct", Durable: true, compiled: &compiled{}},
	"amq.direct":         {Type: "direct", Durable: true, compiled: &compiled{}},
	"amq.fanout":         {Type: "fanout", Durable: true, compiled: &compiled{}},
	"amq.topic":          {Type: "topic", Durable: true, compiled: &compiled{}},
	"amq.headers":        {Type: "headers", Durable: true, compiled: &compiled{}},
	"amq.match":          {Type: "headers", Durable: true, compiled: &compiled{}},
	"amq.rabbitmq.trace": {Type: "topic", Durable: true, compiled: &compiled{}, Internal: true},
}

// Predeclared reports whether every vhost has an exchange of this name.
func Predeclared(exchange string) bool { return predeclared[exchange] != nil }

// Exchange returns an exchange, or nil if it does not exist.
func (i *Image) Exchange(vhost, name string) *Exchange {
	if x := i.exchanges.Get(QueueName{vhost, name}); x != nil {
		return x
	}
	if x := predeclared[name]; x != nil && i.HasVHost(vhost) {
		return x
	}
	return nil
}

// Exchanges yields the exchanges of all vhosts in no particular order. It omits predeclared exchanges without bindings.
func (i *Image) Exchanges() iter.Seq2[QueueName, *Exchange] { return i.exchanges.All() }

// ExchangeNames returns the sorted names of a vhost's exchanges, including the predeclared ones.
func (i *Image) ExchangeNames(vhost string) []string {
	if !i.HasVHost(vhost) {
		return nil
	}
	names := slices.Collect(maps.Keys(predeclared))
	for x := range i.Exchanges() {
		if x.VHost == vhost && predeclared[x.Name] == nil {
			names = append(names, x.Name)
		}
	}
	slices.Sort(names)
	return names
}

// SetExchange declares an exchange. If it exists, its properties must match.
type SetExchange struct {
	Name     QueueName
	Exchange Exchange // without bindings
}

// DeleteExchange deletes an exchange with the bindings from and to it. Deleting a missing exchange succeeds.
type DeleteExchange struct {
	Name     QueueName
	IfUnused bool // fail if the exchange is the source of a binding
}

// Bind adds a binding, unless it exists.
type Bind struct {
	Source  QueueName
	Binding Binding
}

// Unbind removes a binding. Removing a missing binding succeeds.
type Unbind struct {
	Source  QueueName
	Binding Binding
}

func (c SetExchange) apply(e *edit) (any, error) {
	img := e.img
	if err := img.checkQueuesAllowed(c.Name.VHost); err != nil {
		return nil, err
	}
	if x := img.Exchange(c.Name.VHost, c.Name.Name); x != nil {
		if x.Type == c.Exchange.Type && x.Durable == c.Exchange.Durable && x.AutoDelete == c.Exchange.AutoDelete && x.Internal == c.Exchange.Internal && x.Arguments == c.Exchange.Arguments {
			return nil, nil
		}
		return nil, refuse(kerr.DuplicateResource, "exchange '%s' in vhost '%s' exists, and is another one", c.Name.Name, c.Name.VHost)
	}
	if len(c.Name.Name) > MaxQueueName || len(c.Exchange.Type) > MaxQueueName || len(c.Exchange.Arguments) > MaxArguments {
		return nil, refuse(kerr.InvalidRequest, "a name of an exchange has up to %d bytes, its arguments up to %d", MaxQueueName, MaxArguments)
	}
	if img.inCluster(img.exchanges.Len(), img.tallies.exchanges.all.count) >= MaxExchanges {
		return nil, refuse(kerr.PolicyViolation, "the cluster has %d exchanges, which is the limit", MaxExchanges)
	}
	if err := img.checkRoom(stockExchanges, c.Name.VHost, amount{1, c.Exchange.bytes(c.Name.Name)}); err != nil {
		return nil, err
	}
	x := c.Exchange
	x.Bindings = Bindings{}
	x.compiled = nil // The command may be a copy of another image's exchange.
	e.putExchange(c.Name, &x)
	return nil, nil
}

func (c DeleteExchange) apply(e *edit) (any, error) {
	x := e.img.exchanges.Get(c.Name)
	switch {
	case predeclared[c.Name.Name] != nil:
		return nil, refuse(kerr.InvalidRequest, "exchange '%s' cannot be deleted", c.Name.Name)
	case x == nil:
		return nil, nil
	case c.IfUnused && x.Bindings.Len() > 0:
		return nil, refuse(kerr.InvalidRequest, "exchange '%s' in vhost '%s' in use", c.Name.Name, c.Name.VHost)
	}
	e.dropExchange(c.Name)
	return nil, nil
}

func (c Bind) apply(e *edit) (any, error) {
	img, b := e.img, c.Binding
	if err := img.checkQueuesAllowed(c.Source.VHost); err != nil {
		return nil, err
	}
	x := img.Exchange(c.Source.VHost, c.Source.Name)
	switch {
	case x == nil:
		return nil, img.noExchange(c.Source)
	case c.Source.Name == "":
		return nil, refuse(kerr.InvalidRequest, "nothing can be bound to the default exchange")
	case (b.Exchange != "") == (b.Topic != TopicID{}):
		return nil, refuse(kerr.InvalidRequest, "a binding leads to an exchange or to a topic")
	case b.Exchange != "" && img.Exchange(c.Source.VHost, b.Exchange) == nil:
		return nil, img.noExchange(QueueName{c.Source.VHost, b.Exchange})
	case b.Exchange == "" && img.TopicByID(b.Topic) == nil:
		return nil, refuse(kerr.ResourceNotFound, "the queue that was to be bound was deleted")
	case len(b.Key) > MaxQueueName || len(b.Arguments) > MaxArguments:
		return nil, refuse(kerr.InvalidRequest, "a binding has a key of up to %d bytes and arguments of up to %d", MaxQueueName, MaxArguments)
	}
	next := *x
	if next.Bindings = x.Bindings.with(&b); next.Bindings.Len() == x.Bindings.Len() {
		return nil, nil
	}
	if img.inCluster(img.BindingCount, img.tallies.bindings.all.count) >= MaxBindings {
		return nil, refuse(kerr.PolicyViolation, "the cluster has %d bindings, which is the limit", MaxBindings)
	}
	if err := img.checkRoom(stockBindings, c.Source.VHost, amount{1, b.bytes()}); err != nil {
		return nil, err
	}
	e.putExchange(c.Source, &next)
	e.noteSource(c.Source, &b)
	img.countBinding(c.Source, &b, +1)
	return nil, nil
}

func (c Unbind) apply(e *edit) (any, error) {
	if e.img.storedBinding(c.Source, &c.Binding) != nil {
		e.img.removed = e.img.Version
	}
	e.unbind(c.Source, &c.Binding, func(b *Binding) bool { return *b == c.Binding })
	return nil, nil
}

func (i *Image) noExchange(x QueueName) error {
	return refuse(kerr.ResourceNotFound, "no exchange '%s' in vhost '%s'", x.Name, x.VHost)
}

// IsBound reports whether an exchange has a binding to a topic.
func (i *Image) IsBound(t *Topic) bool { return len(i.sources.Get(target{topic: t.ID})) > 0 }

// noteSource records in e.img.sources that an exchange has a binding to b's target, so that deleting the target can
// find the binding.
func (e *edit) noteSource(source QueueName, b *Binding) {
	to := b.target(source.VHost)
	old := e.img.sources.Get(to)
	if !slices.Contains(old, source) {
		e.img.sources.Set(to, append(slices.Clip(old), source))
	}
}

// forgetSource undoes noteSource once the source exchange has no more bindings to b's target.
func (e *edit) forgetSource(source QueueName, b *Binding) {
	to := b.target(source.VHost)
	if !slices.Contains(e.img.sources.Get(to), source) {
		return
	}
	if x := e.img.exchanges.Get(source); x != nil && x.Bindings.hasTarget(to) {
		return
	}
	rest := slices.DeleteFunc(slices.Clone(e.img.sources.Get(to)), func(s QueueName) bool { return s == source })
	if len(rest) > 0 {
		e.img.sources.Set(to, rest)
	} else {
		e.img.sources.Delete(to)
	}
}

func (e *edit) putExchange(name QueueName, x *Exchange) {
	if old := e.img.exchanges.Get(name); old != nil {
		e.img.tallies.exchanges.add(name.VHost, old.bytes(name.Name), -1)
	}
	if x == nil || predeclared[name.Name] != nil && x.Bindings.Len() == 0 {
		e.img.exchanges.Delete(name)
		return
	}
	if x.compiled != nil {
		x.compiled = x.compiled.next()
	} else {
		x.compiled = &compiled{}
		x.created = e.img.Version
	}
	e.img.exchanges.Set(name, x)
	e.img.tallies.exchanges.add(name.VHost, x.bytes(name.Name), +1)
}

// unbind removes bindings of an exchange (see Bindings.without). An auto-delete exchange is deleted with its last
// binding.
func (e *edit) unbind(source QueueName, from *Binding, remove func(*Binding) bool) {
	x := e.img.exchanges.Get(source)
	if x == nil {
		return
	}
	next := *x
	var gone []*Binding
	if next.Bindings, gone = x.Bindings.without(from, remove); len(gone) == 0 {
		return
	}
	for _, b := range gone {
		e.img.countBinding(source, b, -1)
	}
	e.putExchange(source, &next)
	e.forgetSource(source, gone[0]) // all removed bindings have the same target
	if next.AutoDelete && next.Bindings.Len() == 0 {
		e.dropExchange(source)
	}
}

// dropExchange removes an exchange and the bindings from and to it.
func (e *edit) dropExchange(name QueueName) {
	x := e.img.exchanges.Get(name)
	e.img.removed = e.img.Version
	e.putExchange(name, nil)
	for b := range x.Bindings.All() {
		e.forgetSource(name, b)
		e.img.countBinding(name, b, -1)
	}
	e.unbindTarget(target{exchange: name})
}

// unbindTarget removes all bindings to a deleted target.
func (e *edit) unbindTarget(to target) {
	for _, source := range e.img.sources.Get(to) {
		e.unbind(source, to.first(), func(b *Binding) bool { return b.target(source.VHost) == to })
	}
}
