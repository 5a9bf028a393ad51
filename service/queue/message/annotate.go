package message

import (
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/protocol/amqp10"
)

// Annotate adds the annotations that AMQP 1.0 receivers have given the message. The values are in that protocol's
// encoding. It replaces the message's slices instead of modifying them.
func (m *Message) Annotate(annotations map[string]string) {
	if len(annotations) == 0 {
		return
	}
	s := amqp10.Stored{Properties: m.Properties, Sections: m.Sections}.Annotate(func(yield func(string, []byte) bool) {
		for _, name := range slices.Sorted(maps.Keys(annotations)) {
			if !yield(name, []byte(annotations[name])) {
				return
			}
		}
	})
	m.Properties, m.Sections = s.Properties, s.Sections
}
