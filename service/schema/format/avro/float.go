package avro

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

// nonFinite returns the JSON string for a float that is no JSON number, and nothing for other floats.
func nonFinite(f float64) string {
	switch {
	case math.IsNaN(f):
		return `"NaN"`
	case math.IsInf(f, 1):
		return `"Infinity"`
	case math.IsInf(f, -1):
		return `"-Infinity"`
	}
	return ""
}

func appendFloat(out []byte, f float64, bits int) []byte {
	if text := nonFinite(f); text != "" {
		return append(out, text...)
	}
	if abs := math.Abs(f); abs != 0 && (abs < 1e-6 || abs >= 1e21) {
		return strconv.AppendFloat(out, f, 'e', -1, bits)
	}
	return strconv.AppendFloat(out, f, 'f', -1, bits)
}

// extremeFloat reports whether a JSON number is near or beyond the ends of a float's range. There, strconv.ParseFloat
// can be hundreds of times slower.
func extremeFloat(number string, bits int) bool {
	if len(number) < 37 && !strings.ContainsAny(number, "eE") {
		return false
	}
	limit := int64(306)
	if bits == 32 {
		limit = 36
	}
	d := jsontree.ParseDecimal(number)
	magnitude := d.Exponent + int64(len(d.Digits))
	return magnitude < -limit || magnitude > limit
}

func (e *encoder) parseFloat(v jsontree.Value, bits int) (float64, bool) {
	text := v.Raw()
	switch {
	case text == `"NaN"`:
		return math.Float64frombits(0x7ff8 << 48), true // the NaN that Java writes
	case text == `"Infinity"` || text == `"-Infinity"`:
		text = v.Str()
	case v.Kind() == jsontree.String && e.inDefault:
		text = v.Str()
		e.steps += slowFloatSteps
	case v.Kind() != jsontree.Number:
		return 0, false
	case len(text) > 25 || extremeFloat(text, bits):
		e.steps += slowFloatSteps
	}
	f, err := strconv.ParseFloat(text, bits)
	return f, err == nil || (e.inDefault && errors.Is(err, strconv.ErrRange))
}

func (e *encoder) float(n *node, v jsontree.Value) (ok bool) {
	var f float64
	if n.kind == kindFloat {
		f, ok = e.parseFloat(v, 32)
		e.out = binary.LittleEndian.AppendUint32(e.out, math.Float32bits(float32(f)))
	} else {
		f, ok = e.parseFloat(v, 64)
		e.out = binary.LittleEndian.AppendUint64(e.out, math.Float64bits(f))
	}
	return ok
}

// fitsFloat reports whether v keeps its digits in 32 bits.
func (e *encoder) fitsFloat(v jsontree.Value) bool {
	e.steps += logicalSteps
	short, _ := e.parseFloat(v, 32)
	long, _ := e.parseFloat(v, 64)
	var a, b [32]byte
	return bytes.Equal(appendFloat(a[:0], short, 32), appendFloat(b[:0], long, 64))
}
