package protobuf

import (
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

const proto3 = `syntax = "proto3"; `

var samples = []string{"proto2", "proto3", "editions"}

func sample(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name + ".proto")
	testkit.Must(t, err)
	return string(text)
}

func parse(t testing.TB, text string, imports ...format.Import) format.Schema {
	t.Helper()
	s, err := Parse(format.Source{Text: text, Imports: imports})
	testkit.Must(t, err)
	return s
}

func serialized(t testing.TB, s format.Schema) string {
	t.Helper()
	text, err := s.(format.Serializable).Serialized()
	testkit.Must(t, err)
	return text
}

func toBase64(t testing.TB, file *fileProto) string {
	t.Helper()
	raw, err := proto.Marshal(file)
	testkit.Must(t, err)
	return base64.StdEncoding.EncodeToString(raw)
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestTextsEqualTheRecordedOnes(t *testing.T) { formattest.Texts(t, format.Protobuf, Parse) }

func TestLayoutAndCommentsDoNotChangeTheText(t *testing.T) {
	for _, name := range samples {
		text := sample(t, name)
		edited := "\ufeff/** it's { */" + strings.ReplaceAll(text, "\n", " // \"note\r\n\t")
		wantText(t, parse(t, edited).Text(), text)
	}
	wantText(t, parse(t, `message M { int32 a_b = 0x1 [json_name = 'a' "B"]; }`).Text(),
		parse(t, `syntax = "proto2"; message M { optional int32 a_b = 1; }`).Text())
}

func TestTextAndDescriptorHaveOneNormalForm(t *testing.T) {
	for _, name := range samples {
		s := parse(t, sample(t, name))
		binary := parse(t, serialized(t, s))
		wantText(t, binary.Normalized(), s.Normalized())
		wantText(t, serialized(t, binary), serialized(t, s))
		formattest.WantReason(t, slices.Concat(s.CanRead(binary, ""), binary.CanRead(s, "")), "")
		if normal := parse(t, s.Normalized()); !slices.Equal(normal.Names(), s.Names()) {
			t.Errorf("normalizing reorders the messages %v to %v", s.Names(), normal.Names())
		}
	}
}

func TestNormalizingIgnoresOrderAndSpelling(t *testing.T) {
	a := parse(t, proto3+`import "google/type/date.proto"; import "confluent/meta.proto";
		message M { reserved 9, 8; M b = 2 [(y) = 1, (x) = 2]; string a = 1 [(confluent.field_meta).tags = "T"]; }`)
	b := parse(t, proto3+`import "confluent/meta.proto"; import "google/type/date.proto"; message M { reserved 8, 9;
		string a = 1 [(.confluent.field_meta) = {tags: ["T"]}]; .M b = 2 [(x) = 2, (y) = 1]; }`)
	wantText(t, a.Normalized(), b.Normalized())
}

func TestSerializedIsAValidDescriptor(t *testing.T) {
	s := parse(t, proto3+`message M { repeated nEntry n = 1 [(unknown) = 1]; optional M m = 2;
		message nEntry { option map_entry = true; string key = 1; M value = 2; } }`)
	raw, _ := fromBase64(serialized(t, s))
	file := new(fileProto)
	testkit.Must(t, proto.Unmarshal(raw, file))
	_, err := protodesc.NewFile(file, protoregistry.GlobalFiles)
	testkit.Must(t, err)
	if f := file.MessageType[0].Field[0]; f.GetTypeName() != ".M.NEntry" || f.Options != nil {
		t.Errorf("the field is %v", f)
	}
}

func TestBuiltInFilesCanBeImportedAndRegistered(t *testing.T) {
	texts := map[string]string{}
	for _, name := range []string{"descriptor", "timestamp", "struct", "api", "java_features"} {
		file := standardFile("google/protobuf/" + name + ".proto")
		texts[file.Path()] = toBase64(t, protodesc.ToFileDescriptorProto(file))
	}
	testkit.Must(t, fs.WalkDir(embedded, "builtin", func(path string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, "builtin/")
		if text, ok := embeddedFile(name); ok {
			texts[name] = text
		}
		return err
	}))
	text := proto3 + "message M { google.type.Date d = 1; confluent.type.Decimal n = 2; }"
	var references []format.Import
	for name, file := range texts {
		text += fmt.Sprintf("import %q;", name)
		references = append(references, format.Import{Name: name, Text: parse(t, file).Text()})
		formattest.Stable(t, Parse, format.Source{Text: file})
	}
	wantText(t, parse(t, text, references...).Normalized(), parse(t, text).Normalized())
}

func TestImportsAreNotReadFromDisk(t *testing.T) {
	absolute, err := filepath.Abs("testdata/proto2.proto")
	testkit.Must(t, err)
	for _, name := range []string{absolute, "file://" + absolute, "testdata/proto2.proto", "../testdata/proto2.proto"} {
		_, err := Parse(format.Source{Text: fmt.Sprintf("import %q;", name), Lax: true})
		formattest.WantError(t, err, "neither built in nor among the references")
	}
}

func TestInvalidSchemasAreRefusedWithTheReason(t *testing.T) {
	imports := []format.Import{
		{Name: "a", Text: "message A {}"}, {Name: "b", Text: `import "a";`}, {Name: "loop", Text: `import "loop";`},
	}
	for _, c := range []struct {
		text, want string
		lax        bool // accepted as a stored schema
	}{
		{" ", "empty", false},
		{"nonsense", "neither a .proto file nor", false},
		{"/* a\nb */ message {", "line 2, column 14", false},
		{"message M {} /*/", "does not end", false},
		{"message M { N n = 1; }", "M.n: the type N is not defined", false},
		{"message M { int32 a = 1; int32 b = 1; }", "conflicting fields", false},
		{"message M { int32 a; }", "invalid number", false},
		{`import "loop";`, "imports itself", false},
		{`import "a"; message A {}`, "conflict", false},
		{toBase64(t, &fileProto{MessageType: []*messageProto{{Name: new("A {} message B")}}}), "is invalid", false},
		{`import "b"; message M { A a = 1; }`, "not imported", true},
		{`import "a"; import "a";`, "twice", true},
		{"message M { reserved 1; int32 a = 1; }", "reserved", true},
		{`message M { int32 a = 1 [default = "x"]; }`, "default", true},
		{"message M { int32 a = 1 [deprecated = 7]; }", "M.a: the option deprecated", true},
		{"enum E { A = 0; B = 0; }", "non-aliased", true},
		{proto3 + "message M { int32 a_b = 1; int32 aB = 2; }", "same JSON name", true},
	} {
		_, err := Parse(format.Source{Text: c.text, Imports: imports})
		formattest.WantError(t, err, c.want)
		if _, err := Parse(format.Source{Text: c.text, Imports: imports, Lax: true}); (err == nil) != c.lax {
			t.Errorf("%s as a stored schema: %v", c.text, err)
		}
	}
}

// FuzzParse checks that the stored and normalized texts are stable, and that a schema's descriptor is a valid schema
// with the same messages, which can read its data.
func FuzzParse(f *testing.F) {
	for _, name := range samples {
		s := parse(f, sample(f, name))
		f.Add(s.Text())
		f.Add(string(s.(*schema).descriptor))
	}
	f.Add(parse(f, `edition = "2024"; option (a).b = {c <d: -0.0> [e.f]: [] [g.h/i] {}}; message M {}`).Text())
	f.Fuzz(func(t *testing.T, input string) {
		for _, text := range []string{input, base64.StdEncoding.EncodeToString([]byte(input))} {
			if s := formattest.Stable(t, Parse, format.Source{Text: text}); s != nil {
				binary := parse(t, serialized(t, s))
				formattest.WantReason(t, binary.CanRead(s, ""), "")
				wantText(t, strings.Join(binary.Names(), " "), strings.Join(s.Names(), " "))
			}
		}
	})
}
