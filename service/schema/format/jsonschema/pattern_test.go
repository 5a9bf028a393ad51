package jsonschema

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/format/formattest"
)

func TestCountedPatternsMatchAsInGo(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	var draw func(depth int) string
	draw = func(depth int) string {
		atom := pick("a", "ab", "(?i:A)", ".", "(?s:.)", "[^a]", "[b{2}]", `\{`, `\x{61}`, `\p{L}`, `(\b)`, "(?m:$)")
		if depth > 0 {
			atom = "(?:" + draw(random.IntN(depth)) + pick("", "|") + draw(depth-1) + ")"
		}
		return atom + pick("", "", "?", "*", "+", "{0}", "{2}", "{1,3}", "{0,2}?", "{2,}")
	}
	for range 3000 {
		text := pick("", "^", "^") + draw(random.IntN(4)) + pick("", "$", "$")
		tree, want := parseCounted(text), regexp.MustCompile(text)
		if tree == nil {
			t.Fatalf("%s is not parsed", text)
		}
		for s := ""; len(s) < 8; s += pick("a", "a", "b", "é", "2", "{", "\n") {
			if got := new(budget).matchCounted(tree, s); got != want.MatchString(s) {
				t.Fatalf("%s on %q: got %t", text, s, got)
			}
		}
	}
}

func TestUncheckedPatternsAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		`{"pattern":"^a{1,5000}$"}`:                               "",
		`{"pattern":"a{5000,1}"}`:                                 "a{5000,1}",
		`{"items":{"pattern":"(a)\\1"}}`:                          `(a)\1`,
		`{"propertyNames":{"pattern":"\\p{Alpha}"}}`:              "Alpha",
		`{"patternProperties":{"a":{},"^(?!x)":{}}}`:              "^(?!x)",
		`{"allOf":[` + numbered(30, `{"pattern":"(?=@)"}`) + `]}`: "too many",
	} {
		formattest.WantReason(t, mustParse(t, text).(format.Approximate).Unchecked(), want)
	}
}

func TestLargeCountMatchesALongString(t *testing.T) {
	if matches, known := new(budget).match(`^[a-z]{1,1000000}$`, strings.Repeat("a", 1_000_000)); !matches || !known {
		t.Errorf("matches: %t, known: %t", matches, known)
	}
}
