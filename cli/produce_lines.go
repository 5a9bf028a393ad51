package cli

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/text"
)

// source turns an input into records.
type source interface {
	// open is called once, before next.
	open(in io.Reader) error
	// next returns a record in memory of its own and the line where it begins; io.EOF is the end.
	next() (r *kgo.Record, line int, err error)
	// warning returns a warning about the input for the end of the command, or "".
	warning() string
}

// newSource returns the source that the flags describe.
func newSource(c *cli.Context, template kgo.Record) (source, error) {
	switch c.String("input") {
	case "lines":
		return newLineSource(c, template)
	case "json":
	default:
		return nil, usagef("--input is lines or json, not %q", c.String("input"))
	}
	for _, flag := range []string{"key", "key-separator", "null", "encoding"} {
		if c.IsSet(flag) {
			return nil, usagef("--%s is for lines; with --input json each record says it itself", flag)
		}
	}
	return &jsonSource{template: template, spread: c.IsSet("partition"), limit: c.Int("max-line-bytes")}, nil
}

// newLineSource returns the source that makes a record of each line.
func newLineSource(c *cli.Context, template kgo.Record) (source, error) {
	separator := unescape(c.String("key-separator"))
	if c.IsSet("key") && separator != "" {
		return nil, usagef("--key and --key-separator cannot be together: either all lines have one key, or each begins with its own")
	}
	if name := c.String("encoding"); name != "" && name != text.Binary {
		if _, err := text.Named(name); err != nil {
			return nil, usagef("--encoding: %v", err)
		}
	}
	return &lineSource{
		template: template, encoding: c.String("encoding"), separator: []byte(separator), null: c.Bool("null"), limit: c.Int("max-line-bytes"),
	}, nil
}

var escapes = regexp.MustCompile(`\\(?:t|0|x[0-9A-Fa-f]{2})`)

// unescape replaces \t, \0 and \x1f by the bytes that they stand for, which are hard to type in a shell. It keeps everything else.
func unescape(s string) string {
	return escapes.ReplaceAllStringFunc(s, func(e string) string {
		switch e[1] {
		case 't':
			return "\t"
		case '0':
			return "\x00"
		}
		n, _ := strconv.ParseUint(e[2:], 16, 8)
		return string([]byte{byte(n)})
	})
}

// lineSource makes a record of each line.
type lineSource struct {
	template  kgo.Record
	encoding  string
	separator []byte
	null      bool
	limit     int

	lines   *bufio.Reader
	number  int
	blank   int   // the first of the blank lines at the end so far
	notUTF8 error // the first line that is not UTF-8
	onlyCR  bool  // the only line holds carriage returns
}

func (s *lineSource) open(in io.Reader) error {
	decoded, err := text.NewReader(in, s.encoding)
	if _, ok := errors.AsType[*text.NotUTF8](err); ok {
		return fmt.Errorf("%w; name its encoding, as in --encoding windows-1252, or send the bytes as they are with --encoding binary", err)
	}
	s.lines = bufio.NewReaderSize(decoded, 256<<10)
	return err
}

func (s *lineSource) next() (*kgo.Record, int, error) {
	for {
		line, err := readLine(s.lines, s.limit)
		if errors.Is(err, io.EOF) {
			return nil, 0, err
		}
		s.number++
		if err != nil {
			return nil, s.number, err
		}
		blank := len(bytes.TrimSpace(line)) == 0
		if blank && len(s.separator) > 0 {
			continue // neither key nor value
		}
		s.inspect(line, blank)
		r, err := s.record(line)
		return r, s.number, err
	}
}

// inspect collects what note warns of.
func (s *lineSource) inspect(line []byte, blank bool) {
	switch {
	case !blank:
		s.blank = 0
	case s.blank == 0 && s.number > 1:
		s.blank = s.number
	}
	s.onlyCR = s.number == 1 && bytes.IndexByte(line, '\r') >= 0
	if s.notUTF8 == nil && s.encoding == "" && !utf8.Valid(line) {
		s.notUTF8 = fmt.Errorf("line %d is not UTF-8", s.number)
	}
}

func (s *lineSource) warning() string {
	switch {
	case s.onlyCR:
		return "the input is one line with carriage returns in it, and became one record; if these are its line ends: tr '\\r' '\\n'"
	case s.blank > 0:
		return fmt.Sprintf("the input ends in blank lines: line %d and what follows became empty records", s.blank)
	case s.notUTF8 != nil:
		return s.notUTF8.Error() + ", and was sent as it is; --encoding names another encoding"
	}
	return ""
}

func (s *lineSource) record(line []byte) (*kgo.Record, error) {
	r := s.template
	r.Value = line
	if len(s.separator) > 0 {
		key, value, ok := bytes.Cut(line, s.separator)
		if !ok {
			return nil, fmt.Errorf("there is no %q (--key-separator) in %q", s.separator, truncate(string(line)))
		}
		r.Key, r.Value = key, value
	}
	if s.null && len(r.Value) == 0 {
		r.Value = nil
	}
	return &r, nil
}

// truncate cuts a text for an error message.
func truncate(s string) string {
	const most = 60
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "..."
}

// readLine returns the next line without its end (\n or \r\n), in memory of its own; the last line needs no end.
func readLine(in *bufio.Reader, limit int) ([]byte, error) {
	var line []byte
	for {
		part, err := in.ReadSlice('\n')
		if len(line)+len(part) > limit+2 {
			return nil, fmt.Errorf("longer than --max-line-bytes %d", limit)
		}
		line = append(line, part...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF) && len(line) > 0, err == nil:
			line = bytes.TrimSuffix(line, []byte("\n"))
			return bytes.TrimSuffix(line, []byte("\r")), nil
		default:
			return nil, err
		}
	}
}
