package router

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/message"
)

// exchange is the compiled, immutable form of an exchange and its bindings. It is built on first use after a change.
//
// Building tables for many bindings takes milliseconds, and an exchange may gain a binding for every client that
// connects. The main tables are therefore reused. Added and removed bindings are stored separately, until there are so
// many that a full rebuild pays off.
type exchange struct {
	alternate string // the argument alternate-exchange
	main      *tables
	later     *tables                // bindings added since c.main was built; nil if there are none
	gone      map[*meta.Binding]bool // bindings in c.main that have since been removed
}

// tables index bindings in the form that the exchange type needs.
type tables struct {
	kind      string
	of        meta.Bindings
	all       []binding            // fanout
	byKey     map[string][]binding // direct
	patterns  *node                // topic
	byHeaders []matcher            // headers
	hashed    hashTable            // x-consistent-hash
}

// binding is a compiled binding: its destination, its filter and the source of the record key.
type binding struct {
	of       *meta.Binding
	exchange string
	topic    meta.TopicID
	source   keySource
	header   string // the header's name, if b.source is fromHeader
	filter   *filter.Filter
}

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
	c := &exchange{}
	c.alternate, _ = readArguments(x.Arguments)[alternateArgument].(string)
	kind := Kind(x)
	// A consistent hash exchange chooses among all its bindings, so they must be in one table.
	if old, ok := before.(*exchange); ok && old.main.kind == kind && kind != meta.HashExchange {
		// This limit on the number of changes balances the cost of frequent small rebuilds against the cost of rare
		// full rebuilds.
		limit := int(math.Sqrt(float64(2 * old.main.of.Len())))
		if added, removed, ok := x.Bindings.Changes(old.main.of, limit); ok {
			c.main = old.main
			if len(added) > 0 {
				c.later = newTables(kind, len(added), slices.Values(added))
			}
			for _, b := range removed {
				if c.gone == nil {
					c.gone = make(map[*meta.Binding]bool, len(removed))
				}
				c.gone[b] = true
			}
			return c
		}
	}
	c.main = newTables(kind, x.Bindings.Len(), x.Bindings.All())
	c.main.of = x.Bindings
	c.main.hashed.source, _ = hashSourceOf(readArguments(x.Arguments))
	return c
}

func newTables(kind string, count int, bindings iter.Seq[*meta.Binding]) *tables {
	t := &tables{kind: kind}
	switch kind {
	case "direct":
		t.byKey = make(map[string][]binding, count)
	case "topic":
		t.patterns = &node{}
	}
	for b := range bindings {
		arguments := readArguments(b.Arguments)
		to := binding{of: b, exchange: b.Exchange, topic: b.Topic}
		to.source, to.header, _ = recordKeySource(arguments)
		to.filter, _ = CompileFilter(arguments)
		switch kind {
		case "fanout":
			t.all = append(t.all, to)
		case "direct":
			t.byKey[b.Key] = append(t.byKey[b.Key], to)
		case "topic":
			leaf := t.patterns.at(b.Key)
			leaf.bindings = append(leaf.bindings, to)
		case "headers":
			t.byHeaders = append(t.byHeaders, newMatcher(arguments, to))
		case meta.HashExchange:
			t.hashed.add(to)
		}
	}
	return t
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
	r.gone = c.gone
	c.main.match(r)
	if c.later != nil {
		r.gone = nil
		c.later.match(r)
	}
}

func (c *tables) match(r *run) {
	switch c.kind {
	case "fanout":
		r.follow(c.all, r.m.RoutingKey)
	case "direct":
		r.follow(c.byKey[r.m.RoutingKey], r.m.RoutingKey)
		for _, key := range r.more {
			r.follow(c.byKey[key], key)
		}
	case "topic":
		c.patterns.match(r, r.m.RoutingKey)
		for _, key := range r.more {
			c.patterns.match(r, key)
		}
	case meta.HashExchange:
		c.hashed.match(r)
	case "headers":
		headers := r.readHeaders()
		for i := range c.byHeaders {
			if m := &c.byHeaders[i]; m.fits(headers) {
				r.follow(m.to[:], r.m.RoutingKey)
			}
		}
	}
}

// recordKey returns the record key that the binding gives to the message. The argument `key` is the routing key that
// matched.
func (b *binding) recordKey(r *run, key string) (text string, keyed bool) {
	switch b.source {
	case fromHeader:
		return message.HeaderText(r.m.Properties, b.header)
	case noKey:
		return "", false
	}
	return key, key != ""
}
