package protobuf

import (
	"encoding/base64"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

// numbered repeats a pattern, with another valid field number in place of # each time.
func numbered(n int, pattern string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(pattern, "#", strconv.Itoa(20_000+i)))
	}
	return b.String()
}

func delimited(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

func nest(levels int, value string, wrap func(string) string) string {
	for range levels {
		value = wrap(value)
	}
	return value
}

// collect frees all garbage. The contents of a sync.Pool survive one collection.
func collect() {
	runtime.GC()
	runtime.GC()
}

// bounded checks the error of f, and the memory that it allocates, including garbage.
func bounded(t *testing.T, name, want string, inputBytes int, f func() (any, error)) {
	t.Run(name, func(t *testing.T) {
		if testing.Short() && want == "" {
			t.Skip("the largest valid inputs are slow under the race detector")
		}
		var before, after runtime.MemStats
		collect()
		runtime.ReadMemStats(&before)
		result, err := f()
		collect()
		runtime.ReadMemStats(&after)
		runtime.KeepAlive(result)
		runtime.KeepAlive(f)
		formattest.WantError(t, err, want)
		allocated, retained := (after.TotalAlloc-before.TotalAlloc)>>20, int(after.HeapAlloc)-int(before.HeapAlloc)
		t.Logf("allocated %d MiB, retained %d KiB (%d per byte)", allocated, retained>>10, retained/inputBytes)
		if s, ok := result.(*schema); ok && retained > s.SizeBytes()+1<<20 {
			t.Errorf("the estimate is only %d KiB", s.SizeBytes()>>10)
		}
		if allocated > 224 || retained > 64<<20 {
			t.Error("that is too much")
		}
	})
}

func TestSchemasHaveBoundedCost(t *testing.T) {
	const n, large = maxFileTokens - 2000, "too large"
	long, repeat := strings.Repeat("x", 1000), strings.Repeat
	message := func(body string) string { return proto3 + "message M {" + body + "}" }
	binary := func(raw string) string { return base64.StdEncoding.EncodeToString([]byte(raw)) }
	deep := nest(2000, "", func(s string) string { return delimited(3, s) })
	meta := `import "confluent/meta.proto"; option (confluent.file_meta) = {`
	for _, c := range []struct{ name, text, want string }{
		{"one field", message("M m = 1;"), ""},
		{"built-in imports", sample(t, "proto3"), ""},
		{"fields", message(numbered(n/6, "M f#=#;")), ""},
		{"optional fields", message(numbered(n/7, "optional M f#=#;")), ""},
		{"maps", message(numbered(n/26, "map<bool,M>f#=#;")), ""},
		{"messages", numbered(n/4, "message M#{}"), ""},
		{"enum values", "enum E {" + numbered(n/4, "V#=#;") + "}", ""},
		{"options", message("M m = 1 [" + repeat("a=1,", n/4) + "a=1];"), ""},
		{"messages in an option", meta + "rules:[" + repeat("{},", n/3) + "{}]};", ""},
		{"descriptor", serialized(t, parse(t, meta+"}; message M {"+numbered(n/7, "M f#=#;")+"}")), ""},
		{"adjacent strings", "option a = " + repeat(`"0123456789"`, n) + ";", ""},
		{"control characters", `option java_package = "` + repeat("\x01", 1e6) + `";`, ""},
		{"comments", message(repeat("/**/", 1e6)), ""},
		{"deep scope", "package " + repeat("pppp.", 100) + `p; import "google/type/date.proto"; message M {` +
			numbered(15_000, "google.type.Date f#=#;") + "}", ""},
		{"long scope", "message " + long + "{" + numbered(1600, "map<bool,bool>f#=#;") + "}", ""},
		{"invalid escapes", `option a = "` + repeat(`\q`, 2e6) + `";`, "escape"},
		{"invalid characters", repeat("$        ", n), "invalid"},
		{"syntax errors", message(repeat("a =          ;", n/3)), "syntax error"},
		{"invalid numbers", message(numbered(n/5, "M f#=0;")), "greater than zero"},
		{"tokens", repeat(";", 4e6), large},
		{"nested messages", repeat("message M{", 1e5), "nesting"},
		{"nested option", "option a = {" + repeat("a<", 1e6), "nesting"},
		{"option path", "option " + repeat("a.", n/2) + "a = 1;", "nesting"},
		{"indents", "option a=" + repeat("{a:", 99) + "[" + repeat("1,", n/2) + "1]" + repeat("}", 99) + ";", large},
		{"long name", "message " + repeat(long, 1000) + "{}", large},
		{"long names", "message " + long + "{" + numbered(n/6, "bool f#=#;") + "}", large},
		{"reserved names", message("reserved " + numbered(n/2, `"f#",`) + `"f";`), large},
		{"shared options", message("extensions " + numbered(n/4, "#,") + "1 [" + repeat("a=1,", n/8) + "a=1];"), large},
		{"wide descriptor", binary(repeat("\x22\x00", 1e6)), large},
		{"deep descriptor", binary(delimited(4, deep)), "nesting"},
	} {
		bounded(t, c.name, c.want, len(c.text), func() (any, error) { return Parse(format.Source{Text: c.text}) })
	}
}

func TestImportsHaveBoundedCost(t *testing.T) {
	for _, c := range []struct {
		name, body, want string
	}{
		{"diamonds", "", ""},
		{"fields", numbered(maxTokens/format.MaxImports/5-5, "M f#=#;"), ""},
		{"maps", numbered(maxTokens/format.MaxImports/25-1, "map<bool,M>f#=#;"), ""},
		{"too many tokens", numbered(200, "M f#=#;"), "too large"},
	} {
		var src format.Source
		for i := range format.MaxImports {
			text := fmt.Sprintf("package p%d; %s message M { %s }", i, src.Text, c.body)
			src.Imports = append(src.Imports, format.Import{Name: strconv.Itoa(i), Text: text})
			src.Text = fmt.Sprintf(`import public "%d"; import public "%d";`, i, max(i-1, 0))
		}
		src.Text += "message Top { p0.M m = 1; }"
		bounded(t, c.name, c.want, len(src.Imports)*len(src.Imports[2].Text), func() (any, error) { return Parse(src) })
	}
}

func TestDecodingHasBoundedCost(t *testing.T) {
	const large, url = "too large", "x/shop.v1.Order"
	repeat := strings.Repeat
	s := parse(t, strings.Replace(sample(t, "proto3"), "PAID", repeat("P", 1000), 1))
	inAny := func(s string) string { return delimited(6, delimited(1, url)+delimited(2, s)) }
	parts := repeat("\x4a\x00", 4e6)
	for _, c := range []struct{ name, wire, want string }{
		{"long string", delimited(1, repeat("x", 15<<20)), ""},
		{"messages", repeat(delimited(9, "\x10\x01"), 100_000), ""},
		{"numbers", delimited(10, repeat("12345678", 600_000)), ""},
		{"map", numbered(80_000, "\x1a\x07\n\x05#"), ""},
		{"too many messages", parts, large},
		{"too many numbers", delimited(13, repeat("\x00", 8e6)), large},
		{"long enum names", delimited(13, repeat("\x01", 4e5)), large},
		{"escapes", delimited(1, repeat("\x00", 8e6)), large},
		{"nested messages", nest(1000, "", func(s string) string { return delimited(9, s) }), "nesting"},
		{"nested groups", repeat("\x7b", 8e6), "invalid"},
		{"nested Any", nest(1000, "", inAny), "nesting"},
		{"copies of Any", nest(90, delimited(1, repeat("x", 12e5)), inAny), large},
		{"messages in Any", inAny(parts), large},
		{"merged Any", delimited(6, delimited(1, "x/y")+delimited(2, parts)) + delimited(6, delimited(1, url)), "Any"},
	} {
		wire := []byte(c.wire)
		bounded(t, c.name, c.want, len(wire), func() (any, error) { return s.Decode(wire, nil) })
	}
}

func TestEncodingHasBoundedCost(t *testing.T) {
	const large = "too large"
	repeat := strings.Repeat
	s := parse(t, sample(t, "proto3"))
	for _, c := range []struct{ name, json, want string }{
		{"long string", `{"note":"` + repeat("x", 15<<20) + `"}`, ""},
		{"values", `{"free":[` + repeat("1,", 140_000) + `1]}`, ""},
		{"too many messages", `{"parts":[` + repeat("{},", 2e6) + `{}]}`, large},
		{"field mask", `{"mask":"` + repeat("a,", 4e6) + `a"}`, large},
		{"nesting", `{"free":` + repeat("[", 1e6), "nesting"},
		{"copies of Any", repeat(`{"extra":`, 90) + `{"note":"` + repeat("x", 4e6) + `"` +
			repeat(`,"\u0040type":"x/shop.v1.Order"}`, 90) + "}", large},
	} {
		text := []byte(c.json)
		bounded(t, c.name, c.want, len(text), func() (any, error) {
			wire, _, err := s.Encode(text, "")
			return wire, err
		})
	}
}
