package avro

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// Unions and defaults can make the work for a value exponential, so it is counted. A step is the cost of one plain
// value, in time and in garbage.
const (
	maxSteps       = 12_000_000
	bytesPerStep   = 4
	pathSteps      = 8
	logicalSteps   = 16
	faultSteps     = 40
	slowFloatSteps = 400
)

// encoder converts JSON into Avro's binary encoding.
type encoder struct {
	out   []byte
	steps int
	// members is a stack with the values of the records that are being written, in the order of their fields.
	members []jsontree.Value
	// inDefault selects the notation of defaults, which has no logical types and no tags.
	inDefault bool
	// checking accepts any string for an enum, a fixed and bytes, as Java does when it checks defaults.
	checking bool
	// strict refuses an integer that is written like 2.0. refusedWhole is set when that has happened.
	strict, refusedWhole bool
}

// Encode writes a top-level bytes value without its length; see decodeBytes.
func (s *schema) Encode(json []byte, _ string) ([]byte, []int, error) {
	payload, err := s.encode(json)
	if err == nil && s.root.kind == kindBytes {
		_, size := binary.Varint(payload)
		payload = payload[size:]
		for s.root.logical != nil && beginsWithLength(payload) { // Extending its sign does not change a decimal.
			payload = append([]byte{byte(int8(payload[0]) >> 7)}, payload...)
		}
	}
	return payload, nil, err
}

// encode returns a payload in the encoding of Avro's specification.
func (s *schema) encode(json []byte) ([]byte, error) {
	v, err := jsontree.ParseValue(json)
	if err != nil {
		return nil, err
	}
	if err := textfile.CheckSurrogates(json); err != nil {
		return nil, err
	}
	e := encoder{out: make([]byte, 0, len(json)+headroomBytes)}
	if fault := e.value(s.root, v, 0); fault != nil {
		return nil, fault
	}
	return e.out, nil
}

func mismatch(n *node, v jsontree.Value) *explain.Fault {
	return explain.Faultf("expected %v, found %v", n, v)
}

func tooDeep() *explain.Fault {
	return explain.Faultf("the value has more than %d levels of nesting", format.MaxDepth)
}

func tooComplex() *explain.Fault { return explain.Faultf("the value is too large or too complex") }

func (e *encoder) exhausted() bool { return e.steps > maxSteps || len(e.out) > format.MaxDecodedBytes }

func (e *encoder) value(n *node, v jsontree.Value, depth int) *explain.Fault {
	e.steps++
	e.out = reserve(e.out)
	switch {
	case e.exhausted():
		return tooComplex()
	case n.kind == kindUnion:
		return e.union(n, v, depth)
	case accepts(n)&v.Kind() == 0:
		return mismatch(n, v)
	case v.Kind()&(jsontree.Array|jsontree.Object) == 0:
		e.steps += len(v.Raw()) / bytesPerStep
		if n.logical != nil && !e.inDefault {
			return e.logical(n, v)
		}
		return e.scalar(n, v)
	case depth >= format.MaxDepth:
		return tooDeep()
	case n.kind == kindRecord:
		base := len(e.members)
		fault := e.record(n, v, depth+1)
		e.members = e.members[:base]
		return fault
	}
	return e.collection(n, v, depth+1)
}

func (e *encoder) scalar(n *node, v jsontree.Value) *explain.Fault {
	ok := true
	switch n.kind {
	case kindNull:
	case kindBoolean:
		e.out = append(e.out, 0)
		if v.Raw() == "true" {
			e.out[len(e.out)-1] = 1
		}
	case kindInt, kindLong:
		i, whole := e.integer(v)
		ok = whole && (n.kind == kindLong || i == int64(int32(i)))
		e.out = binary.AppendVarint(e.out, i)
	case kindFloat, kindDouble:
		ok = e.float(n, v)
	default:
		ok = v.Kind() == jsontree.String
		if ok && !e.checking {
			return e.text(n, v.Str())
		}
	}
	if !ok {
		return mismatch(n, v)
	}
	return nil
}

// integer also accepts whole numbers such as 2.0, which pandas writes for a column of integers with gaps.
func (e *encoder) integer(v jsontree.Value) (int64, bool) {
	const maxDigits = 19
	i, err := strconv.ParseInt(v.Raw(), 10, 64)
	if err == nil || e.inDefault || v.Kind() != jsontree.Number {
		return i, err == nil
	}
	e.steps += logicalSteps
	d := v.Decimal()
	if d.Exponent < 0 || int64(len(d.Digits))+d.Exponent > maxDigits {
		return 0, false
	}
	if e.strict {
		e.refusedWhole = true
		return 0, false
	}
	digits := "0" + d.Digits + strings.Repeat("0", int(d.Exponent))
	if d.Negative {
		digits = "-" + digits
	}
	i, err = strconv.ParseInt(digits, 10, 64)
	return i, err == nil
}

func (e *encoder) string(s string) { e.out = append(binary.AppendVarint(e.out, int64(len(s))), s...) }

// text writes the types whose values are JSON strings.
func (e *encoder) text(n *node, s string) *explain.Fault {
	switch n.kind {
	case kindString:
		e.string(s)
		return nil
	case kindEnum:
		i, ok := n.positions[s]
		if !ok {
			return explain.Faultf("%q is not a symbol of %v", s, n)
		}
		e.out = binary.AppendVarint(e.out, int64(i))
		return nil
	}
	size := utf8.RuneCountInString(s)
	if n.kind == kindBytes {
		e.out = binary.AppendVarint(e.out, int64(size))
	} else if size != n.size {
		return explain.Faultf("%v needs %d bytes, found %d", n, n.size, size)
	}
	for _, r := range s {
		if r > 0xff {
			return explain.Faultf("bytes are written as characters from U+0000 to U+00FF, found %U", r)
		}
		e.out = append(reserve(e.out), byte(r))
	}
	return nil
}

// collection writes an array or map as one block.
func (e *encoder) collection(n *node, v jsontree.Value, depth int) *explain.Fault {
	if count := v.Len(); count > 0 {
		e.steps += count / 2
		e.out = binary.AppendVarint(e.out, int64(count))
	}
	for i, item := range v.Items {
		if fault := e.value(n.element, item, depth); fault != nil {
			e.steps += pathSteps
			return fault.At(i)
		}
	}
	for key, member := range v.Members {
		e.steps += len(key) / bytesPerStep
		e.string(key)
		if fault := e.value(n.element, member, depth); fault != nil {
			e.steps += pathSteps
			return fault.In(key)
		}
	}
	e.out = append(e.out, 0)
	return nil
}

func (e *encoder) record(n *node, v jsontree.Value, depth int) *explain.Fault {
	base := len(e.members)
	if base+len(n.fields) > maxElements {
		e.steps += maxSteps
		return tooComplex()
	}
	e.steps += len(n.fields) / 8
	e.members = slices.Grow(e.members, len(n.fields))[:base+len(n.fields)]
	clear(e.members[base:])
	for key, member := range v.Members {
		e.steps += 1 + len(key)/bytesPerStep
		if i, ok := n.positions[key]; ok {
			e.members[base+i] = member
		} else if !e.inDefault {
			return explain.Faultf("unknown field of %v", n).In(key)
		}
	}
	for i := range n.fields {
		if fault := e.field(&n.fields[i], e.members[base+i], depth); fault != nil {
			e.steps += pathSteps
			return fault.In(n.fields[i].name)
		}
	}
	return nil
}

func (e *encoder) field(f *field, v jsontree.Value, depth int) *explain.Fault {
	switch {
	case v.Exists():
		return e.value(f.typ, v, depth)
	case !f.defaultValue.Exists():
		return explain.Faultf("missing, and the schema has no default")
	case e.inDefault:
		return e.value(f.typ, f.defaultValue, depth)
	}
	e.inDefault = true
	fault := e.value(f.typ, f.defaultValue, depth)
	e.inDefault = false
	if fault != nil && !e.exhausted() {
		return explain.Faultf("missing, and its default is invalid: %v", fault)
	}
	return fault
}
