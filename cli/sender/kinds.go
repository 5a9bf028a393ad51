package sender

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/service/schema/frame"
)

// kind holds the properties by which compaction and schema validation accept or reject a record.
type kind struct {
	noKey, noValue bool
	key, value     frame.Ref
}

// maxKinds limits the records that are sent alone because of their kind. Any binary data can look like a schema ID.
const maxKinds = 32

// acceptedKinds lists the kinds of which the broker has stored a record. Learning them needs no permission to read the
// settings or the schemas.
type acceptedKinds []kind

func (a *acceptedKinds) include(r *kgo.Record) bool {
	return len(*a) == maxKinds || slices.Contains(*a, kindOf(r))
}

func (a *acceptedKinds) add(r *kgo.Record) {
	if !a.include(r) {
		*a = append(*a, kindOf(r))
	}
}

func kindOf(r *kgo.Record) kind {
	key, value := r.Key, r.Value
	for _, h := range r.Headers {
		switch h.Key {
		case frame.KeyHeader:
			key = h.Value
		case frame.ValueHeader:
			value = h.Value
		}
	}
	k := kind{noKey: r.Key == nil, noValue: r.Value == nil}
	k.key, _, _ = frame.Cut(key)
	k.value, _, _ = frame.Cut(value)
	return k
}
