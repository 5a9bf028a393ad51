package protobuf

import (
	"testing"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

func TestVerdictsEqualTheRecordedOnes(t *testing.T) {
	// Confluent 8.3.1 does not compare a field that enters or leaves a oneof, or whose oneof is renamed.
	const repeated, renamed = 16, 29
	different := [][2]int{{renamed, 26}, {renamed, 27}}
	for _, inOneof := range []int{26, 27, 28, renamed} {
		different = append(different, [2]int{repeated, inOneof})
		for _, otherType := range []int{3, 4, 5, 6, 7, 8, 9, 10, 11, 13, 14, 17, 18, 19, 20} {
			different = append(different, [2]int{inOneof, otherType}, [2]int{otherType, inOneof})
		}
	}
	formattest.Verdicts(t, format.Protobuf, Parse, different...)
}

func TestAnImportedMessageMayMove(t *testing.T) {
	money := func(pkg, typ string) format.Import {
		return format.Import{Name: pkg, Text: "package " + pkg + "; message Money { " + typ + " cents = 1; }"}
	}
	imports := []format.Import{money("a", "int64"), money("b", "int64"), money("c", "string")}
	cart := func(net, gross string) format.Schema {
		return parse(t, `import "a"; import "b"; import "c"; message Cart {`+net+" net = 1; "+gross+" gross = 2; }"+
			"message Money { int64 cents = 1; } message Weight { int64 grams = 1; }", imports...)
	}
	for gross, want := range map[string]string{
		"b.Money": "", "Money": "", "c.Money": "c.Money.cents (number 1) has the type string", "Weight": "Cart.gross",
	} {
		formattest.WantReason(t, cart("b.Money", gross).CanRead(cart("a.Money", "a.Money"), ""), want)
	}
}

func TestReasonsNameTheFieldEvenThroughImports(t *testing.T) {
	direct := func(body string) format.Schema { return parse(t, "message M {"+body+"}") }
	imported := func(body string) format.Schema {
		return parse(t, `import "b"; message Top { map<string, B> b = 1; }`,
			format.Import{Name: "m", Text: direct(body).Text()},
			format.Import{Name: "b", Text: `import "m"; message B { B next = 1; M m = 2; }`})
	}
	for _, c := range []struct{ writer, reader, want string }{
		{"int32 a = 1;", "int64 b = 1; M c = 2;", ""},
		{"map<int32, M> a = 1;", "map<int64, M> b = 1;", ""},
		{"int32 a = 1;", "string a = 1;", "M.a (number 1) has the type string in the reader, but int32 in the writer"},
		{"oneof k { int32 a = 1; }", "oneof k { M a = 1; }", "M.a (number 1) has the type M"},
		{"map<int32, M> a = 1;", "map<string, M> a = 1;", "M.a (number 1) has the type map<string, M>"},
		{"repeated int32 a = 1;", "optional int32 a = 1;", "M.a (number 1) is optional in the reader"},
		{"", "required M a = 1;", "M.a is required"},
		{"required M a = 1;", "", "M.a of the writer is missing"},
		{"M a = 1; M b = 2;", "oneof k { M a = 1; M b = 2; }", "M.a and M.b are in the oneof k"},
		{"oneof k { M a = 1; M b = 2; }", "oneof k { M a = 1; }", "M.b is in the oneof k"},
		{"oneof k { M a = 1; M b = 2; }", "oneof j { M a = 1; }", "M.b is in the oneof k"},
		{"oneof k { M a = 1; }", "oneof j { M a = 1; M b = 2; }", ""},
		{"oneof k { int32 a = 1; }", "oneof j { string a = 1; }", "M.a (number 1) has the type string"},
		{"int32 a = 1;", "oneof k { string a = 1; }", "M.a (number 1) has the type string"},
	} {
		formattest.WantReason(t, direct(c.reader).CanRead(direct(c.writer), ""), c.want)
		formattest.WantReason(t, imported(c.reader).CanRead(imported(c.writer), ""), c.want)
	}
}
