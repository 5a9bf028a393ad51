package producer

import (
	"context"
	"encoding/binary"
	"errors"

	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/refusal"
	"github.com/balsa-broker/balsa/queue/router"
	"github.com/balsa-broker/balsa/schema/validate"
)

// CheckSchemas applies the schema rules of all targets to a client's message, which must not be stored in any of them
// after an error. It may wait for the registry. The error is a *refusal.Error.
func (s *Producers) CheckSchemas(ctx context.Context, to []router.Target, m *message.Message) error {
	img := s.Node.Image()
	var r validate.Record
	scanned := false
	for i := range to {
		t := &to[i]
		if t.Topic.HoldsRegistry() {
			return refusal.IfReadOnly(t.Topic)
		}
		if !validate.Applies(img, t.Topic) {
			continue
		}
		if !scanned {
			r, scanned = schemaParts(m), true
		}
		keyed := r
		if t.Keyed {
			keyed.Key = []byte(t.Key)
		}
		check := s.Schemas.Begin(img, t.Topic)
		check.Add(&keyed)
		if err := check.Wait(ctx); errors.Is(err, validate.ErrUnavailable) {
			return refusal.Errorf(refusal.Unavailable, "%v", err)
		} else if err != nil {
			return refusal.Errorf(refusal.Invalid, "%v", err)
		}
	}
	return nil
}

// CheckPublish returns the error that the schema rules would cause in Publish, and stores nothing.
func (s *Producers) CheckPublish(vhost string, m *message.Message) error {
	if err := s.AwaitLease(s.Ctx); err != nil {
		return err
	}
	list := targets.Get().(*[]router.Target)
	defer targets.Put(list)
	*list, _ = router.Route(s.Node.Image(), vhost, m, (*list)[:0]) // Publish reports the errors of routing
	defer clear(*list)
	return s.CheckSchemas(s.Ctx, *list, m)
}

// schemaParts returns the parts of a message that can name schemas, as its record will have them. The key is left out,
// because it depends on the target.
func schemaParts(m *message.Message) validate.Record {
	r := validate.Record{Value: m.Body}
	if m.Kafka != nil {
		for _, h := range m.Kafka.Headers {
			r.NoteHeader(h.Key, h.Value)
		}
		return r
	}
	if r.Value == nil { // AMQP has no null body
		r.Value = []byte{}
	}
	if len(m.Properties) < 2 || binary.BigEndian.Uint16(m.Properties)&(0x8000>>wire.Headers) == 0 {
		return r
	}
	scanned, _ := wire.ScanProperties(m.Properties) // front ends refuse malformed properties
	fieldtable.Each(scanned[wire.Headers], func(name, value []byte) bool {
		switch value[0] {
		case 'S', 'x':
			r.NoteHeader(name, value[1+4:])
		case 'F', 'A', 'V': // the record gets no such header
		default: // the text of a number or boolean never names a schema
			r.NoteHeader(name, []byte{})
		}
		return true
	})
	return r
}
