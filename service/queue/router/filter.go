package router

import (
	"fmt"

	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// Filter arguments of bindings, queues and stream consumers.
const (
	SQLArgument  = "x-filter-sql"  // a condition over the properties of messages
	TagsArgument = "x-filter-tags" // a list of tags, such as "a || b"
)

// Filters reports whether the arguments contain a filter.
func Filters(arguments fieldtable.Table) bool {
	_, sql := arguments[SQLArgument]
	_, tags := arguments[TagsArgument]
	return sql || tags
}

// Filter selects messages by an expression. It is not safe for concurrent use.
type Filter struct {
	f      *filter.Filter
	fields message.Fields
	get    func(string) filter.Value
}

// NewFilter returns the filter in a client's arguments, or nil if there is none. It rejects an expression that is too
// expensive to evaluate.
func NewFilter(arguments fieldtable.Table) (*Filter, error) {
	f, err := CompileFilter(arguments)
	if f == nil {
		return nil, err
	}
	if err := f.CheckCost(); err != nil {
		return nil, fmt.Errorf("invalid %s: %w", SQLArgument, err)
	}
	return Matcher(f), nil
}

// Matcher returns a Filter for a compiled expression, or nil if f is nil.
func Matcher(f *filter.Filter) *Filter {
	if f == nil {
		return nil
	}
	x := &Filter{f: f}
	x.get = valueOf(&x.fields)
	return x
}

// CompileFilter compiles the filter expression in the arguments. It returns nil if there is none.
func CompileFilter(arguments fieldtable.Table) (*filter.Filter, error) {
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

// Match reports whether m passes the filter.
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

// passes reports whether the message passes a binding's filter.
func (r *run) passes(f *filter.Filter) bool {
	if r.get == nil {
		fields := &message.Fields{}
		r.varies = true
		fields.Read(r.m)
		r.get = valueOf(fields)
	}
	return f.Match(r.get)
}
