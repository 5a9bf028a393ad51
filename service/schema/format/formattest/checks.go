package formattest

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/service/schema/format"
)

// WantError checks that err is short and contains want. If want is empty, err must be nil.
func WantError(t *testing.T, err error, want string) {
	t.Helper()
	if text := fmt.Sprint(err); (err == nil) != (want == "") || !strings.Contains(text, want) || len(text) > 8<<10 {
		t.Errorf("got the error %.500s, want %q", text, want)
	}
}

// WantReason checks that a reason contains want. If want is empty, there must be no reason.
func WantReason(t *testing.T, reasons []string, want string) {
	t.Helper()
	if text := strings.Join(reasons, "\n"); (len(reasons) == 0) != (want == "") || !strings.Contains(text, want) {
		t.Errorf("got the reasons %.500q, want %q", text, want)
	}
}

// Stable checks that parsing the stored or normalized text of a schema gives that text again. It returns the schema,
// or nil if src is invalid.
func Stable(t *testing.T, parse func(format.Source) (format.Schema, error), src format.Source) format.Schema {
	t.Helper()
	s, err := parse(src)
	if err != nil {
		return nil
	}
	for _, text := range []string{s.Text(), s.Normalized()} {
		src.Text = text
		again, err := parse(src)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if again.Text() != text || again.Normalized() != s.Normalized() {
			t.Fatalf("%s becomes %s, and %s when normalized", text, again.Text(), again.Normalized())
		}
	}
	return s
}

// List joins n generated elements with commas.
func List(n int, element func(i int) string) string {
	elements := make([]string, n)
	for i := range elements {
		elements[i] = element(i)
	}
	return strings.Join(elements, ",")
}

// Numbered joins n copies of a template with commas. In each copy, @ is its number from zero, and @+ is the next one.
func Numbered(n int, template string) string {
	return List(n, func(i int) string {
		return strings.ReplaceAll(strings.ReplaceAll(template, "@+", strconv.Itoa(i+1)), "@", strconv.Itoa(i))
	})
}

// ParseBounded checks the memory and the error, as in WantError, of parsing and normalizing a large schema.
func ParseBounded(t *testing.T, parse func(format.Source) (format.Schema, error), text, want string) (s format.Schema) {
	t.Helper()
	var err error
	retained := Bounded(t, func() { s, err = parse(format.Source{Text: strings.Clone(text)}) })
	WantError(t, err, want)
	if err != nil {
		return nil
	}
	t.Logf("%d bytes of source retain %d KiB, or %d per byte", len(text), retained>>10, retained/len(text))
	Bounded(t, func() { s.Normalized() })
	return s
}
