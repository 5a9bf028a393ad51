package meta

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

func (SetExchange) kind() kind    { return kindSetExchange }
func (DeleteExchange) kind() kind { return kindDeleteExchange }
func (Bind) kind() kind           { return kindBind }
func (Unbind) kind() kind         { return kindUnbind }
func (SetPolicy) kind() kind      { return kindSetPolicy }
func (SetVHost) kind() kind       { return kindSetVHost }

func (c SetExchange) encode(w *writer)    { w.queueName(c.Name); w.exchange(&c.Exchange) }
func (c DeleteExchange) encode(w *writer) { w.queueName(c.Name); w.bool(c.IfUnused) }
func (c Bind) encode(w *writer)           { w.queueName(c.Source); w.binding(&c.Binding) }
func (c Unbind) encode(w *writer)         { Bind(c).encode(w) }
func (c SetPolicy) encode(w *writer)      { w.queueName(c.Name); w.policy(&c.Policy) }
func (c SetVHost) encode(w *writer)       { w.string(c.Name); w.bool(c.Exists) }

func (r *reader) bind() Bind { return Bind{Source: r.queueName(), Binding: r.binding()} }

func (w *writer) queueName(q QueueName) {
	w.string(q.VHost)
	w.string(q.Name)
}

func (r *reader) queueName() QueueName { return QueueName{VHost: r.string(), Name: r.string()} }

// Flags of an exchange.
const (
	exchangeDurable    = 1
	exchangeAutoDelete = 2
	exchangeInternal   = 4
)

// exchange writes the type, the flags and the arguments.
func (w *writer) exchange(x *Exchange) {
	w.string(x.Type)
	w.flags(x.Durable, x.AutoDelete, x.Internal)
	w.string(x.Arguments)
}

func (r *reader) exchange() Exchange {
	x := Exchange{Type: r.string()}
	flags := r.Byte()
	if flags > exchangeDurable|exchangeAutoDelete|exchangeInternal {
		r.fail("exchange flags")
	}
	x.Durable, x.AutoDelete, x.Internal = flags&exchangeDurable != 0, flags&exchangeAutoDelete != 0, flags&exchangeInternal != 0
	x.Arguments = r.string()
	return x
}

// binding writes the name of the target exchange, the routing key and the arguments. If the target is a topic, the name
// is empty and is followed by the topic ID (16 bytes).
func (w *writer) binding(b *Binding) {
	w.string(b.Exchange)
	if b.Exchange == "" {
		w.b = append(w.b, b.Topic[:]...)
	}
	w.string(b.Key)
	w.string(b.Arguments)
}

func (r *reader) binding() Binding {
	b := Binding{Exchange: r.string()}
	if b.Exchange == "" {
		b.Topic = r.topicID()
	}
	b.Key, b.Arguments = r.string(), r.string()
	return b
}

func (w *writer) policy(p *QueuePolicy) {
	w.string(p.Pattern)
	w.string(p.ApplyTo)
	w.varint(int64(p.Priority))
	w.string(p.Definition)
}

func (r *reader) policy() QueuePolicy {
	return QueuePolicy{Pattern: r.string(), ApplyTo: r.string(), Priority: r.int32(), Definition: r.string()}
}

func compareQueueNames(a, b QueueName) int {
	return cmp.Or(strings.Compare(a.VHost, b.VHost), strings.Compare(a.Name, b.Name))
}

// amqp writes vhosts, exchanges by name, each with its bindings, and policies by name.
func (w *writer) amqp(img *Image) {
	writeList(w, slices.Sorted(maps.Keys(img.VHosts)), w.string)
	exchanges := maps.Collect(img.Exchanges())
	w.uvarint(uint64(len(exchanges)))
	for _, name := range slices.SortedFunc(maps.Keys(exchanges), compareQueueNames) {
		x := exchanges[name]
		w.queueName(name)
		w.exchange(x)
		w.uvarint(uint64(x.Bindings.Len()))
		for b := range x.Bindings.All() {
			w.binding(b)
		}
	}
	policies := img.Policies.Names()
	w.uvarint(uint64(len(policies)))
	for _, name := range policies {
		w.queueName(name)
		w.policy(img.Policies.Get(name))
	}
}

func (r *reader) amqp(img *Image) {
	for n := r.count(1); n > 0 && !r.Bad; n-- {
		if img.VHosts == nil {
			img.VHosts = map[string]struct{}{}
		}
		img.VHosts[r.string()] = struct{}{}
	}
	e := edit{img: img}
	for n := r.count(6); n > 0 && !r.Bad; n-- {
		name, x := r.queueName(), r.exchange()
		var last *Binding
		for left := r.count(3); left > 0; left-- {
			b := r.binding()
			if last != nil && compareBindings(last, &b) >= 0 {
				r.fail("order of bindings")
			}
			if r.Bad {
				return
			}
			x.Bindings.add(&b)
			e.noteSource(name, &b)
			img.countBinding(name, &b, +1)
			last = &b
		}
		e.putExchange(name, &x)
	}
	policies := &Policies{byName: map[QueueName]*QueuePolicy{}}
	for n := r.count(6); n > 0 && !r.Bad; n-- {
		name, p := r.queueName(), r.policy()
		policies.byName[name] = p.parsed()
		policies.count(name, &p, +1)
	}
	if len(policies.byName) > 0 {
		img.Policies = policies
	}
}
