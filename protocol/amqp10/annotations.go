package amqp10

import (
	"bytes"
	"iter"
	"math"

	"github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/protocol/fieldtable"
)

// annotationSet collects annotations in order. A later value replaces an earlier one of the same name.
type annotationSet struct {
	list  Map
	index map[string]int
}

func (s *annotationSet) set(name string, value any) {
	if i, known := s.index[name]; known {
		s.list[i] = value
		return
	}
	if s.index == nil {
		s.index = map[string]int{}
	}
	s.list = append(s.list, Symbol(name), value)
	s.index[name] = len(s.list) - 1
}

func (s *annotationSet) setAll(annotations Value) {
	for key, v := range annotations.Entries() {
		s.set(key.Text(), v)
	}
}

// setHeaders converts the headers that the function `wanted` selects.
func (s *annotationSet) setHeaders(table []byte, wanted func(name []byte) bool) {
	fieldtable.Each(table, func(name, value []byte) bool {
		switch {
		case !wanted(name):
		case string(name) == "x-death":
			s.set("x-opt-deaths", deathsOf(fieldtable.DecodeValue(value)))
		case string(name) == "CC":
			s.set("x-cc", FromField(fieldtable.DecodeValue(value)))
		case !isAnnotation(name):
			s.set("x-opt-"+string(name), FromField(fieldtable.DecodeValue(value)))
		default:
			s.set(string(name), FromField(fieldtable.DecodeValue(value)))
		}
		return true
	})
}

// setByBroker reports whether the broker adds or changes a header after the message was converted.
func setByBroker(name []byte) bool {
	switch string(name) {
	case "x-death", "x-stream-offset", "x-kafka-partition", "x-delay",
		"balsa-deliver-at", "balsa-half-question", "balsa-redriven":
		return true
	}
	return bytes.HasPrefix(name, []byte("x-first-death-")) || bytes.HasPrefix(name, []byte("x-last-death-"))
}

// appendAnnotations appends the section with the message annotations. The argument `native` says that the headers were
// converted from AMQP 1.0, so that they need not be converted back.
func (d *Delivery) appendAnnotations(dst []byte, stored Value, p *amqp.Scanned, native bool) []byte {
	var s annotationSet
	if !native {
		s.setHeaders(p[amqp.Headers], func(name []byte) bool { return isAnnotation(name) || string(name) == "CC" })
		if kind := p[amqp.Type]; kind != nil {
			s.set("x-basic-type", string(kind))
		}
	}
	s.setAll(stored)
	s.setHeaders(p[amqp.Headers], setByBroker)

	const exchange, routingKey = "x-exchange", "x-routing-key"
	dst, at := beginItems(append(appendDescriptor(dst, DescribesMessageAnnotations), codeMap|wide))
	dst = appendVariable(appendVariable(dst, codeSymbol, exchange), codeString, validText(d.Exchange))
	dst = appendVariable(appendVariable(dst, codeSymbol, routingKey), codeString, validText(d.RoutingKey))
	count := 4
	for i := 0; i < len(s.list); i += 2 {
		if name := s.list[i]; name != Symbol(exchange) && name != Symbol(routingKey) {
			dst = Append(Append(dst, name), s.list[i+1])
			count += 2
		}
	}
	return endItems(dst, at, count)
}

// deathsOf converts the header x-death. That header has only the time of the first death for each queue and reason.
func deathsOf(header any) (deaths Maps) {
	entries, _ := header.([]any)
	for _, entry := range entries {
		t, _ := entry.(fieldtable.Table)
		reason, _ := t["reason"].(string)
		count, _ := fieldtable.Integer(t["count"])
		listed, _ := t["routing-keys"].([]any)
		keys := make(Strings, len(listed))
		for i := range listed {
			keys[i], _ = listed[i].(string)
		}
		death := Map{
			Symbol("queue"), FromField(t["queue"]), Symbol("reason"), Symbol(reason), Symbol("count"), uint64(count),
			Symbol("first-time"), FromField(t["time"]), Symbol("last-time"), FromField(t["time"]),
			Symbol("exchange"), FromField(t["exchange"]), Symbol("routing-keys"), keys,
		}
		if expiration, ok := t["original-expiration"].(string); ok {
			death = append(death, Symbol("ttl"), ttlOf(expiration))
		}
		deaths = append(deaths, death)
	}
	return deaths
}

// Annotate returns the message with further annotations, given as names and encoded values. Other protocols get them as
// headers. It ignores invalid values, the headers that the broker sets, and whatever would exceed MaxMetadata.
func (s Stored) Annotate(annotations iter.Seq2[string, []byte]) Stored {
	p, _ := amqp.ScanProperties(s.Properties)
	stored, original := s.split()
	var all, added annotationSet
	all.setAll(stored)
	table := make([]byte, 4, 256)
	for name, encoded := range annotations {
		v, _, err := ReadValue(encoded)
		if key := []byte(name); err == nil && isAnnotation(key) && !setByBroker(key) && len(key) <= math.MaxUint8 {
			all.set(name, v)
			added.set(name, nil)
			table = appendField(table, key, v)
		}
	}
	fieldtable.Each(p[amqp.Headers], func(name, value []byte) bool {
		if _, replaced := added.index[string(name)]; !replaced {
			table = append(fieldtable.AppendShort(table, name), value...)
		}
		return true
	})
	p[amqp.Headers] = endSized(table, 0)
	merged := Append(nil, all.list)
	if _, err := fieldtable.Skip(table); err == nil && max(len(table), len(merged)) <= MaxMetadata {
		s.Properties, s.Sections = p.Append(nil), append(appendPiece(nil, merged, nil), original...)
	}
	return s
}
