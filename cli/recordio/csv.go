package recordio

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/service/schema/format"
)

// CSVFlags returns the flags that describe the columns of --input csv.
func CSVFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "key-column", Usage: "with CSV, take the key from this `COLUMN`"},
		&cli.StringFlag{
			Name: "value-column", DefaultText: "the row as JSON", Usage: "with CSV, take the value from this `COLUMN`",
		},
		&cli.StringSliceFlag{Name: "header-column", Usage: "with CSV, add this `COLUMN` as a header"},
	}
}

// csvSource makes a record of each row. The first row names the columns.
type csvSource struct {
	template   kgo.Record
	encoding   string
	key, value string // names of columns, or ""
	headers    []string
	null       bool
	limit      int
	encoders   Encoders

	rows    *csvRows
	header  string
	names   []string       // "" for a column without a name, which must stay empty
	members []string       // the name of each column in JSON
	fields  []format.Field // of each column
	columns map[string]int // indexes by name
	repeat  int            // the line of the first row that repeats the header, or 0
}

const headerAdvice = "the first row must name the columns, without a title above it"

func newCSVSource(c *cli.Context, template kgo.Record, encoders Encoders) (Source, error) {
	if flag := firstSet(c, "key-separator", "delimiter"); flag != "" {
		return nil, base.Usagef("--%s applies to lines; with --input csv, the separator is detected, and "+
			"--key-column selects the key", flag)
	}
	if c.IsSet("key") && c.IsSet("key-column") {
		return nil, base.Usagef("--key and --key-column cannot be combined")
	}
	for _, flag := range []string{"key-column", "value-column", "header-column"} {
		if c.IsSet(flag) && (c.String(flag) == "" || slices.Contains(c.StringSlice(flag), "")) {
			return nil, base.Usagef("--%s must not be empty", flag)
		}
	}
	return &csvSource{
		template: template, encoding: c.String("encoding"), null: c.Bool("null"), limit: c.Int("max-line-bytes"),
		key: c.String("key-column"), value: c.String("value-column"), headers: c.StringSlice("header-column"),
		encoders: encoders, columns: map[string]int{},
	}, nil
}

func (s *csvSource) Header() string { return s.rows.sepLine + s.header }

func (s *csvSource) Warning() string {
	var warnings []string
	if s.rows != nil && s.rows.guessed {
		warnings = append(warnings, fmt.Sprintf("the first row has several kinds of separator, and %q was assumed; "+
			"a first line such as sep=; names it", s.rows.reader.Comma))
	}
	switch {
	case s.repeat > 0 && len(s.names) > 1:
		warnings = append(warnings, fmt.Sprintf("line %d repeats the header; such lines were skipped", s.repeat))
	case s.repeat > 0:
		warnings = append(warnings, fmt.Sprintf("line %d equals the header, and was read as data", s.repeat))
	}
	if len(warnings) == 0 {
		return ""
	}
	return "warning: " + strings.Join(warnings, "; ")
}

func (s *csvSource) Open(in io.Reader) error {
	decoded, err := textfile.NewReader(in, s.encoding)
	if isNotUTF8(err) {
		return fmt.Errorf("%w; %s", err, encodingAdvice)
	} else if err != nil {
		return err
	}
	if s.rows, err = newCSVRows(decoded, s.limit); err != nil {
		return err
	}
	header, names, err := s.rows.next()
	s.header = string(header.Text)
	s.rows.width = len(names)
	if bytes.IndexByte(header.Text, 0) >= 0 {
		return errors.New("the input is binary; save a workbook as CSV first")
	}
	if err := cmp.Or(err, header.Invalid, s.nameColumns(names)); err != nil {
		return fmt.Errorf("line %s: %w", header.At, err)
	}
	return nil
}

func (s *csvSource) nameColumns(names []string) error {
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
		if _, twice := s.columns[names[i]]; twice {
			return fmt.Errorf("two columns have the name %q; %s", base.Truncate(names[i]), headerAdvice)
		}
		if names[i] != "" {
			s.columns[names[i]], s.names = i, names[:i+1]
		}
	}

	// The fields of a schema and the flags may name a column in another case.
	s.members = s.encoders.value.fieldNames(s.names)
	for _, name := range s.members {
		s.fields = append(s.fields, s.encoders.value.field(name))
	}
	for _, name := range append([]string{s.key, s.value}, s.headers...) {
		if _, ok := s.columns[name]; ok || name == "" {
			continue
		}
		s.columns[name] = slices.IndexFunc(names, func(column string) bool { return strings.EqualFold(column, name) })
		if s.columns[name] < 0 {
			return base.Usagef("there is no column %q in %q; %s", name, base.Truncate(strings.Join(s.names, ", ")),
				headerAdvice)
		}
	}
	return nil
}

func (s *csvSource) Next() (Item, error) {
	for {
		item, cells, err := s.rows.next()
		if err != nil {
			return item, err
		}

		// Files that were joined repeat their header. In a single column, it cannot be told from a value.
		repeated, reordered := s.matchHeader(item.Text, cells)
		if reordered {
			return item, errors.New("the row names the columns in another order; send each file separately")
		}
		if repeated {
			s.repeat = cmp.Or(s.repeat, item.At.Line)
		}
		if repeated && len(s.names) > 1 {
			continue
		}

		if item.Invalid == nil {
			item.Record, item.Invalid = s.record(cells)
		}
		return item, nil
	}
}

// matchHeader reports whether a row repeats the header or the line that names the separator, or else whether it has the
// header's names in another order.
func (s *csvSource) matchHeader(text []byte, cells []string) (repeated, reordered bool) {
	const byteOrderMark = "\uFEFF"
	text = bytes.TrimPrefix(text, []byte(byteOrderMark))
	if string(text) == s.header || (s.rows.sepLine != "" && string(bytes.Trim(text, `"`))+"\n" == s.rows.sepLine) {
		return true, false
	}

	// The same names can have other quotes and spaces.
	var names []string
	for _, cell := range cells {
		name := strings.TrimSpace(strings.TrimPrefix(cell, byteOrderMark))
		if name != "" && !slices.Contains(s.names, name) {
			return false, false
		}
		names = append(names, name)
	}
	if len(names) != len(s.names) {
		return false, false
	}
	if slices.Equal(names, s.names) {
		return true, false
	}
	return false, slices.Equal(slices.Sorted(slices.Values(names)), slices.Sorted(slices.Values(s.names)))
}

func (s *csvSource) record(cells []string) (*kgo.Record, error) {
	if len(cells) < len(s.names) {
		return nil, fmt.Errorf("the row has %s, but the first row has %d; if the separator is not %q, name it in a "+
			"first line such as sep=;", humanize.Plural(len(cells), "cell"), len(s.names), s.rows.reader.Comma)
	}
	for i, cell := range cells {
		if (i >= len(s.names) || s.names[i] == "") && hasText(cell) {
			return nil, fmt.Errorf("%q is in column %d, which has no name; %s, and a cell that contains %q needs "+
				"quotes", base.Truncate(cell), i+1, headerAdvice, s.rows.reader.Comma)
		}
	}
	r := s.template
	if key := cells[s.columns[s.key]]; s.key != "" && key != "" {
		r.Key = s.encoders.key.whole(key)
	}
	switch value := cells[s.columns[s.value]]; {
	case s.value == "":
		r.Value = s.object(cells)
	case value != "" || !s.null:
		r.Value = s.encoders.value.whole(value)
	}
	r.Headers = slices.Clip(r.Headers) // All records share the headers from --header.
	for _, name := range s.headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(cells[s.columns[name]])})
	}
	return &r, s.encoders.encode(&r)
}

// object returns a row as JSON, in the order of the columns.
func (s *csvSource) object(cells []string) []byte {
	b := []byte{'{'}
	for i, name := range s.members {
		if f := s.fields[i]; name == "" || (cells[i] == "" && !f.Text && !f.Nullable) {
			continue // The field gets its default, if it has one.
		}
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = append(appendString(b, name), ':')
		b = appendCell(b, cells[i], s.fields[i])
	}
	return append(b, '}')
}
