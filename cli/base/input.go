package base

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/textfile"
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
	b, err := textfile.Document(b)
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(out); err != nil {
		return textfile.WithLocation(b, err)
	}
	if rest := b[d.InputOffset():]; len(bytes.TrimSpace(rest)) > 0 {
		return fmt.Errorf("%s: unexpected text after the end of the document: %q",
			textfile.Location(b, len(b)-len(bytes.TrimLeft(rest, " \t\r\n"))), Truncate(strings.TrimSpace(string(rest))))
	}
	return nil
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
	return textfile.Document(b)
}
