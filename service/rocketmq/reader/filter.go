package reader

import (
	"strings"
	"sync"

	"github.com/balsa-broker/balsa/internal/filter"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// maxFilterBytes limits the cache of compiled filters, by the length of their expressions.
const maxFilterBytes = 1 << 20

// Filter selects messages by a list of tags or by an SQL condition. The zero value selects all messages.
type Filter struct {
	SQL        bool
	Expression string
}

// CheckFilter returns an error if a filter is invalid or too expensive.
func (r *Reader) CheckFilter(f Filter) error {
	_, err := r.filters.compile(f)
	return err
}

// CheckExactFilter is CheckFilter for clients that do not compare the tags again.
func (r *Reader) CheckExactFilter(f Filter) error {
	compiled, err := r.filters.compile(f)
	if compiled == nil && !f.SQL && strings.TrimSpace(f.Expression) != "" {
		_, err = filter.Tags(f.Expression)
	}
	return err
}

// filters caches compiled filters. Its methods may be called concurrently, and the zero value is empty.
type filters struct {
	mu       sync.Mutex // guards the fields below
	compiled map[Filter]*filter.Filter
	bytes    int
}

// compile returns nil for a filter that selects all messages.
func (x *filters) compile(f Filter) (*filter.Filter, error) {
	if !f.SQL && (f.Expression == "" || f.Expression == "*") {
		return nil, nil
	}
	x.mu.Lock()
	compiled, known := x.compiled[f]
	x.mu.Unlock()
	if known {
		return compiled, nil
	}
	compiled, err := compile(f)
	if err != nil {
		return nil, err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.compiled == nil || x.bytes > maxFilterBytes {
		x.compiled, x.bytes = map[Filter]*filter.Filter{}, 0
	}
	x.compiled[f] = compiled
	x.bytes += 64 + len(f.Expression)
	return compiled, nil
}

func compile(f Filter) (*filter.Filter, error) {
	if !f.SQL {
		return compileTags(f.Expression), nil
	}
	compiled, err := filter.SQL(plainSQL(f.Expression))
	if err != nil {
		return nil, err
	}
	return compiled, compiled.CheckCost()
}

// compileTags accepts any list, as RocketMQ does. If package filter cannot express the list, all messages are selected,
// and the client, which compares the tags again, drops the others.
func compileTags(list string) *filter.Filter {
	var tags []string
	for tag := range strings.SplitSeq(list, "||") {
		if strings.TrimSpace(tag) != "" {
			tags = append(tags, tag)
		}
	}
	compiled, _ := filter.Tags(strings.Join(tags, "||"))
	return compiled
}

// matches applies a filter to the properties that the client would receive.
func matches(f *filter.Filter, m *wire.Message) bool {
	return f == nil || f.Match(func(name string) filter.Value {
		if value := m.Properties.Get(name); value != nil {
			return filter.Text(string(value))
		}
		return filter.Value{}
	})
}
