package recordio

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// fileSource makes one record of each file, without changing a byte unless there is a schema. The name "-" stands for
// standard input.
type fileSource struct {
	ctx      context.Context // ends a read from a named pipe
	template kgo.Record
	names    []string
	null     bool
	limit    int
	encoders Encoders

	stdin io.Reader
	done  int
}

// newFileSource checks all files first, so that a mistyped name does not leave the earlier files sent.
func newFileSource(c *cli.Context, template kgo.Record, names []string, encoders Encoders) (Source, error) {
	if flag := firstSet(c, "input", "delimiter", "key-separator", "encoding"); flag != "" {
		return nil, base.Usagef("--%s does not apply to a FILE, which is sent unchanged as one record; to split "+
			"a file, use < FILE", flag)
	}
	for i, name := range names {
		if name == "-" {
			if slices.Contains(names[:i], name) {
				return nil, base.Usagef("standard input (-) can be sent only once")
			}
			continue
		}
		switch info, err := os.Stat(name); {
		case err != nil:
			return nil, base.Usagef("the arguments after the topic must be files: %v", err)
		case info.IsDir():
			return nil, base.Usagef("%s is a directory", name)
		}
	}
	return &fileSource{
		ctx: c.Context, template: template, names: names, null: c.Bool("null"), limit: c.Int("max-line-bytes"),
		encoders: encoders,
	}, nil
}

// CheckFileSizes refuses a file that exceeds --max-line-bytes or the topic's limit, before the earlier files are sent.
func CheckFileSizes(c *cli.Context, names []string, topicLimit int32) error {
	if firstSet(c, "rejects", "resume") != "" {
		return nil // Such a file may be left out.
	}
	limit, setting := c.Int("max-line-bytes"), "--max-line-bytes"
	if int(topicLimit) < limit && !c.IsSet("value-schema") { // An encoded value has another size.
		limit, setting = int(topicLimit), "max.message.bytes"
	}
	for _, name := range names {
		if info, err := os.Stat(name); name != "-" && err == nil && info.Size() > int64(limit) {
			return fmt.Errorf("file %s is too large: it has %d bytes, and %s is %d; nothing was sent",
				name, info.Size(), setting, limit)
		}
	}
	return nil
}

func (s *fileSource) Warning() string { return "" }

func (s *fileSource) Open(in io.Reader) error {
	s.stdin = in
	return nil
}

func (s *fileSource) Next() (Item, error) {
	item := itemOnLine(s.done+1, nil)
	if s.done == len(s.names) {
		return item, io.EOF
	}
	item.Record, item.Invalid = s.record(s.names[s.done])
	s.done++
	return item, context.Cause(s.ctx)
}

func (s *fileSource) record(name string) (*kgo.Record, error) {
	value, err := s.read(name)
	if err == nil && s.encoders.value != nil && len(value) > 0 {
		value, err = textfile.Document(value)
		if first, _, _ := bytes.Cut(value, []byte("\n")); json.Valid(first) && !json.Valid(value) {
			err = errors.New("a FILE is one record; to send each of its lines, use < FILE")
		}
	}
	if err != nil {
		return nil, err
	}
	r := s.template
	if len(value) > 0 || !s.null {
		r.Value = value
	}
	return &r, s.encoders.encode(&r)
}

func (s *fileSource) read(name string) ([]byte, error) {
	in := s.stdin
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = base.Interruptible(s.ctx, f)
	}
	limit := min(s.limit, 1<<30)
	value, err := io.ReadAll(io.LimitReader(in, int64(limit)+1))
	if len(value) > limit {
		return nil, errTooLong(limit)
	}
	return value, err
}
