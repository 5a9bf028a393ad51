package protobuf

import (
	"testing"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

func TestVerdictsEqualTheRecordedOnes(t *testing.T) { formattest.Verdicts(t, format.Protobuf, Parse) }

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
	} {
		formattest.WantReason(t, direct(c.reader).CanRead(direct(c.writer), ""), c.want)
		formattest.WantReason(t, imported(c.reader).CanRead(imported(c.writer), ""), c.want)
	}
}
