package recordio

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

// RecordWriter returns the writer on which records and messages are printed. Files and pipes receive the exact bytes.
// On a terminal, control characters are escaped.
func RecordWriter(c *cli.Context) io.Writer {
	w := base.DataWriter(c.App.Writer)
	if styledFormat(c) {
		w = base.Unescaped(c.App.Writer) // RecordPrinter escapes the fields instead
	}
	return base.InterruptibleWriter(c, w)
}

// styledFormat reports whether the --format string itself contains control characters, such as color codes. Those come
// from the user and are not escaped.
func styledFormat(c *cli.Context) bool {
	format, err := formatter(c)
	if err != nil || base.JSONOutput(c) {
		return false
	}
	own := format(nil, &kgo.Record{})
	return !bytes.Equal(own, base.AppendEscaped(nil, own))
}

func escapedRecord(r *kgo.Record) *kgo.Record {
	escape := func(s string) string { return string(base.AppendEscaped(nil, []byte(s))) }
	e := *r
	e.Topic, e.Key, e.Value, e.Headers = escape(r.Topic), base.AppendEscaped(nil, r.Key), base.AppendEscaped(nil, r.Value), nil
	for _, h := range r.Headers {
		e.Headers = append(e.Headers, kgo.RecordHeader{Key: escape(h.Key), Value: base.AppendEscaped(nil, h.Value)})
	}
	return &e
}

// RecordPrinter returns a function that prints a record according to --format, or as one line of JSON with -o json.
func RecordPrinter(c *cli.Context, out *bufio.Writer, decoder *Decoder) (func(*kgo.Record) error, error) {
	if err := checkFormat(c); err != nil {
		return nil, err
	}
	if base.JSONOutput(c) {
		return (&jsonPrinter{out: out, decoder: decoder}).print, nil
	}
	format, err := formatter(c)
	if err != nil {
		return nil, err
	}
	escapeFields := styledFormat(c) && base.IsTerminal(c.App.Writer)
	showsKey, showsValue := shows(c, &kgo.Record{Key: []byte("k")}), shows(c, &kgo.Record{Value: []byte("v")})
	// %K is valid in both kinds of format. Only kcat's tells a null key from an empty one.
	hidesNull := strings.Contains(c.String("format"), "%K") && !shows(c, &kgo.Record{Key: []byte{}})
	var buf []byte
	return func(r *kgo.Record) error {
		if hidesNull && r.Key == nil {
			hidesNull = false
			base.Notef(c, "in this --format, %%K is 0 for a null key; it is -1 only beside kcat's %%s or %%S")
		}
		if decoder != nil {
			decoded := *r
			if showsKey {
				decoded.Key = decoder.Key(r).Or(r.Key)
			}
			if showsValue {
				decoded.Value = decoder.Value(r).Or(r.Value)
			}
			r = &decoded
		}
		if escapeFields {
			r = escapedRecord(r)
		}
		buf = format(buf[:0], r)
		_, err := out.Write(buf)
		return err
	}, nil
}

// shows reports whether --format prints any field that is set in r.
func shows(c *cli.Context, r *kgo.Record) bool {
	format, err := formatter(c) // A formatter counts its records for %i, so this must not be the one that prints.
	return err == nil && !bytes.Equal(format(nil, r), format(nil, &kgo.Record{}))
}

// jsonPrinter prints records in the form that balsa produce --input json reads. It is not safe for concurrent use.
type jsonPrinter struct {
	out     io.Writer
	decoder *Decoder
	line    JSONLine

	// Consecutive records often have the same timestamp, and formatting it costs as much as the rest of a short one.
	time     time.Time
	timeText []byte
}

func (p *jsonPrinter) print(r *kgo.Record) error {
	if p.timeText == nil || !r.Timestamp.Equal(p.time) {
		p.time = r.Timestamp
		p.timeText = r.Timestamp.UTC().AppendFormat(p.timeText[:0], "2006-01-02T15:04:05.000Z")
	}

	// The fields are in alphabetical order.
	l := &p.line
	if len(r.Headers) > 0 {
		l.objects("headers", len(r.Headers), func(i int) {
			l.Bytes("key", []byte(r.Headers[i].Key))
			l.Bytes("value", r.Headers[i].Value)
		})
	}
	l.Decoded("key", r.Key, p.decoder.Key(r))
	l.Int("leader_epoch", int64(r.LeaderEpoch))
	l.Int("offset", r.Offset)
	l.Int("partition", int64(r.Partition))
	l.Bytes("timestamp", p.timeText)
	l.Text("topic", r.Topic)
	l.Decoded("value", r.Value, p.decoder.Value(r))
	return l.End(p.out)
}
