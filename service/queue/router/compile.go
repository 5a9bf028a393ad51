package router

import (
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/internal/persistent"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// exchange is the compiled, immutable form of an exchange and its bindings. It is built on first use after a change,
// or by Compile.
//
// An exchange may gain a binding for every client that connects. A new form therefore shares its tables with the
// previous form, and copies only the parts that lead to the added and removed bindings.
type exchange struct {
	kind      string
	alternate string // the argument alternate-exchange
	of        meta.Bindings
	version   version

	all      list                         // fanout, and the bindings of a headers exchange that have no condition
	byField  persistent.Map[field, list]  // headers
	byKey    persistent.Map[string, list] // direct
	patterns *node                        // topic; nil if there are no bindings
	hashed   hashTable                    // x-consistent-hash and x-local-random
}

// binding is a compiled binding: its destination, its filter and the source of the record key.
type binding struct {
	of       *meta.Binding
	exchange string
	topic    meta.TopicID
	source   keySource
	header   string // the header's name, if b.source is fromHeader
	filter   *filter.Filter
	matcher  *matcher // set only for a headers exchange
}

// Before orders bindings as the metadata does.
func (b *binding) Before(o *binding) bool { return b.of.Before(o.of) }

type keySource uint8

const (
	fromRoutingKey keySource = iota
	fromHeader
	noKey
)

// Arguments of bindings and exchanges that the router reads.
const (
	recordKeyArgument = "x-record-key"
	matchArgument     = "x-match"
	alternateArgument = meta.AlternateArgument

	DelayedTypeArgument = meta.DelayedTypeArgument
)

// Delayed is the type of exchanges that delay messages. They route like the type in their argument x-delayed-type.
const Delayed = meta.DelayedExchange

// Kind returns the type by which an exchange routes. For a delayed exchange, this is its x-delayed-type.
func Kind(x *meta.Exchange) string {
	if x.Type != Delayed {
		return x.Type
	}
	kind, _ := readArguments(x.Arguments)[DelayedTypeArgument].(string)
	return kind
}

// CheckBinding validates the arguments of a binding for an exchange of the given type.
func CheckBinding(kind string, arguments fieldtable.Table) error {
	if _, _, err := recordKeySource(arguments); err != nil {
		return err
	}
	if _, err := NewFilter(arguments); err != nil {
		return err
	}
	if kind == "headers" {
		_, err := matchKind(arguments)
		return err
	}
	return nil
}

func recordKeySource(arguments fieldtable.Table) (source keySource, header string, err error) {
	value, given := arguments[recordKeyArgument]
	text, _ := value.(string)
	header, isHeader := strings.CutPrefix(text, "header:")
	switch {
	case !given || text == "routing-key":
		return fromRoutingKey, "", nil
	case text == "none":
		return noKey, "", nil
	case isHeader && header != "":
		return fromHeader, header, nil
	}
	return 0, "", fmt.Errorf("invalid %s '%v': expected is routing-key, none or header:NAME", recordKeyArgument, value)
}

// compile builds the tables of an exchange. The argument `before` is the previous compiled form (an *exchange), or nil.
// The bindings were validated when they were created.
func compile(x *meta.Exchange, before any) any {
	kind := Kind(x)
	// A consistent hash exchange scores all its bindings for each message, so rebuilding it costs about as much as
	// routing one message.
	if old, ok := before.(*exchange); ok && old.kind == kind && kind != meta.HashExchange && kind != meta.RandomExchange {
		if added, removed, ok := x.Bindings.Changes(&old.of); ok {
			c := *old
			c.of, c.version, c.byKey = x.Bindings, old.version+1, old.byKey.Fork()
			c.byField = old.byField.Fork()
			for _, b := range removed {
				c.remove(b)
			}
			for _, b := range slices.Backward(added) {
				c.add(b)
			}
			return &c
		}
	}
	arguments := readArguments(x.Arguments)
	c := &exchange{kind: kind, of: x.Bindings}
	c.alternate, _ = arguments[alternateArgument].(string)
	c.hashed.source, _ = hashSourceOf(arguments)
	for b := range x.Bindings.All() {
		c.add(b)
	}
	return c
}

// Compile builds the tables of all exchanges that have changed, which the next messages would otherwise do.
func Compile(img *meta.Image) {
	for _, x := range img.Exchanges() {
		x.Compiled(compile)
	}
}

// add compiles a binding and adds it to the tables.
func (c *exchange) add(b *meta.Binding) {
	arguments := readArguments(b.Arguments)
	to := binding{of: b, exchange: b.Exchange, topic: b.Topic}
	to.source, to.header, _ = recordKeySource(arguments)
	to.filter, _ = CompileFilter(arguments)
	switch c.kind {
	case meta.HashExchange, meta.RandomExchange:
		c.hashed.add(to)
		return
	case "headers":
		to.matcher = newMatcher(arguments)
		c.addByHeaders(to)
		return
	}
	c.update(b.Key, func(l list) list { return l.with(c.version, to) })
}

// remove takes a binding out of the tables.
func (c *exchange) remove(b *meta.Binding) {
	if c.kind == "headers" {
		c.removeByHeaders(b)
		return
	}
	c.update(b.Key, func(l list) list { return l.without(c.version, b) })
}

// update replaces the list that holds the bindings with a key.
func (c *exchange) update(key string, change func(list) list) {
	switch c.kind {
	case "fanout":
		c.all = change(c.all)
	case "direct":
		if l := change(c.byKey.Get(key)); l.empty() {
			c.byKey.Delete(key)
		} else {
			c.byKey.Set(key, l)
		}
	case "topic":
		c.patterns = c.patterns.update(c.version, false, words(key), change)
	}
}

func readArguments(b string) fieldtable.Table {
	if b == "" {
		return nil
	}
	t, _, _ := fieldtable.Read([]byte(b))
	return t
}

// match follows the bindings that match the message.
func (c *exchange) match(r *run) {
	switch c.kind {
	case "fanout":
		r.follow(c.all, r.m.RoutingKey)
	case "headers":
		c.matchHeaders(r)
	case "direct":
		r.follow(c.byKey.Get(r.m.RoutingKey), r.m.RoutingKey)
		for _, key := range r.more {
			r.follow(c.byKey.Get(key), key)
		}
	case "topic":
		c.patterns.match(r, r.m.RoutingKey)
		for _, key := range r.more {
			c.patterns.match(r, key)
		}
	case meta.HashExchange:
		c.hashed.match(r)
	case meta.RandomExchange:
		c.hashed.pick(r)
	}
}

// recordKey returns the record key that the binding gives to the message. The argument `key` is the routing key that
// matched.
func (b *binding) recordKey(r *run, key string) (text string, keyed bool) {
	switch b.source {
	case fromHeader:
		r.varies = true
		return message.HeaderText(r.m.Properties, b.header)
	case noKey:
		return "", false
	}
	return key, key != ""
}
