package sender

import (
	"bytes"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/recordio"
	"github.com/balsa-broker/balsa/client/operations"
)

// rejectFile is the file of --rejects. It is never truncated, so that a resumed command keeps the earlier entries.
type rejectFile struct {
	file    *os.File
	regular bool
	source  recordio.Source
	inputs  []string // the FILE arguments
}

func openRejects(c *cli.Context, source recordio.Source, inputs []string) (*rejectFile, error) {
	name := c.String("rejects")
	if name == "-" {
		return nil, base.Usagef("--rejects needs the name of a file, such as /dev/stderr")
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return nil, base.Usagef("--rejects: %v", err)
	}
	own, err := f.Stat()
	r := &rejectFile{file: f, regular: err == nil && own.Mode().IsRegular(), source: source, inputs: inputs}
	same := func(other os.FileInfo, err error) bool { return r.regular && err == nil && os.SameFile(own, other) }
	stdin, isFile := c.App.Reader.(*os.File)
	isInput := isFile && same(stdin.Stat())
	for _, input := range inputs {
		isInput = isInput || same(os.Stat(input))
	}
	if isInput {
		r.close()
		return nil, base.Usagef("--rejects: %s is also the input", name)
	}
	return r, nil
}

// write appends a line of JSON for each entry. They are durable on return, because a pipe keeps no other copy.
func (r *rejectFile) write(entries []entry) error {
	var b bytes.Buffer
	var line recordio.JSONLine
	for _, e := range entries {
		if len(r.inputs) > 0 {
			line.Text("file", r.inputs[e.At.Line-1])
		}
		if table, ok := r.source.(recordio.Table); ok {
			line.Any("header", table.Header())
		}
		if len(r.inputs) == 0 {
			line.Bytes("input", e.Text)
		}
		line.Int("line", int64(e.At.Line))
		line.Text("reason", operations.ErrorText(e.Err))
		_ = line.End(&b) // Strings and a buffer cannot fail.
	}
	_, err := r.file.Write(b.Bytes())
	if err == nil && r.regular {
		err = r.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("--rejects: %w", err)
	}
	return nil
}

func (r *rejectFile) close() { _ = r.file.Close() }
