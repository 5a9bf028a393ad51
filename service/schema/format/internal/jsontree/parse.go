// Package jsontree is a read-only view of a JSON text. Unlike the maps of encoding/json, it keeps the order of members
// and the spelling of numbers, and needs only eight bytes per value.
package jsontree

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/internal/explain"
)

const (
	indexBits = 22
	// maxTokens limits the values and member names of a text. No schema is long enough to reach it.
	maxTokens      = 1 << indexBits
	maxNumberBytes = 1100
)

var (
	seed = maphash.MakeSeed()

	// ErrTooLarge means that the JSON form of a value exceeds format.MaxDecodedBytes.
	ErrTooLarge = fmt.Errorf("the value is larger than %d MiB as JSON", format.MaxDecodedBytes>>20)
)

// document holds one token for each value and member name, in the order of the text.
type document struct {
	text   string
	tokens []token
	// repeated is the index of a name that occurs twice in its object, or zero.
	repeated uint32
}

type token struct {
	start uint32 // offset in the text
	end   uint32 // for a scalar, the offset after it; for an array or object, the index after its last token
}

// ParseValue parses the JSON form of a record. A repeated member name is an error.
func ParseValue(data []byte) (Value, error) {
	if len(data) > format.MaxDecodedBytes {
		return Value{}, ErrTooLarge
	}
	d, err := parse(data, string(data))
	if err != nil {
		return Value{}, err
	}
	if d.repeated != 0 {
		name := explain.Clip(Value{d, d.repeated}.Str())
		return Value{}, errorAt(d.text, int(d.tokens[d.repeated].start), fmt.Errorf("the field %q occurs twice", name))
	}
	return Value{doc: d}, nil
}

// ParseSchema parses the text of a schema, which may have a byte order mark and comments. As in Java, a repeated
// member has its first position and its last value.
func ParseSchema(text string) (Value, error) {
	if len(text) > format.MaxSourceBytes {
		return Value{}, fmt.Errorf("the schema is larger than %d MiB", format.MaxSourceBytes>>20)
	}
	text = strings.TrimPrefix(text, "\ufeff")
	data := []byte(text)
	if blankComments(data, text) {
		text = string(data)
	}
	d, err := parse(data, text)
	if err == nil && d.repeated != 0 {
		data = Style{}.Append(data[:0], Value{doc: d})
		d, err = parse(data, string(data))
	}
	return Value{doc: d}, err
}

// blankComments overwrites the comments in data, a copy of text, with spaces, and reports whether there were any.
func blankComments(data []byte, text string) (found bool) {
	for i := 0; i < len(text); i++ {
		length := 0
		switch {
		case text[i] == '"':
			i = stringEnd(text, i) - 1
		case strings.HasPrefix(text[i:], "//"):
			line, _, _ := strings.Cut(text[i:], "\n")
			length = len(line)
		case strings.HasPrefix(text[i:], "/*"):
			body, _, closed := strings.Cut(text[i+2:], "*/")
			if !closed {
				return found
			}
			length = len(body) + len("/**/")
		}
		for j := i; j < i+length; j++ {
			found = true
			if data[j] != '\n' {
				data[j] = ' '
			}
		}
		i += max(length-1, 0)
	}
	return found
}

// StripSpace returns a copy of a value without its whitespace. json.Compact would allocate six times the size of a
// large value, because it grows a buffer of its own.
func StripSpace(data []byte) ([]byte, error) {
	// The encoder writes into the buffer, adds a newline, and enlarges the buffer unless a fifth of it is left.
	out := bytes.NewBuffer(make([]byte, 0, len(data)+len(data)/4+2))
	err := jsontext.NewEncoder(out,
		jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true), jsontext.PreserveRawStrings(true),
	).WriteValue(data)
	return bytes.TrimSuffix(out.Bytes(), []byte("\n")), err
}

// Compact checks a value and removes its whitespace. It escapes the characters that could control a terminal.
func Compact(data []byte) ([]byte, error) {
	if len(data) > format.MaxDecodedBytes {
		return nil, ErrTooLarge
	}
	text := string(data)
	if _, err := check(data, text); err != nil {
		return nil, err
	}
	compact, err := StripSpace(data)
	if err != nil || !bytes.ContainsFunc(compact, isControl) {
		return compact, err
	}
	out := make([]byte, 0, min(6*len(compact), format.MaxDecodedBytes+6))
	for _, r := range string(compact) {
		if isControl(r) {
			out = AppendRune(out, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
		if len(out) > format.MaxDecodedBytes {
			return nil, ErrTooLarge
		}
	}
	return out, nil
}

// check verifies the syntax and the limits of data, which equals text, and counts its tokens.
func check(data []byte, text string) (tokens int, err error) {
	if !json.Valid(data) {
		err := json.Unmarshal(data, new(struct{}))
		offset := 0
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			offset = max(int(syntax.Offset)-1, 0)
		}
		return 0, errorAt(text, offset, fmt.Errorf("invalid JSON: %w", err))
	}
	depth := 0
	for start, end := scan(text, 0); start < end; start, end = scan(text, end) {
		switch text[start] {
		case ']', '}':
			depth--
			continue
		case '[', '{':
			depth++
			if depth > format.MaxDepth {
				return 0, errorAt(text, start, fmt.Errorf("more than %d levels of nesting", format.MaxDepth))
			}
		case '"':
			if !utf8.ValidString(text[start:end]) {
				return 0, errorAt(text, start, errors.New("the string is not valid UTF-8"))
			}
		default:
			if end-start > maxNumberBytes {
				return 0, errorAt(text, start, fmt.Errorf("the number has more than %d characters", maxNumberBytes))
			}
		}
		tokens++
	}
	return tokens, nil
}

func parse(data []byte, text string) (*document, error) {
	count, err := check(data, text)
	if err != nil {
		return nil, err
	}
	if count > maxTokens {
		return nil, fmt.Errorf("the JSON text has more than %d values and names", maxTokens)
	}
	d := &document{text: text, tokens: make([]token, 0, count)}
	open := make([]uint32, 0, 16)
	for start, end := scan(text, 0); start < end; start, end = scan(text, end) {
		switch text[start] {
		case ']', '}':
			index := open[len(open)-1]
			open = open[:len(open)-1]
			d.tokens[index].end = uint32(len(d.tokens))
			if text[start] == '}' && d.repeated == 0 {
				d.repeated = repeatedName(Value{d, index})
			}
			continue
		case '[', '{':
			open = append(open, uint32(len(d.tokens)))
		}
		d.tokens = append(d.tokens, token{uint32(start), uint32(end)})
	}
	return d, nil
}

// repeatedName returns the index of a name that occurs twice, or zero. It sorts hashes that have the index in their
// low bits, which takes far less memory than a map.
func repeatedName(object Value) uint32 {
	hashes := slices.Grow(make([]uint64, 0, 16), object.Len())
	for name, v := range object.Members {
		hashes = append(hashes, maphash.String(seed, name)<<indexBits|uint64(v.index-1))
	}
	slices.Sort(hashes)
	name := func(i int) Value { return Value{object.doc, uint32(hashes[i] % maxTokens)} }
	for i := range hashes {
		for j := i + 1; j < len(hashes) && hashes[i]>>indexBits == hashes[j]>>indexBits; j++ {
			if name(i).Str() == name(j).Str() {
				return name(j).index
			}
		}
	}
	return 0
}

// scan finds the next scalar or bracket in valid JSON. At the end of the text, the range is empty.
func scan(text string, from int) (start, end int) {
	for i := from; i < len(text); i++ {
		switch text[i] {
		case ' ', '\t', '\r', '\n', ',', ':':
		case '[', ']', '{', '}':
			return i, i + 1
		case '"':
			return i, stringEnd(text, i)
		default:
			end = i
			for end < len(text) && text[end] > ' ' && text[end] != ',' && text[end] != ']' && text[end] != '}' {
				end++
			}
			return i, end
		}
	}
	return 0, 0
}

func stringEnd(text string, start int) int {
	for i := start + 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return len(text)
}

func errorAt(text string, offset int, err error) error {
	before := text[:offset]
	column := utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:]) + 1
	return fmt.Errorf("line %d, column %d: %w", strings.Count(before, "\n")+1, column, err)
}
