package avro

import (
	"encoding/binary"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
	"github.com/balsa-broker/balsa/service/schema/format/internal/jsontree"
)

type logicalKind uint8

const (
	logicalDecimal logicalKind = iota
	logicalUUID
	logicalDate
	logicalTime
	logicalTimestamp
)

const (
	// maxDecimalDigits limits the scale and the digits of a decimal, because its conversion is not linear.
	maxDecimalDigits = 1000
	maxDecimalBytes  = 416 // enough for maxDecimalDigits

	secondsPerDay = 24 * 60 * 60
	// RFC 3339 covers the years 0 to 9999.
	minUnixSeconds = -62167219200
	maxUnixSeconds = 253402300799

	timeLayout  = "15:04:05.999999999"
	localLayout = "2006-01-02T" + timeLayout
)

// logical is a logical type that changes the JSON form of values.
type logical struct {
	kind             logicalKind
	base             kind
	layout           string
	perSecond        int64
	precision, scale int
}

var logicalTypes = map[string]*logical{
	"uuid":                   {kind: logicalUUID, base: kindFixed},
	"date":                   {kind: logicalDate, base: kindInt, layout: time.DateOnly, perSecond: 1},
	"time-millis":            {kind: logicalTime, base: kindInt, layout: timeLayout, perSecond: 1e3},
	"time-micros":            {kind: logicalTime, base: kindLong, layout: timeLayout, perSecond: 1e6},
	"timestamp-millis":       {kind: logicalTimestamp, base: kindLong, layout: time.RFC3339Nano, perSecond: 1e3},
	"timestamp-micros":       {kind: logicalTimestamp, base: kindLong, layout: time.RFC3339Nano, perSecond: 1e6},
	"timestamp-nanos":        {kind: logicalTimestamp, base: kindLong, layout: time.RFC3339Nano, perSecond: 1e9},
	"local-timestamp-millis": {kind: logicalTimestamp, base: kindLong, layout: localLayout, perSecond: 1e3},
	"local-timestamp-micros": {kind: logicalTimestamp, base: kindLong, layout: localLayout, perSecond: 1e6},
	"local-timestamp-nanos":  {kind: logicalTimestamp, base: kindLong, layout: localLayout, perSecond: 1e9},
}

// logicalOf returns nil for an unknown or invalid logical type, which the specification says to ignore.
func logicalOf(n *node) *logical {
	label := n.source.Get("logicalType").Str()
	if l := logicalTypes[label]; l != nil && l.base == n.kind && (n.kind != kindFixed || n.size == len(uuid.Nil)) {
		return l
	}
	if label != "decimal" || (n.kind != kindBytes && n.kind != kindFixed) {
		return nil
	}
	precision, ok := natural(n.source.Get("precision"))
	scale := 0
	if v := n.source.Get("scale"); ok && v.Exists() {
		scale, ok = natural(v)
	}
	if !ok || precision == 0 || scale > min(precision, maxDecimalDigits) {
		return nil
	}
	if n.kind == kindFixed && (n.size > maxDecimalBytes || float64(precision) > float64(8*n.size-1)*math.Log10(2)) {
		return nil
	}
	return &logical{kind: logicalDecimal, precision: precision, scale: scale}
}

func (l *logical) toTime(i int64) (t time.Time, ok bool) {
	if l.kind == logicalDate {
		i *= secondsPerDay
	}
	t = time.Unix(i/l.perSecond, i%l.perSecond*(1e9/l.perSecond)).UTC()
	if l.kind == logicalTime {
		return t, i >= 0 && t.Unix() < secondsPerDay
	}
	return t, t.Unix() >= minUnixSeconds && t.Unix() <= maxUnixSeconds
}

// appendTime prints a date or time, or its number if the layout cannot express it.
func (l *logical) appendTime(out []byte, i int64) []byte {
	t, ok := l.toTime(i)
	if !ok {
		return strconv.AppendInt(out, i, 10)
	}
	return append(t.AppendFormat(append(out, '"'), l.layout), '"')
}

// logical prints a UUID or a decimal, which is a big-endian integer in two's complement.
func (d *decoder) logical(l *logical, data []byte) *explain.Fault {
	d.steps += logicalSteps + len(data)
	if l.kind == logicalUUID {
		d.name(uuid.UUID(data).String())
		return nil
	}
	if len(data) > maxDecimalBytes {
		return explain.Faultf("the decimal has more than %d digits", maxDecimalDigits)
	}
	i := new(big.Int).SetBytes(data)
	if len(data) > 0 && data[0] >= 0x80 {
		d.out = append(d.out, '-')
		i.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))), i)
	}
	digits := i.String()
	// Each place is a power of ten of the unscaled value.
	for place := max(len(digits)-1, l.scale); place >= 0; place-- {
		digit := byte('0')
		if place < len(digits) {
			digit = digits[len(digits)-1-place]
		}
		d.out = append(reserve(d.out), digit)
		if place == l.scale && place > 0 {
			d.out = append(d.out, '.')
		}
	}
	return nil
}

func (e *encoder) logical(n *node, v jsontree.Value) *explain.Fault {
	e.steps += logicalSteps
	switch {
	case len(v.Raw()) > 2*maxDecimalDigits:
		return explain.Faultf("%v is too long for its logical type", v)
	case n.logical.kind == logicalDecimal:
		return e.decimal(n, v)
	case n.logical.kind == logicalUUID:
		id, err := uuid.Parse(v.Str())
		if err != nil || !strings.EqualFold(id.String(), v.Str()) {
			return explain.Faultf("expected a UUID, found %v", v)
		}
		e.out = append(e.out, id[:]...)
		return nil
	case v.Kind() == jsontree.Number:
		return e.scalar(n, v)
	}
	return e.time(n.logical, v)
}

func (e *encoder) time(l *logical, v jsontree.Value) *explain.Fault {
	t, err := time.Parse(l.layout, v.Str())
	if err != nil {
		example := time.Date(2025, 12, 31, 23, 59, 0, 0, time.UTC).Format(l.layout)
		return explain.Faultf("expected a value such as %q, found %v", example, v)
	}
	if l.kind == logicalTime {
		t = t.AddDate(1970, 0, 0)
	}
	i := t.Unix()*l.perSecond + int64(t.Nanosecond())/(1e9/l.perSecond)
	if l.kind == logicalDate {
		i /= secondsPerDay
	}
	if back, _ := l.toTime(i); !back.Equal(t) {
		return explain.Faultf("%v exceeds the range or precision of its logical type", v)
	}
	e.out = binary.AppendVarint(e.out, i)
	return nil
}

// decimal writes a number, which may be in quotes. It never rounds.
func (e *encoder) decimal(n *node, v jsontree.Value) *explain.Fault {
	number := v
	if v.Kind() == jsontree.String {
		e.steps += faultSteps
		var err error
		if number, err = jsontree.ParseValue([]byte(v.Str())); err != nil || number.Kind() != jsontree.Number {
			return explain.Faultf("expected a decimal number, found %v", v)
		}
	}
	d, l := number.Decimal(), n.logical
	precision, zeros := min(l.precision, maxDecimalDigits), d.Exponent+int64(l.scale)
	if zeros < 0 || int64(len(d.Digits))+zeros > int64(precision) {
		return explain.Faultf("%v does not fit a decimal with precision %d and scale %d", v, precision, l.scale)
	}
	e.steps += len(d.Digits) + int(zeros)
	i, _ := new(big.Int).SetString("0"+d.Digits+strings.Repeat("0", int(zeros)), 10)
	if d.Negative {
		i.Sub(i, big.NewInt(1)) // -i has the inverted bits of i-1
	}
	size := n.size
	if n.kind == kindBytes {
		size = i.BitLen()/8 + 1
		e.out = binary.AppendVarint(e.out, int64(size))
	}
	e.steps += size / bytesPerStep
	for _, b := range i.FillBytes(make([]byte, size)) {
		if d.Negative {
			b = ^b
		}
		e.out = append(reserve(e.out), b)
	}
	return nil
}
