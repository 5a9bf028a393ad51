package router

import (
	"fmt"

	"github.com/balsa-broker/balsa/internal/filter"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/queue/message"
)

// Arguments that filter: of a binding, of a queue, and of a consumer of a stream.
const (
	SQLArgument  = "x-filter-sql"  // a condition over the properties of messages
	TagsArgument = "x-filter-tags" // "a || b"
)

// Filters says whether arguments ask for a filter.
func Filters(arguments wire.Table) bool {
	_, sql := arguments[SQLArgument]
	_, tags := arguments[TagsArgument]
	return sql || tags
}

// Filter lets some messages through.
type Filter struct {
	f      *filter.Filter
	fields message.Fields
	get    func(string) filter.Value
}

// NewFilter makes the filter that a client's arguments ask for, and returns nil if they ask for none. It refuses an expression that is
// too expensive. The filter is used by one goroutine at a time.
func NewFilter(arguments wire.Table) (*Filter, error) {
	f, err := CompileFilter(arguments)
	if f == nil {
		return nil, err
	}
	if err := f.CheckCost(); err != nil {
		return nil, fmt.Errorf("invalid %s: %w", SQLArgument, err)
	}
	return Matcher(f), nil
}

// Matcher returns a Filter for a compiled expression, or nil for nil. It is used by one goroutine at a time.
func Matcher(f *filter.Filter) *Filter {
	if f == nil {
		return nil
	}
	x := &Filter{f: f}
	x.get = valueOf(&x.fields)
	return x
}

// CompileFilter compiles the expression that the arguments have. It returns nil if they have none.
func CompileFilter(arguments wire.Table) (*filter.Filter, error) {
	sql, bySQL := arguments[SQLArgument]
	tags, byTags := arguments[TagsArgument]
	name, value, compile := SQLArgument, sql, filter.SQL
	switch {
	case !Filters(arguments):
		return nil, nil
	case bySQL && byTags:
		return nil, fmt.Errorf("%s and %s exclude each other", SQLArgument, TagsArgument)
	case byTags:
		name, value, compile = TagsArgument, tags, filter.Tags
	}
	text, ok := value.(string)
	if !ok {
		return nil, fmt.Errorf("invalid %s '%v': a text is expected", name, value)
	}
	f, err := compile(text)
	if err != nil {
		return nil, fmt.Errorf("invalid %s: %w", name, err)
	}
	return f, nil
}

// Match says whether m comes through.
func (f *Filter) Match(m *message.Message) bool {
	f.fields.Read(m)
	return f.f.Match(f.get)
}

func valueOf(fields *message.Fields) func(string) filter.Value {
	return func(name string) filter.Value {
		text, ok := fields.Get(name)
		if !ok {
			return filter.Value{}
		}
		return filter.Text(text)
	}
}

// passes says whether a binding's filter lets the message of this run through.
func (r *run) passes(f *filter.Filter) bool {
	if r.get == nil {
		fields := &message.Fields{}
		fields.Read(r.m)
		r.get = valueOf(fields)
	}
	return f.Match(r.get)
}
