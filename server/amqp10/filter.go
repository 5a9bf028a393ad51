package amqp10

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/filter"
	wire "github.com/balsa-broker/balsa/protocol/amqp10"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// The descriptors of RabbitMQ's own filters.
const (
	offsetFilter     = "rabbitmq:stream-offset-spec"
	valueFilter      = "rabbitmq:stream-filter"
	unfilteredFilter = "rabbitmq:stream-match-unfiltered"
)

// The descriptors of a JMS selector.
const (
	selectorName = "apache.org:selector-filter:string"
	selectorCode = 0x468c00000004
)

// partitionFilter is the descriptor of the filter that selects one partition of a stream.
const partitionFilter = "balsa:stream-partition"

// maxConditions bounds the filters of a link, and the entries of one property filter.
const maxConditions = 16

type condition func(*wire.Message) bool

// applyFilters adds the filters of a source to a consumer. A filter that cannot be applied is refused, because the
// client would otherwise get messages that it has excluded.
func applyFilters(k *queue.Consume, filters wire.Value, isQueue bool) error {
	var conditions []condition
	var values map[string]bool
	unfiltered := false
	for key, entry := range filters.Entries() {
		descriptor, v := entry.Described()
		name := descriptor.Text()
		if descriptor == nil {
			name = key.Text()
		}

		switch {
		case entry.IsNull() || isEmptySelector(entry):
		case isQueue:
			return wire.Errorf(wire.NotImplemented,
				"'%s' is a queue, and only streams support filters and selectors", k.Queue)
		case name == offsetFilter:
			k.Arguments["x-stream-offset"] = argumentOf(v)
		case name == partitionFilter:
			k.Arguments["x-partition"] = argumentOf(v)
		case name == valueFilter && values == nil:
			values = map[string]bool{}
			for value := range v.Elements() {
				values[value.Text()] = true
			}
		case name == unfilteredFilter:
			unfiltered = v.IsTrue()
		case len(conditions) == maxConditions:
			return wire.Errorf(wire.InvalidField, "a link may have %d filters", maxConditions)
		default:
			c, err := conditionOf(key.Text(), entry)
			if err != nil {
				return err
			}
			conditions = append(conditions, c)
		}
	}
	if values != nil {
		conditions = append(conditions, func(m *wire.Message) bool {
			value := m.Annotations.Get("x-stream-filter-value").Bytes()
			return values[string(value)] || (unfiltered && len(value) == 0)
		})
	}
	if conditions != nil {
		matches := allOf(conditions)
		k.Filter = func(stored *message.Message) bool {
			var m wire.Message
			return m.Read(appendMessage(nil, &queue.Delivery{Message: *stored})) == nil && matches(&m)
		}
	}
	return nil
}

// isEmptySelector reports whether a filter is a JMS selector or an SQL filter without a condition.
func isEmptySelector(entry wire.Value) bool {
	descriptor, v := entry.Described()
	code, _ := descriptor.Uint()
	kind, _ := entry.Descriptor()
	isSelector := code == selectorCode || descriptor.Text() == selectorName || kind == wire.DescribesSQLFilter
	return isSelector && v.Type() == wire.TypeString && len(bytes.TrimSpace(v.Bytes())) == 0
}

func allOf(conditions []condition) condition {
	return func(m *wire.Message) bool {
		return !slices.ContainsFunc(conditions, func(c condition) bool { return !c(m) })
	}
}

// argumentOf converts the value of a filter to a consumer argument, which the queue engine validates.
func argumentOf(v wire.Value) any {
	n, isNumber := v.Int()
	switch {
	case v.Type() == wire.TypeTimestamp:
		return time.UnixMilli(n)
	case isNumber:
		return n
	}
	return v.Text()
}

func conditionOf(name string, entry wire.Value) (c condition, err error) {
	switch kind, v := entry.Descriptor(); kind {
	case wire.DescribesSQLFilter:
		c, err = sqlCondition(v.Text())
	case wire.DescribesPropertiesFilter:
		c, err = propertyCondition(v, propertyOf)
	case wire.DescribesApplicationPropertiesFilter:
		c, err = propertyCondition(v, applicationPropertyOf)
	default:
		return nil, wire.Errorf(wire.NotImplemented, "the filter %.100q is not supported", name)
	}
	if err != nil {
		return nil, wire.Errorf(wire.InvalidField, "invalid filter %.100q: %v", name, err)
	}
	return c, nil
}

// field reads one value of a message.
type field func(*wire.Message) wire.Value

var null wire.Value = wire.Append(nil, nil)

func propertyOf(name string) (field, error) {
	i := slices.Index(wire.PropertyNames[:], strings.ReplaceAll(name, "_", "-"))
	if i < 0 {
		return nil, fmt.Errorf("there is no property %.100q", name)
	}
	return func(m *wire.Message) wire.Value {
		if m.Properties[i] == nil {
			return null // Unlike an application property, it is never missing.
		}
		return m.Properties[i]
	}, nil
}

func applicationPropertyOf(name string) (field, error) {
	return func(m *wire.Message) wire.Value { return m.ApplicationProperties.Get(name) }, nil
}

func propertyCondition(wanted wire.Value, fieldOf func(string) (field, error)) (condition, error) {
	var conditions []condition
	for key, want := range wanted.Entries() {
		get, err := fieldOf(key.Text())
		if err != nil {
			return nil, err
		}
		conditions = append(conditions, func(m *wire.Message) bool { return matches(want, get(m)) })
	}
	if wanted.Type() != wire.TypeMap || len(conditions) > maxConditions {
		return nil, fmt.Errorf("a map with up to %d entries is expected", maxConditions)
	}
	return allOf(conditions), nil
}

// matches compares a value with that of a property filter. Null matches every value that is not missing. A string that
// starts with &p: is a prefix, one with &s: is a suffix, and && stands for &.
func matches(want, got wire.Value) bool {
	if want.IsNull() {
		return got != nil
	}
	if want.Type() != wire.TypeString || got.Bytes() == nil {
		a, b := valueOf(want), valueOf(got)
		return bytes.Equal(want, got) || filter.SameNumber(a, b) || (a != filter.Value{} && a == b)
	}

	switch text := want.Bytes(); {
	case bytes.HasPrefix(text, []byte("&p:")):
		return bytes.HasPrefix(got.Bytes(), text[3:])
	case bytes.HasPrefix(text, []byte("&s:")):
		return bytes.HasSuffix(got.Bytes(), text[3:])
	case bytes.HasPrefix(text, []byte("&&")):
		return bytes.Equal(got.Bytes(), text[1:])
	}
	return bytes.Equal(got.Bytes(), want.Bytes())
}

func sqlCondition(expression string) (condition, error) {
	f, err := filter.AMQPSQL(expression)
	if err != nil {
		return nil, err
	}
	fields := map[string]field{}
	for _, name := range f.Properties() {
		if fields[name], err = sqlField(name); err != nil {
			return nil, err
		}
	}
	return func(m *wire.Message) bool {
		return f.Match(func(name string) filter.Value { return valueOf(fields[name](m)) })
	}, f.CheckCost()
}

// defaultPriority is the priority of a message without one.
var defaultPriority wire.Value = wire.Append(nil, uint8(4))

func sqlField(name string) (field, error) {
	switch section, rest, _ := strings.Cut(name, "."); {
	case rest == "":
	case section == "p" || section == "properties":
		return propertyOf(rest)
	case section == "a" || section == "application_properties":
		return applicationPropertyOf(rest)
	case section == "m" || section == "message_annotations":
		return func(m *wire.Message) wire.Value { return m.Annotations.Get(rest) }, nil
	case section != "h" && section != "header":
	case rest != "priority":
		return nil, errors.New("of the header, only the priority can be used")
	default:
		return func(m *wire.Message) wire.Value {
			if m.Priority == nil {
				return defaultPriority
			}
			return m.Priority
		}, nil
	}
	return applicationPropertyOf(name)
}

func valueOf(v wire.Value) filter.Value {
	if n, ok := v.Int(); ok {
		return filter.Int(n)
	}
	if f, ok := v.Float(); ok {
		return filter.Float(f)
	}
	if text := v.Printed(); text != nil {
		return filter.Text(string(text))
	}
	if v.Type() == wire.TypeBool {
		return filter.Bool(v.IsTrue())
	}
	return filter.Value{}
}
