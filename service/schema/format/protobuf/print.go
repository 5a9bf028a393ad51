package protobuf

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// printer writes the source form of a file. The layout follows the texts that Confluent's registry stores, because a
// schema's GUID is a hash of its text.
type printer struct {
	out    []byte
	syntax string
	depth  int
	opened bool // the last line opened a block
	gap    bool // the next line starts a section
}

func printFile(file *fileProto) (string, error) {
	p := &printer{syntax: file.GetSyntax()}
	if p.syntax == "" {
		p.syntax = "proto2"
	}
	if p.syntax == "editions" {
		p.line("edition = ", quote(strings.TrimPrefix(file.GetEdition().String(), "EDITION_"), false), ";")
	} else {
		p.line("syntax = ", quote(p.syntax, false), ";")
	}
	if file.GetPackage() != "" {
		p.line("package ", file.GetPackage(), ";")
	}
	p.section()
	p.imports(file)
	p.section()
	p.options(file)
	p.declarations(&messageProto{NestedType: file.MessageType, EnumType: file.EnumType, Extension: file.Extension})
	p.section()
	for _, service := range file.Service {
		p.line("service ", service.GetName(), " {")
		p.options(service)
		p.section()
		for _, method := range service.Method {
			p.method(method)
		}
		p.end()
	}
	if p.full() {
		return "", errTextSize
	}
	return string(p.out), nil
}

func (p *printer) full() bool { return len(p.out) > format.MaxSourceBytes }

// line writes one or more lines, and indents them by the brackets at their ends.
func (p *printer) line(parts ...string) {
	if p.full() {
		return
	}
	if p.gap && !p.opened {
		p.indented(p.depth-1, "")
	}
	p.gap = false
	for line := range strings.SplitSeq(strings.Join(parts, ""), "\n") {
		if strings.HasPrefix(line, "}") || strings.HasPrefix(line, "]") {
			p.depth--
		}
		p.indented(p.depth, line)
		p.opened = strings.HasSuffix(line, "{") || strings.HasSuffix(line, "[")
		if p.opened {
			p.depth++
		}
	}
}

func (p *printer) indented(depth int, line string) {
	if p.full() {
		return
	}
	for range depth {
		p.out = append(p.out, "  "...)
	}
	p.out = append(append(p.out, line...), '\n')
}

// section puts a blank line before the next line, unless that is the first or the last of its block.
func (p *printer) section() { p.gap = true }

// end closes a block. An empty block takes one line.
func (p *printer) end() {
	p.gap = false
	if !p.opened {
		p.line("}")
		return
	}
	p.out = append(p.out[:len(p.out)-1], "}\n"...)
	p.opened = false
	p.depth--
}

func (p *printer) imports(file *fileProto) {
	kinds := map[int]string{}
	for _, i := range file.WeakDependency {
		kinds[int(i)] = "weak "
	}
	for _, i := range file.PublicDependency {
		kinds[int(i)] = "public "
	}
	for _, kind := range []string{"", "public ", "weak "} {
		for i, name := range file.Dependency {
			if kinds[i] == kind {
				p.line("import ", kind, quote(name, false), ";")
			}
		}
	}
}

func (p *printer) options(e proto.Message) {
	for _, o := range sourceOptions(e) {
		p.line("option ", optionName(o), " = ", o.GetAggregateValue(), ";")
	}
}

// bracketed returns the options of a field, an enum value or an extension range.
func bracketed(e proto.Message) string {
	var items []string
	for _, o := range sourceOptions(e) {
		items = append(items, optionName(o)+" = "+o.GetAggregateValue())
	}
	switch len(items) {
	case 0:
		return ""
	case 1:
		return " [" + items[0] + "]"
	}
	return " [\n" + strings.Join(items, ",\n") + "\n]"
}

func (p *printer) enum(e *enumProto) {
	p.line("enum ", e.GetName(), " {")
	for _, r := range e.ReservedRange {
		p.line("reserved ", span(r.GetStart(), r.GetEnd(), math.MaxInt32), ";")
	}
	p.reservedNames(e.ReservedName)
	p.section()
	p.options(e)
	for _, v := range e.Value {
		p.line(v.GetName(), " = ", strconv.Itoa(int(v.GetNumber())), bracketed(v), ";")
	}
	p.end()
}

func (p *printer) reservedNames(names []string) {
	for _, name := range names {
		if p.syntax != "editions" || !protoreflect.Name(name).IsValid() {
			name = quote(name, false)
		}
		p.line("reserved ", name, ";")
	}
}

func span(first, last, highest int32) string {
	switch {
	case first == last:
		return strconv.Itoa(int(first))
	case last >= highest:
		return fmt.Sprintf("%d to max", first)
	}
	return fmt.Sprintf("%d to %d", first, last)
}

func (p *printer) method(m *methodProto) {
	input, output := m.GetInputType(), m.GetOutputType()
	if m.GetClientStreaming() {
		input = "stream " + input
	}
	if m.GetServerStreaming() {
		output = "stream " + output
	}
	head := fmt.Sprintf("rpc %s (%s) returns (%s)", m.GetName(), input, output)
	if len(sourceOptions(m)) == 0 {
		p.line(head, ";")
		return
	}
	p.line(head, " {")
	p.options(m)
	p.line("};")
}
