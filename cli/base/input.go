package base

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/text"
)

// Interruptible returns a reader that fails when ctx ends. A plain read from a terminal or a pipe would block the
// command until the next line arrives. The read happens in a background goroutine, which may stay blocked until the
// process exits.
func Interruptible(ctx context.Context, in io.Reader) io.Reader {
	r := &interruptibleReader{ctx: ctx, chunks: make(chan chunk)}
	go func() {
		for {
			b := make([]byte, 64<<10)
			n, err := in.Read(b)
			select {
			case r.chunks <- chunk{b[:n], err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return r
}

type chunk struct {
	data []byte
	err  error
}

type interruptibleReader struct {
	ctx    context.Context
	chunks chan chunk
	now    chunk
}

func (r *interruptibleReader) Read(p []byte) (int, error) {
	for len(r.now.data) == 0 {
		if r.now.err != nil {
			return 0, r.now.err
		}
		select {
		case r.now = <-r.chunks:
		case <-r.ctx.Done():
			return 0, context.Cause(r.ctx)
		}
	}
	n := copy(p, r.now.data)
	r.now.data = r.now.data[n:]
	return n, nil
}

// DecodeDocument decodes a JSON file that a person may have written. It rejects unknown fields, values of the wrong
// type and text after the end of the document. Errors include the line and column.
func DecodeDocument(b []byte, out any) error {
	b, err := text.Document(b)
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(out); err != nil {
		return WithLocation(b, err)
	}
	if rest := b[d.InputOffset():]; len(bytes.TrimSpace(rest)) > 0 {
		return fmt.Errorf("%s: unexpected text after the end of the document: %q",
			Location(b, len(b)-len(bytes.TrimLeft(rest, " \t\r\n"))), Truncate(strings.TrimSpace(string(rest))))
	}
	return nil
}

// WithLocation adds line and column to an error of encoding/json.
func WithLocation(b []byte, err error) error {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch name, unknown := strings.CutPrefix(err.Error(), "json: unknown field "); {
	case errors.Is(err, io.EOF):
		return errors.New("the file is empty")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%s: the file ends too early", Location(b, len(b)))
	case errors.As(err, &syntax):
		at := max(int(syntax.Offset)-1, 0)
		return fmt.Errorf("%s: %w%s", Location(b, at), err, syntaxHint(b, at))
	case errors.As(err, &kind):
		field := cmp.Or(kind.Field, "the document")
		return fmt.Errorf("%s: %s is a %s, and must be %s", Location(b, max(int(kind.Offset)-1, 0)), field, kind.Value, kindName(kind))
	case unknown:
		return fmt.Errorf("%s: the field %s is not known", Location(b, max(bytes.Index(b, []byte(name)), 0)), name)
	}
	return err
}

func kindName(e *json.UnmarshalTypeError) string {
	switch e.Type.Kind().String() {
	case "int", "int32", "int64", "float64":
		return "a whole number"
	case "slice":
		return "a list"
	case "struct", "map":
		return "an object"
	}
	return "a " + e.Type.String()
}

// syntaxHint explains common mistakes in JSON.
func syntaxHint(b []byte, at int) string {
	if at >= len(b) {
		return ""
	}
	before := bytes.TrimRight(b[:at], " \t\r\n")
	switch {
	case (b[at] == ']' || b[at] == '}') && bytes.HasSuffix(before, []byte(",")):
		return " (remove the trailing comma)"
	case b[at] == '/' || b[at] == '#':
		return " (JSON has no comments)"
	case b[at] == '`':
		return " (leave out the code fence)"
	case b[at] == '\'':
		return " (JSON has double quotes only)"
	}
	return ""
}

// Location returns line and column of an offset, as editors count them.
func Location(b []byte, at int) string {
	before := b[:min(at, len(b))]
	line := 1 + bytes.Count(before, []byte("\n"))
	return fmt.Sprintf("line %d, column %d", line, 1+len([]rune(string(before[bytes.LastIndexByte(before, '\n')+1:]))))
}

// Truncate shortens a text for use in an error message.
func Truncate(s string) string {
	const most = 60
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "..."
}

// ReadDocument reads a text file, or standard input for "-", and converts it to UTF-8.
func ReadDocument(c *cli.Context, name string) (b []byte, err error) {
	if name == "-" {
		b, err = io.ReadAll(Interruptible(c.Context, c.App.Reader))
	} else {
		b, err = os.ReadFile(name)
	}
	if err != nil {
		return nil, err
	}
	return text.Document(b)
}
