package topic

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	"go.yaml.in/yaml/v3"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// The limits on a file also bound the work that YAML's aliases can cause.
const (
	maxFileBytes      = 32 << 20
	maxDeclaredTopics = 200_000
	maxEntries        = 256 // of a mapping, or of a setting's list
	maxValueBytes     = 32 << 10
	maxExpandedBytes  = 64 << 20
)

// declaration is a topic in a file. Zero means that the file leaves a number open, and a nil setting is reset.
type declaration struct {
	Name       string             `json:"name" yaml:"name"`
	Partitions int                `json:"partitions,omitempty" yaml:"partitions,omitempty"`
	Factor     int                `json:"replication_factor,omitempty" yaml:"replication_factor,omitempty"`
	Config     map[string]*string `json:"config,omitempty" yaml:"config,omitempty"`
}

// size estimates the bytes that the topic takes in a request.
func (d declaration) size() int {
	size := len(d.Name) + 16
	for name, value := range d.Config {
		size += len(name) + len(operations.TextOf(value)) + 8
	}
	return size
}

// declarations collects the topics of several files. It reads YAML's nodes instead of decoding into a struct, so that a
// value such as 007 keeps its spelling, and errors name no Go types.
type declarations struct {
	topics []declaration
	names  map[string]string // by the name with _ for each dot, because such names collide
	size   int
}

// readDeclarations reads the files that the arguments name.
func readDeclarations(c *cli.Context) ([]declaration, error) {
	all := declarations{names: map[string]string{}}
	for _, name := range c.Args().Slice() {
		content, err := readFile(c, name)
		if err == nil {
			err = all.addFile(content)
		}
		if c.Context.Err() != nil {
			return nil, c.Context.Err()
		}
		if err != nil {
			return nil, base.Usagef("%s: %v", name, err)
		}
	}
	return all.topics, nil
}

func readFile(c *cli.Context, name string) ([]byte, error) {
	in := c.App.Reader
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return nil, errors.Unwrap(err) // The caller adds the name.
		}
		defer file.Close()
		in = file
	}
	content, err := io.ReadAll(base.Interruptible(c.Context, io.LimitReader(in, maxFileBytes+1)))
	if err != nil {
		return nil, err
	}
	if len(content) > maxFileBytes {
		return nil, fmt.Errorf("the file is larger than %d MiB", maxFileBytes>>20)
	}
	return textfile.Document(content)
}

func (all *declarations) addFile(content []byte) error {
	decoder, found := yaml.NewDecoder(bytes.NewReader(content)), false
	for {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF) && found:
			return nil
		case errors.Is(err, io.EOF):
			return errors.New(`the file has no list "topics"`)
		case err != nil:
			return err
		}
		if err := checkOwnFormat(document.Content[0]); err != nil {
			return err
		}
		top, err := fields(document.Content[0], "the file", "topics")
		if err != nil {
			return err
		}
		if list := top["topics"]; list != nil {
			found = true
			if err := all.addList(list); err != nil {
				return err
			}
		}
	}
}

func (all *declarations) addList(list *yaml.Node) error {
	if list.Kind != yaml.SequenceNode {
		return errorAt(list, `topics must be a list, with entries such as "- name: orders"`)
	}
	for _, node := range list.Content {
		d, err := parseDeclaration(resolved(node))
		if err != nil {
			return err
		}
		key := strings.ReplaceAll(d.Name, ".", "_")
		all.size += d.size()
		switch other := all.names[key]; {
		case other == d.Name:
			return errorAt(node, "topic %s is declared twice", d.Name)
		case other != "":
			return errorAt(node, "the names %s and %s collide, because they differ only in . and _", other, d.Name)
		case len(all.topics) == maxDeclaredTopics || all.size > maxExpandedBytes:
			return errorAt(node, "the limit is %d topics with %d MiB of settings",
				maxDeclaredTopics, maxExpandedBytes>>20)
		}
		all.names[key] = d.Name
		all.topics = append(all.topics, d)
	}
	return nil
}

func parseDeclaration(node *yaml.Node) (d declaration, err error) {
	given, err := fields(node, "a topic", "name", "partitions", "replication_factor", "config")
	if err != nil {
		return d, err
	}
	if isNull(given["name"]) || given["name"].Value == "" || len(given["name"].Value) > 249 {
		return d, errorAt(node, "a topic needs a name of 1 to 249 characters")
	}
	d = declaration{Name: given["name"].Value, Config: map[string]*string{}}
	if d.Partitions, err = parseCount(given, "partitions", 1<<20); err != nil {
		return d, err
	}
	if d.Factor, err = parseCount(given, "replication_factor", 1<<10); err != nil {
		return d, err
	}
	settings, err := fields(given["config"], "config")
	for _, name := range base.SortedKeys(settings) {
		if d.Config[name], err = parseSetting(name, settings[name]); err != nil {
			break
		}
	}
	return d, err
}

func parseCount(given map[string]*yaml.Node, name string, most int) (int, error) {
	node := given[name]
	if node == nil || node.Value == "-1" { // Kafka's tools write -1 for the default.
		return 0, nil
	}
	n, err := strconv.Atoi(node.Value)
	if err != nil || n < 1 || n > most {
		return 0, errorAt(node, "%s must be a whole number from 1 to %d", name, most)
	}
	return n, nil
}

// parseSetting returns a value as brokers expect it, or nil for null.
func parseSetting(name string, node *yaml.Node) (*string, error) {
	items := []*yaml.Node{node}
	switch {
	case isNull(node) && node.Value == "": // An unset variable of a template must not reset a setting.
		return nil, errorAt(node, "%s has no value; write null to reset it", name)
	case isNull(node):
		return nil, nil
	case node.Kind == yaml.SequenceNode:
		items = node.Content
	}
	var values []string
	size := 0
	for _, item := range items {
		item = resolved(item)
		size += len(item.Value)
		if item.Kind != yaml.ScalarNode || len(items) > maxEntries || size > maxValueBytes {
			return nil, errorAt(node, "%s must be a value or a list of at most %d values, with at most %d KiB",
				name, maxEntries, maxValueBytes>>10)
		}
		values = append(values, item.Value)
	}
	value := strings.Join(values, ",")
	if n, hasUnit := operations.PlainSetting(name, value); hasUnit {
		value = strconv.FormatInt(n, 10)
	}
	return &value, nil
}

// fields returns the entries of a mapping. If known is not empty, it rejects all other keys.
func fields(node *yaml.Node, what string, known ...string) (map[string]*yaml.Node, error) {
	switch {
	case isNull(node):
		return nil, nil
	case node.Kind != yaml.MappingNode:
		return nil, errorAt(node, `%s must consist of "key: value" entries; see --help`, what)
	case len(node.Content) > 2*maxEntries:
		return nil, errorAt(node, "%s has more than %d entries", what, maxEntries)
	}
	entries := map[string]*yaml.Node{}
	for pair := range slices.Chunk(node.Content, 2) {
		key := resolved(pair[0])
		switch {
		case key.Tag == "!!merge":
			return nil, errorAt(key, "merge keys (<<) are not supported; use an alias for the whole config")
		case entries[key.Value] != nil:
			return nil, errorAt(key, "%s is given twice", key.Value)
		case len(known) > 0 && !slices.Contains(known, key.Value):
			return nil, errorAt(key, "unknown field %q; %s can have: %s",
				base.Truncate(key.Value), what, strings.Join(known, ", "))
		}
		entries[key.Value] = resolved(pair[1])
	}
	return entries, nil
}

func resolved(node *yaml.Node) *yaml.Node { return cmp.Or(node.Alias, node) }

func isNull(node *yaml.Node) bool { return node == nil || node.Tag == "!!null" }

func errorAt(node *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", node.Line, fmt.Sprintf(format, args...))
}
