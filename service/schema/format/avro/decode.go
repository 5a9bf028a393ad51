package avro

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// headroomBytes is enough for a number or a timestamp.
const headroomBytes = 64

// reserve doubles a buffer that is nearly full. The smaller steps of append would allocate five times the final size.
func reserve(out []byte) []byte {
	if cap(out)-len(out) >= headroomBytes || len(out) > format.MaxDecodedBytes {
		return out
	}
	return append(make([]byte, 0, min(2*len(out), format.MaxDecodedBytes)+2*headroomBytes), out...)
}

// decoder converts Avro's binary encoding into JSON. Every value adds to the output, so the limit on the output also
// ends arrays whose items take no input.
type decoder struct {
	in, out []byte
	steps   int
	trial   encoder // finds out whether a union needs a tag
}

func (s *schema) Decode(payload []byte, _ []int) (v format.Value, err error) {
	n := s.root
	if n.kind == kindBytes {
		return s.decodeBytes(payload)
	}
	if v.JSON, err = s.decode(payload); err != nil {
		return format.Value{}, err
	}
	if n.kind == kindUnion {
		branch, _ := binary.Varint(payload)
		n = n.union.branches[branch]
	}
	if n.named() {
		v.Message = n.name.String()
	}
	return v, nil
}

// decodeBytes decodes a top-level bytes value. Confluent's serializers for Java, Python and JavaScript omit its length,
// while that for Go and earlier versions of Balsa write it. A payload does not show which is the case, so the whole
// payload is preferred, because that reading loses nothing.
func (s *schema) decodeBytes(payload []byte) (v format.Value, err error) {
	v.JSON, err = s.decode(append(binary.AppendVarint(nil, int64(len(payload))), payload...))
	if !beginsWithLength(payload) {
		return v, err
	}
	if err == nil && s.root.logical != nil {
		_, err = s.encode(v.JSON) // Only encoding checks the precision of a decimal.
	}
	if err == nil {
		v.Warnings = []string{"the bytes may begin with their own length, which is decoded as part of the value; " +
			"it is not part of it if the producer writes a length"}
		return v, nil
	}

	// With its first bytes, the value exceeds a limit, such as the precision of a decimal.
	if v.JSON, err = s.decode(payload); err != nil {
		return format.Value{}, err
	}
	v.Warnings = []string{"the bytes are assumed to begin with their own length, which is not shown"}
	return v, nil
}

func beginsWithLength(payload []byte) bool {
	length, size := binary.Varint(payload)
	return size > 0 && length == int64(len(payload)-size)
}

// decode converts a payload in the encoding of Avro's specification.
func (s *schema) decode(payload []byte) ([]byte, error) {
	d := decoder{in: payload, out: make([]byte, 0, min(2*len(payload), format.MaxDecodedBytes)+2*headroomBytes)}
	fault := d.value(s.root, 0)
	switch {
	case d.full():
		return nil, jsontree.ErrTooLarge
	case fault != nil:
		return nil, fault
	case len(d.in) > 0:
		return nil, fmt.Errorf("the value ends after %d of %d bytes", len(payload)-len(d.in), len(payload))
	}
	return d.out, nil
}

func (d *decoder) full() bool { return len(d.out) > format.MaxDecodedBytes }

func truncated() *explain.Fault { return explain.Faultf("the payload ends too early") }

func (d *decoder) long() (int64, *explain.Fault) {
	i, size := binary.Varint(d.in)
	if size == 0 {
		return 0, truncated()
	}
	if size < 0 {
		return 0, explain.Faultf("the number has more than 64 bits")
	}
	d.in = d.in[size:]
	return i, nil
}

func (d *decoder) index(n *node, count int) (int, *explain.Fault) {
	i, fault := d.long()
	if fault == nil && (i < 0 || i >= int64(count)) {
		fault = explain.Faultf("%v has no index %d", n, i)
	}
	return int(i), fault
}

func (d *decoder) take(size int64) ([]byte, *explain.Fault) {
	if size < 0 {
		return nil, explain.Faultf("the length %d is negative", size)
	}
	if size > int64(len(d.in)) {
		return nil, truncated()
	}
	data := d.in[:size]
	d.in = d.in[size:]
	return data, nil
}

func (d *decoder) bytes() ([]byte, *explain.Fault) {
	size, fault := d.long()
	if fault != nil {
		return nil, fault
	}
	return d.take(size)
}

// block reads the number of items in the next block. A negative number is followed by the block's size.
func (d *decoder) block() (uint64, *explain.Fault) {
	count, fault := d.long()
	if count < 0 {
		count = -count
		_, fault = d.long()
	}
	return uint64(count), fault
}

func (d *decoder) name(s string) {
	d.out = append(d.out, '"')
	for _, r := range s {
		d.out = jsontree.AppendRune(reserve(d.out), r)
	}
	d.out = append(d.out, '"')
}

func (d *decoder) key(s string) {
	d.out = jsontree.Comma(d.out)
	d.name(s)
	d.out = append(d.out, ':')
}

func (d *decoder) value(n *node, depth int) *explain.Fault {
	if d.full() || d.steps > maxSteps {
		return tooComplex()
	}
	d.out = reserve(d.out)
	switch n.kind {
	case kindNull:
		d.out = append(d.out, "null"...)
		return nil
	case kindInt, kindLong:
		return d.integer(n)
	case kindBoolean, kindFloat, kindDouble:
		return d.fixedWidth(n.kind)
	case kindString, kindBytes, kindFixed:
		return d.text(n)
	case kindEnum:
		i, fault := d.index(n, len(n.symbols))
		if fault == nil {
			d.name(n.symbols[i])
		}
		return fault
	case kindUnion:
		return d.union(n, depth)
	}
	if depth >= format.MaxDepth {
		return tooDeep()
	}
	if n.kind == kindRecord {
		return d.record(n, depth+1)
	}
	return d.collection(n, depth+1)
}

func (d *decoder) integer(n *node) *explain.Fault {
	i, fault := d.long()
	switch {
	case fault != nil:
		return fault
	case n.kind == kindInt && i != int64(int32(i)):
		return explain.Faultf("%d is out of range for an int", i)
	case n.logical != nil:
		d.out = n.logical.appendTime(d.out, i)
	default:
		d.out = strconv.AppendInt(d.out, i, 10)
	}
	return nil
}

func (d *decoder) fixedWidth(k kind) *explain.Fault {
	data, fault := d.take([...]int64{kindBoolean: 1, kindFloat: 4, kindDouble: 8}[k])
	switch {
	case fault != nil:
		return fault
	case k == kindFloat:
		d.out = appendFloat(d.out, float64(math.Float32frombits(binary.LittleEndian.Uint32(data))), 32)
	case k == kindDouble:
		d.out = appendFloat(d.out, math.Float64frombits(binary.LittleEndian.Uint64(data)), 64)
	case data[0] > 1:
		return explain.Faultf("%d is not a boolean", data[0])
	default:
		d.out = strconv.AppendBool(d.out, data[0] == 1)
	}
	return nil
}

func (d *decoder) text(n *node) (fault *explain.Fault) {
	var data []byte
	if n.kind == kindFixed {
		data, fault = d.take(int64(n.size))
	} else {
		data, fault = d.bytes()
	}
	switch {
	case fault != nil:
		return fault
	case n.logical != nil:
		return d.logical(n.logical, data)
	case n.kind == kindString && !utf8.Valid(data):
		return explain.Faultf("the string is not valid UTF-8")
	}
	d.out = append(d.out, '"')
	for len(data) > 0 && !d.full() {
		r, size := rune(data[0]), 1
		if n.kind == kindString {
			r, size = utf8.DecodeRune(data)
		}
		d.out = jsontree.AppendRune(reserve(d.out), r)
		data = data[size:]
	}
	d.out = append(d.out, '"')
	return nil
}

func (d *decoder) record(n *node, depth int) *explain.Fault {
	d.out = append(d.out, '{')
	for i := range n.fields {
		f := &n.fields[i]
		d.key(f.name)
		if fault := d.value(f.typ, depth); fault != nil {
			return fault.In(f.name)
		}
	}
	d.out = append(d.out, '}')
	return nil
}

func (d *decoder) collection(n *node, depth int) *explain.Fault {
	brackets := "[]"
	if n.kind == kindMap {
		brackets = "{}"
	}
	d.out = append(d.out, brackets[0])
	for i := 0; ; {
		count, fault := d.block()
		if fault != nil || count == 0 {
			d.out = append(d.out, brackets[1])
			return fault
		}
		for range count {
			d.out = jsontree.Comma(d.out)
			if n.kind == kindMap {
				if fault := d.text(primitives["string"]); fault != nil {
					return fault.At(i)
				}
				d.out = append(d.out, ':')
			}
			if fault := d.value(n.element, depth); fault != nil {
				return fault.At(i)
			}
			i++
		}
	}
}
