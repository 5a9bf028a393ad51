package recordio

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/textfile"
)

func newLineSource(c *cli.Context, template kgo.Record, encoders Encoders) (Source, error) {
	separator := c.String("key-separator")
	if !c.IsSet("delimiter") { // A line contains no line ends, so \n and \r stand for themselves.
		separator = strings.NewReplacer(`\n`, `\x5cn`, `\r`, `\x5cr`).Replace(separator)
	}
	separator = unescape(separator)
	if c.IsSet("key") && separator != "" {
		return nil, base.Usagef("--key and --key-separator cannot be combined")
	}
	delimiter, encoding := cmp.Or(unescape(c.String("delimiter")), "\n"), c.String("encoding")
	switch {
	case c.IsSet("delimiter") && c.String("delimiter") == "":
		return nil, base.Usagef("--delimiter must not be empty; the argument - sends the whole input as one record")
	case strings.Contains(separator, delimiter):
		return nil, base.Usagef("--key-separator must not contain the delimiter of the records, %q", delimiter)
	case c.IsSet("key-separator") && separator == "":
		base.Notef(c, "warning: --key-separator is empty, and has no effect; for an equals sign, write -K '='")
	}
	if encoding == "" && (strings.Contains(delimiter, "\x00") || !utf8.ValidString(delimiter)) {
		encoding = textfile.Binary // Such a delimiter would mislead the detection of the encoding.
	}
	return &lineSource{
		template: template, encoding: encoding, separator: []byte(separator), delimiter: []byte(delimiter),
		null: c.Bool("null"), limit: c.Int("max-line-bytes"), encoders: encoders,
	}, nil
}

var escapes = regexp.MustCompile(`\\(?:[tnr0]|x[0-9A-Fa-f]{2})`)

// unescape replaces the escape sequences \t, \n, \r, \0 and \xHH with the bytes that they stand for, which are hard
// to type in a shell. It leaves everything else unchanged.
func unescape(s string) string {
	return escapes.ReplaceAllStringFunc(s, func(e string) string {
		switch e[1] {
		case 't':
			return "\t"
		case 'n':
			return "\n"
		case 'r':
			return "\r"
		case '0':
			return "\x00"
		}
		n, _ := strconv.ParseUint(e[2:], 16, 8)
		return string([]byte{byte(n)})
	})
}

// lineSource makes a record of each line. A line ends at the delimiter.
type lineSource struct {
	template  kgo.Record
	encoding  string
	separator []byte
	delimiter []byte
	null      bool
	limit     int
	encoders  Encoders

	lines   *bufio.Reader
	number  int
	blank   int   // number of the first trailing blank line, or 0
	notUTF8 error // describes the first line that is not valid UTF-8
	unsplit bool  // the input is a single record that contains line feeds
	onlyCR  bool  // the input is a single line that contains carriage returns
}

func (s *lineSource) Open(in io.Reader) error {
	decoded, err := textfile.NewReader(in, s.encoding)
	if isNotUTF8(err) {
		return fmt.Errorf("%w; %s, or send the bytes as they are with --encoding binary", err, encodingAdvice)
	}
	s.lines = bufio.NewReaderSize(decoded, 256<<10)
	return err
}

func (s *lineSource) Next() (Item, error) {
	for {
		line, err := s.readLine()
		item := itemOnLine(s.number+1, line)
		if err != nil {
			return item, err
		}
		s.number++
		blank := len(bytes.TrimSpace(line)) == 0
		if blank && (len(s.separator) > 0 || (s.encoders.value != nil && !s.null)) {
			continue // a blank line has neither key nor value
		}
		item.Record, item.Invalid = s.record(line)
		if item.Invalid == nil {
			s.inspect(line, blank)
		}
		return item, nil
	}
}

// inspect records the anomalies that Warning reports.
func (s *lineSource) inspect(line []byte, blank bool) {
	switch {
	case !blank:
		s.blank = 0
	case s.blank == 0 && s.number > 1:
		s.blank = s.number
	}
	s.onlyCR = s.number == 1 && s.textLines() && bytes.IndexByte(line, '\r') >= 0
	if s.notUTF8 == nil && s.encoding == "" && !utf8.Valid(line) {
		s.notUTF8 = fmt.Errorf("line %d is not UTF-8", s.number)
	}
}

func (s *lineSource) Warning() string {
	switch {
	case s.unsplit:
		return fmt.Sprintf("the input does not contain the delimiter %q, and became one record", s.delimiter)
	case s.onlyCR:
		return "the input is one line that contains carriage returns, and became one record; if they are line ends, " +
			"convert them with tr '\\r' '\\n'"
	case s.blank > 0:
		return fmt.Sprintf("the input ends in blank lines: line %d and what follows became empty records", s.blank)
	case s.notUTF8 != nil && s.number > 1 && s.template.Topic != "": // Only produce has a topic, and takes files.
		return s.notUTF8.Error() + ", and was not converted; use --encoding to convert it, or name a binary file " +
			"as an argument to send it as one record"
	case s.notUTF8 != nil:
		return s.notUTF8.Error() + ", and was not converted; use --encoding to convert it"
	}
	return ""
}

func (s *lineSource) record(line []byte) (*kgo.Record, error) {
	r := s.template
	r.Value = line
	if len(s.separator) > 0 {
		key, value, ok := bytes.Cut(line, s.separator)
		if !ok {
			return nil, fmt.Errorf("there is no %q (--key-separator) in %q", s.separator, base.Truncate(string(line)))
		}
		r.Key, r.Value = key, value
	}
	if s.null && len(r.Value) == 0 {
		r.Value = nil
	}
	return &r, s.encoders.encode(&r)
}

// textLines reports whether the input is text with ordinary line ends, which may include a carriage return.
func (s *lineSource) textLines() bool {
	return s.encoding != textfile.Binary && string(s.delimiter) == "\n"
}

// readLine returns a copy of the next line without its delimiter. The last line needs none. Editors and echo end a text
// with a line end whatever the delimiter is, so that line end is not part of the last record.
func (s *lineSource) readLine() ([]byte, error) {
	var line []byte
	for {
		part, err := s.lines.ReadSlice(s.delimiter[len(s.delimiter)-1])
		if len(line)+len(part)-len(s.delimiter)-len("\r") > s.limit {
			return nil, errTooLong(s.limit)
		}
		line = append(line, part...)
		switch record, complete := bytes.CutSuffix(line, s.delimiter); {
		case complete && s.textLines():
			return bytes.TrimSuffix(record, []byte("\r")), nil
		case complete:
			return record, nil
		case err == nil, errors.Is(err, bufio.ErrBufferFull):
			continue
		case s.encoding != textfile.Binary:
			line = bytes.TrimSuffix(bytes.TrimSuffix(line, []byte("\n")), []byte("\r"))
		}
		if len(line) == 0 || !errors.Is(err, io.EOF) {
			return nil, err
		}
		s.unsplit = s.number == 0 && bytes.Contains(line, []byte("\n"))
		return line, nil
	}
}
