package recordio

import (
	"encoding/binary"
	"regexp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// recordFormat appends a record in the layout of --format.
type recordFormat func([]byte, *kgo.Record) []byte

// kcatVerbs translates the verbs of kcat that have an equivalent of ours.
var kcatVerbs = strings.NewReplacer("%%", "%%", "%s", "%v", "%T", "%d")

// kcatFields implements the others.
var kcatFields = map[string]recordFormat{
	"%K": func(b []byte, r *kgo.Record) []byte { return strconv.AppendInt(b, kcatSize(r.Key), 10) },
	"%S": func(b []byte, r *kgo.Record) []byte { return strconv.AppendInt(b, kcatSize(r.Value), 10) },
	"%R": func(b []byte, r *kgo.Record) []byte {
		return binary.BigEndian.AppendUint32(b, uint32(kcatSize(r.Value)))
	},
	"%h": appendKcatHeaders,
}

var verbs = regexp.MustCompile(`%.(\{[^}]*\})?`)

// kcatFormat parses a layout as kcat does.
func kcatFormat(layout string) (recordFormat, error) {
	var parts []recordFormat
	var failure error
	addOurs := func(text string) {
		if text != "" && failure == nil {
			format, err := kgo.NewRecordFormatter(kcatVerbs.Replace(text))
			parts, failure = append(parts, format.AppendRecord), err
		}
	}
	done := 0
	for _, at := range verbs.FindAllStringIndex(layout, -1) {
		if field := kcatFields[layout[at[0]:at[1]]]; field != nil {
			addOurs(layout[done:at[0]])
			parts, done = append(parts, field), at[1]
		}
	}
	addOurs(layout[done:])
	return func(b []byte, r *kgo.Record) []byte {
		for _, part := range parts {
			b = part(b, r)
		}
		return b
	}, failure
}

func kcatSize(field []byte) int64 {
	if field == nil {
		return -1
	}
	return int64(len(field))
}

func appendKcatHeaders(b []byte, r *kgo.Record) []byte {
	for i, h := range r.Headers {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(append(b, h.Key...), '='), h.Value...)
		if h.Value == nil {
			b = append(b, "NULL"...)
		}
	}
	return b
}
