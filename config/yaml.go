package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// yamlEntries reads a YAML file.
func yamlEntries(file []byte) ([]fileEntry, error) {
	root, err := onlyDocument(file)
	if err != nil || root == nil {
		return nil, err
	}
	if root.Kind != yaml.MappingNode {
		return nil, fmt.Errorf("configuration file: %w: %s", ErrInvalid, wantedFormats)
	}
	var entries []fileEntry
	seen := map[string]bool{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, val := root.Content[i], root.Content[i+1]
		e := fileEntry{line: key.Line, name: key.Value}
		twice := seen[key.Value]
		seen[key.Value] = true
		switch {
		case twice:
			e.err = fmt.Errorf("%w: %s is there twice", ErrInvalid, key.Value)
		case val.Kind == yaml.ScalarNode && val.Tag == "!!null":
			continue // "name:" leaves the default
		case val.Kind == yaml.ScalarNode:
			e.value = val.Value
		case val.Kind == yaml.SequenceNode && plain(val):
			elems := make([]string, len(val.Content))
			for j, elem := range val.Content {
				elems[j] = elem.Value
			}
			e.value = strings.Join(elems, ",")
		default:
			e.err = fmt.Errorf("%w: %s wants a value or a list (write names in full: log.retention.hours: 24)", ErrInvalid, key.Value)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

const wantedFormats = "all lines must be either name: value (YAML) or name=value (properties)"

// onlyDocument returns the root of the file's only non-empty YAML document, or nil if there is none. A second document
// is an error, because its settings would be ignored.
func onlyDocument(file []byte) (*yaml.Node, error) {
	var root *yaml.Node
	for d := yaml.NewDecoder(bytes.NewReader(file)); ; {
		var doc yaml.Node
		err := d.Decode(&doc)
		switch {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, fmt.Errorf("configuration file: %w: %w; %s", ErrInvalid, err, wantedFormats)
		case len(doc.Content) == 0 || doc.Content[0].Tag == "!!null":
			continue // empty, or comments only
		case root != nil:
			return nil, fmt.Errorf("configuration file, line %d: %w: a second YAML document begins here; put all settings into one, without \"---\" between them",
				doc.Content[0].Line, ErrInvalid)
		}
		root = doc.Content[0]
	}
}

func plain(seq *yaml.Node) bool {
	return !slices.ContainsFunc(seq.Content, func(n *yaml.Node) bool { return n.Kind != yaml.ScalarNode })
}
