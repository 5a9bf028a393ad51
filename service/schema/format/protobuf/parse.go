package protobuf

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// parseText returns the source form of a .proto file, and its number of tokens.
func parseText(text string, allowedTokens int) (*fileProto, int, error) {
	bare, tokens, err := scan(strings.TrimPrefix(text, "\ufeff"), allowedTokens)
	if err != nil {
		return nil, 0, err
	}
	if tokens == 0 {
		return nil, 0, errors.New("the schema is empty")
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse("", bytes.NewReader(bare), handler)
	if err != nil {
		return nil, 0, syntaxError(err)
	}
	// The parser knows only the grammar of edition 2023, which suffices for most files of edition 2024.
	is2024 := tree.Edition != nil && tree.Edition.Edition.AsString() == "2024"
	if is2024 {
		tree.Edition.Edition = ast.NewStringLiteralNode("2023", tree.Edition.Edition.Start())
	}
	result, err := parser.ResultFromAST(tree, false, handler)
	if err != nil {
		return nil, 0, syntaxError(err)
	}
	file := result.FileDescriptorProto()
	if is2024 {
		file.Edition = descriptorpb.Edition_EDITION_2024.Enum()
	}
	added, err := tidy(result, allowedTokens-tokens)
	return file, tokens + added, err
}

func syntaxError(err error) error {
	if at, ok := errors.AsType[reporter.ErrorWithPos](err); ok {
		return fmt.Errorf("line %d, column %d: %w", at.GetPosition().Line, at.GetPosition().Col, plain(at.Unwrap()))
	}
	return plain(err)
}

// tidy removes the differences between spellings of the same file. It returns the tokens that this adds: the ranges of
// one extensions statement share its options, but are printed and linked separately.
func tidy(result parser.Result, allowedTokens int) (added int, _ error) {
	done := map[*option]bool{}
	for scope, e := range elements(result.FileDescriptorProto()) {
		if len(scope)+len(nameOf(e)) > maxNameBytes {
			return 0, errNames
		}
		for _, o := range sourceOptions(e) {
			if len(o.Name) > format.MaxDepth {
				return 0, errDepth
			}
			if done[o] {
				added += len(optionName(o)) + len(" = ") + len(o.GetAggregateValue()) // at most one token per byte
				if added > allowedTokens {
					return 0, errTokens
				}
				continue
			}
			var value strings.Builder
			writeLiteral(&value, result.OptionNode(o).GetValue())
			o.AggregateValue, done[o] = new(value.String()), true
		}
		switch e := e.(type) {
		case *messageProto:
			arrange(e)
		case *fieldProto:
			if e.Options != nil {
				tidyFieldOptions(e)
			}
		}
	}
	return added, nil
}

// arrange moves the fields of oneofs and the implied map entries to the end.
func arrange(m *messageProto) {
	sortBy(m.Field, func(f *fieldProto) int32 {
		if inOneof(f) {
			return f.GetOneofIndex()
		}
		return -1
	})
	sortBy(m.NestedType, func(nested *messageProto) int {
		if nested.GetOptions().GetMapEntry() {
			return 1
		}
		return 0
	})
}

// tidyFieldOptions removes a redundant json_name, escapes a default of bytes as descriptors do, and moves default and
// json_name to the end.
func tidyFieldOptions(f *fieldProto) {
	list := slices.DeleteFunc(f.Options.UninterpretedOption, func(o *option) bool {
		return optionName(o) == "json_name" && string(o.StringValue) == f.GetJsonName()
	})
	for _, o := range list {
		if f.GetType() == typeBytes && o.StringValue != nil && optionName(o) == "default" {
			o.AggregateValue = new(quote(string(o.StringValue), true))
		}
	}
	sortBy(list, func(o *option) int { return slices.Index([]string{"default", "json_name"}, o.Name[0].GetNamePart()) })
	f.Options.UninterpretedOption = list
}

func sortBy[E any, K cmp.Ordered](list []E, key func(E) K) {
	slices.SortStableFunc(list, func(a, b E) int { return cmp.Compare(key(a), key(b)) })
}

// writeLiteral writes a parsed value in the form that newOption describes.
func writeLiteral(b *strings.Builder, node ast.ValueNode) {
	switch v := node.Value().(type) {
	case string:
		b.WriteString(quote(v, false))
	case float64:
		b.WriteString(formatFloat(v, 64))
	case int64:
		b.WriteString(strconv.FormatInt(v, 10))
	case []ast.ValueNode:
		writeItems(b, "[]", v, func(item ast.ValueNode) { writeLiteral(b, item) })
	case []*ast.MessageFieldNode:
		writeItems(b, "{}", v, func(field *ast.MessageFieldNode) {
			b.WriteString(field.Name.Value() + ": ")
			writeLiteral(b, field.Val)
		})
	default:
		fmt.Fprint(b, v)
	}
}
