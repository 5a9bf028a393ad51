// Package recordio turns input into records, prints records, and resolves positions to offsets. The commands for
// topics, queues and benchmarks share it. It defines no commands.
package recordio

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// Source turns an input into records.
type Source interface {
	// Open is called once, before Next.
	Open(in io.Reader) error
	// Next returns an item that the caller owns, or io.EOF. After any other error, the item has only its place, and
	// the rest of the input cannot be read.
	Next() (Item, error)
	// Warning returns a warning about the input, to be printed when the command ends, or "".
	Warning() string
}

// Table is a Source whose items can be read again only below its header.
type Table interface {
	// Header may be called concurrently with Next.
	Header() string
}

// Item is the part of an input that describes one record.
type Item struct {
	At      Place
	After   Place  // the earliest place at which the next item can begin
	Text    []byte // nil for a whole file
	Record  *kgo.Record
	Invalid error // If set, Text describes no valid record.
	Origin  Origin
}

// Origin is where an exported record was stored. Its topic is empty for other records.
type Origin struct {
	Topic  string
	Offset int64
}

// Place identifies an item by the line on which it begins. A source without lines numbers its items from 1 instead.
type Place struct {
	Line  int
	Index int // the number of earlier items that begin on this line, which only JSON allows
}

func (p Place) Before(q Place) bool { return cmp.Or(p.Line-q.Line, p.Index-q.Index) < 0 }

func (p Place) String() string {
	if p.Index > 0 {
		return fmt.Sprintf("%d+%d", p.Line, p.Index)
	}
	return strconv.Itoa(p.Line)
}

func itemOnLine(line int, text []byte) Item {
	return Item{At: Place{Line: line}, After: Place{Line: line + 1}, Text: text}
}

// NewSource returns the source that the flags and the FILE arguments describe.
func NewSource(c *cli.Context, template kgo.Record, files []string, encoders Encoders) (Source, error) {
	format := c.String("input")
	if flag := firstSet(c, "key-column", "value-column", "header-column"); flag != "" && format != "csv" {
		return nil, base.Usagef("--%s needs --input csv", flag)
	}
	if name := c.String("encoding"); name != "" && name != textfile.Binary {
		if _, err := textfile.Named(name); err != nil {
			return nil, base.Usagef("--encoding: %v", err)
		}
	}
	switch {
	case len(files) > 0:
		return newFileSource(c, template, files, encoders)
	case format == "lines" || !c.IsSet("input"):
		return newLineSource(c, template, encoders)
	case format == "csv":
		return newCSVSource(c, template, encoders)
	case format != "json":
		return nil, base.Usagef("--input must be lines, json or csv, not %q", format)
	}
	if flag := firstSet(c, "key", "key-separator", "delimiter", "encoding"); flag != "" {
		return nil, base.Usagef("--%s applies to lines, not to --input json", flag)
	}
	return &jsonSource{
		template: template, spread: c.IsSet("partition"), null: c.Bool("null"), limit: c.Int("max-line-bytes"),
		encoders: encoders,
	}, nil
}

// firstSet returns the first of the flags that was given, or "".
func firstSet(c *cli.Context, flags ...string) string {
	for _, flag := range flags {
		if c.IsSet(flag) {
			return flag
		}
	}
	return ""
}

// RecordTemplate returns a record with the topic, partition, key and headers that the flags set for all records.
func RecordTemplate(c *cli.Context, topic string) (kgo.Record, error) {
	r := kgo.Record{Topic: topic, Partition: int32(c.Int("partition"))}
	for _, given := range c.StringSlice("header") {
		key, value, hasValue := strings.Cut(given, "=")
		h := kgo.RecordHeader{Key: key}
		switch {
		case key == "", !hasValue && (topic == "" || strings.Contains(key, ":")): // rpk and curl write KEY:VALUE.
			return r, base.Usagef("--header expects KEY=VALUE, got %q", given)
		case hasValue:
			h.Value = []byte(value)
		}
		r.Headers = append(r.Headers, h)
	}
	if c.IsSet("key") {
		r.Key = []byte(c.String("key"))
	}
	return r, nil
}

// EncodingFlag returns --encoding, which NewSource reads.
func EncodingFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "encoding", DefaultText: "UTF-8 or UTF-16",
		Usage: "encoding `NAME` of the input, such as windows-1252, or binary",
	}
}

const encodingAdvice = "name its encoding, as in --encoding windows-1252"

func isNotUTF8(err error) bool {
	_, ok := errors.AsType[*textfile.NotUTF8](err)
	return ok
}

func errTooLong(limit int) error { return fmt.Errorf("longer than --max-line-bytes %d", limit) }
