package protobuf

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// measureJSON checks the depth and the cost of a value in JSON.
func (s *schema) measureJSON(text []byte) error {
	if len(text) > format.MaxDecodedBytes {
		return errValueSize
	}
	type level struct {
		start int64
		isAny bool
	}
	var open []level
	cost := len(text) * byteCost
	tokenCost := fieldCost + s.widestOneof*oneofCost
	// An Any can name a built-in type that the schema does not import, and its URL can have escapes.
	builtin := s.knows("google.protobuf.Any") &&
		(bytes.Contains(text, []byte("google.protobuf.")) || bytes.Contains(text, []byte(`\u00`)))
	if builtin || s.knows("google.protobuf.Value") { // any token can become a message
		tokenCost += messageCost
	}
	hasMasks := builtin || s.knows("google.protobuf.FieldMask") // any string can become a list
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	for cost <= maxValueCost {
		token, err := decoder.Token()
		if errors.Is(err, io.EOF) && len(open) == 0 {
			return nil
		}
		if err != nil {
			return fmt.Errorf("invalid JSON: %w", err)
		}
		switch token {
		case json.Delim('{'), json.Delim('['):
			if len(open) == format.MaxDepth {
				return errDepth
			}
			open = append(open, level{start: decoder.InputOffset()})
			cost += messageCost
		case json.Delim('}'), json.Delim(']'):
			if last := open[len(open)-1]; last.isAny { // the runtime reads and copies it once more
				cost += int(decoder.InputOffset()-last.start) * 2 * byteCost
			}
			open = open[:len(open)-1]
			continue
		case "@type":
			if len(open) > 0 {
				open[len(open)-1].isAny = true
			}
		}
		cost += tokenCost
		if paths, ok := token.(string); ok && hasMasks {
			cost += strings.Count(paths, ",") * fieldCost
		}
	}
	return errValueSize
}

func (s *schema) knows(message protoreflect.FullName) bool {
	_, err := s.types.FindMessageByName(message)
	return err == nil
}
