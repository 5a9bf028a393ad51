package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// maxFileBytes leaves room for the indentation and the encoding of a schema of the maximum size.
const maxFileBytes = 8 * format.MaxTextBytes

// fileFlags returns the flags that readSchema reads, followed by a command's own.
func fileFlags(own ...cli.Flag) []cli.Flag {
	return flags(append([]cli.Flag{
		&cli.StringFlag{
			Name: "type", DefaultText: "by the file's extension or content",
			Usage: "language of the schema: `avro|protobuf|json`",
		},
		&cli.StringSliceFlag{
			Name: "reference", Aliases: []string{"r"}, Usage: "a schema that this one uses: `IMPORT=SUBJECT[:VERSION]`",
		},
		&cli.BoolFlag{Name: "normalize", Usage: "ignore the order of JSON keys and Protobuf fields"},
		&cli.StringFlag{
			Name: "encoding", DefaultText: "UTF-8 or UTF-16", Usage: "`ENCODING` of the file, such as windows-1252",
		},
	}, own...)...)
}

// fileName names a file in messages.
func fileName(name string) string {
	if name == "" || name == "-" {
		return "standard input"
	}
	return name
}

// readSchema reads the schema that the second argument and the flags describe.
func readSchema(c *cli.Context) (s sr.Schema, err error) {
	name := c.Args().Get(1)
	given, err := choice(c, "type", string(format.Avro), string(format.Protobuf), string(format.JSON))
	if err != nil {
		return s, err
	}
	for _, reference := range c.StringSlice("reference") {
		imported, target, ok := strings.Cut(reference, "=")
		subject, number, _ := serde.SplitVersion(target)
		if !ok || imported == "" || subject == "" {
			return s, base.Usagef("--reference expects IMPORT=SUBJECT[:VERSION], got %q", reference)
		}
		s.References = append(s.References, sr.SchemaReference{Name: imported, Subject: subject, Version: number})
	}
	if name == "" && base.IsTerminal(c.App.Reader) {
		return s, base.Usagef("%s needs a SUBJECT and a FILE, as in orders-value order.avsc", base.CommandPath(c))
	}
	content, err := readText(c, name)
	t := format.Type(given)
	if err == nil && t == "" {
		t, err = detectType(name, content)
	}
	switch {
	case errors.Is(err, base.ErrInterrupted):
		return s, err
	case errors.Is(err, os.ErrNotExist), name == "" && errors.Is(err, errEmpty):
		return s, base.Usagef("%s: %v; the arguments are SUBJECT and FILE", fileName(name), err)
	case err != nil:
		return s, base.Usagef("%s: %v", fileName(name), err)
	}
	if compact := new(bytes.Buffer); len(content) > format.MaxTextBytes && json.Compact(compact, content) == nil {
		content = compact.Bytes() // Smaller files stay as they are, so that errors name their lines.
	}
	s.Schema = string(content)
	err = s.Type.UnmarshalText([]byte(t))
	return s, err
}

var errEmpty = errors.New("there is no schema, because the input is empty")

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// readText reads a file or standard input as UTF-8 with line feeds.
func readText(c *cli.Context, name string) ([]byte, error) {
	in := c.App.Reader
	if name != "" && name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, errors.Unwrap(err) // The caller adds the name.
		}
		defer f.Close()
		in = f
	}
	b, err := io.ReadAll(io.LimitReader(base.Interruptible(c.Context, in), maxFileBytes+1))
	switch {
	case err != nil:
		return nil, err
	case bytes.HasPrefix(b, []byte("Obj\x01")):
		return nil, errors.New("this is an Avro data file, not a schema; avro-tools getschema prints its schema")
	case len(b) > maxFileBytes:
		return nil, fmt.Errorf("the file is too large; a schema may have %s", humanize.Bytes(format.MaxTextBytes))
	case c.IsSet("encoding"):
		if in, err = textfile.NewReader(bytes.NewReader(b), c.String("encoding")); err == nil {
			b, err = io.ReadAll(in)
		}
		if err != nil {
			return nil, err
		}
	}
	if b, err = textfile.Document(b); err != nil {
		return nil, fmt.Errorf("%w; name its encoding, as in --encoding windows-1252", err)
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return nil, errEmpty
	}
	return []byte(lineEnds.Replace(string(b))), nil
}

var protobufStatement = regexp.MustCompile(`\b(syntax|edition)\s*=|\b(message|enum)\s+\w+\s*\{`)

var errUnknownType = errors.New("the type of the schema is not clear; add --type avro, protobuf or json")

// detectType finds the language of a schema. Almost any object is a valid JSON schema, so it never guesses.
func detectType(name string, content []byte) (format.Type, error) {
	switch name = strings.ToLower(name); filepath.Ext(name) {
	case ".avsc", ".avro":
		return format.Avro, nil
	case ".proto":
		return format.Protobuf, nil
	case ".avdl":
		return "", errors.New("the registry does not accept Avro IDL; convert it with avro-tools idl2schemata")
	}
	var document any
	err := json.Unmarshal(content, &document)
	switch {
	case err != nil && bytes.IndexAny(bytes.TrimSpace(content), `{["`) == 0:
		return "", textfile.WithLocation(content, err)
	case err != nil && protobufStatement.Match(content):
		return format.Protobuf, nil
	}
	if t := typeOfJSON(document); t != "" {
		return t, nil
	}
	return "", errUnknownType
}

// typeOfJSON tells Avro from JSON Schema. It returns "" for a document such as {"type":"string"}, which fits both.
func typeOfJSON(document any) format.Type {
	switch d := document.(type) {
	case string, []any:
		return format.Avro
	case bool:
		return format.JSON
	case map[string]any:
		switch d["type"] {
		case "record", "error", "enum", "fixed", "map", "int", "long", "float", "double", "bytes":
			return format.Avro
		case "object", "integer", "number":
			return format.JSON
		}
		for _, keyword := range []string{
			"$schema", "$id", "$ref", "$defs", "definitions", "properties", "oneOf", "anyOf", "allOf", "enum", "const",
		} {
			if _, ok := d[keyword]; ok {
				return format.JSON
			}
		}
		if _, isList := d["items"].([]any); !isList { // A list is a union or a tuple.
			return typeOfJSON(d["items"])
		}
	}
	return ""
}
