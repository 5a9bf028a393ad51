package rocketmq

import (
	"bytes"
	"iter"
)

// MaxProperties limits the encoded properties of a message. Clients read the length as a signed 16-bit number.
const MaxProperties = 1<<15 - 1

// Names of properties.
const (
	PropertyKeys    = "KEYS"
	PropertyGroup   = "__SHARDINGKEY" // the message group, within which an ordered consumer group keeps the order
	PropertyTags    = "TAGS"
	PropertyID      = "UNIQ_KEY"
	PropertyWait    = "WAIT"
	PropertyCluster = "CLUSTER"
	PropertyRegion  = "MSG_REGION"
	PropertyTrace   = "TRACE_ON"
)

const (
	endOfName  = 1
	endOfValue = 2
)

// Properties are the encoded properties of a message. If a name is repeated, the last value applies.
//
//	name, byte 1, value, byte 2, name, ...
type Properties []byte

// Cut returns the first property and the remaining ones. The name is empty if the first entry is not a property, which
// clients ignore.
func (p Properties) Cut() (name, value []byte, rest Properties) {
	entry, rest, _ := bytes.Cut(p, []byte{endOfValue})
	i := bytes.IndexByte(entry, endOfName)
	if i < 0 {
		return nil, nil, rest
	}
	return entry[:i:i], entry[i+1 : len(entry) : len(entry)], rest
}

// All iterates over the names and values, which alias p.
func (p Properties) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for rest := p; len(rest) > 0; {
			var name, value []byte
			name, value, rest = rest.Cut()
			if len(name) > 0 && !yield(name, value) {
				return
			}
		}
	}
}

// Get returns the value of a property without copying it, or nil.
func (p Properties) Get(name string) (last []byte) {
	for n, value := range p.All() {
		if string(n) == name {
			last = value
		}
	}
	return last
}

// Text returns the value of a property, or "".
func (p Properties) Text(name string) string { return string(p.Get(name)) }

// Without returns a copy that lacks the named properties.
func (p Properties) Without(names ...string) Properties {
	out := make(Properties, 0, len(p)+1)
next:
	for name, value := range p.All() {
		for _, unwanted := range names {
			if string(name) == unwanted {
				continue next
			}
		}
		out = AppendProperty(out, name, value)
	}
	return out
}

// With returns a copy in which a property has the given value.
func (p Properties) With(name, value string) Properties {
	return AppendProperty(p.Without(name), name, value)
}

// AppendProperty appends a property. Its name and value must be Encodable, and p must end with a complete property.
func AppendProperty[N, V string | []byte](p Properties, name N, value V) Properties {
	p = append(append(p, name...), endOfName)
	return append(append(p, value...), endOfValue)
}

// Encodable reports whether the bytes can be the name or the value of a property.
func Encodable(b []byte) bool {
	return bytes.IndexByte(b, endOfName) < 0 && bytes.IndexByte(b, endOfValue) < 0
}
