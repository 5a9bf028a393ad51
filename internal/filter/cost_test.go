package filter

import (
	"regexp"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func mustCompile(t testing.TB, expression string) *Filter {
	t.Helper()
	f, err := SQL(expression)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestNestedBetweenReadsItsPropertyOnce(t *testing.T) {
	f := mustCompile(t, strings.Repeat("(", 20)+"a"+strings.Repeat(") BETWEEN FALSE AND TRUE", 20))
	reads := 0
	matches := f.Match(func(string) Value { reads++; return Text("true") })
	if !matches || reads != 1 || f.CheckCost() != nil {
		t.Errorf("matches %v after %d reads; %v", matches, reads, f.CheckCost())
	}
}

func TestExpensiveExpressionsAreRefusedButCompile(t *testing.T) {
	for expression, refused := range map[string]bool{
		strings.Repeat("a = 1 OR ", MaxCost-1) + "b":          false,
		strings.Repeat("a = 1 OR ", MaxCost) + "b":            true,
		"a IN (" + strings.Repeat("1,", 10_000) + "2)":        false,
		"a LIKE '%" + strings.Repeat("a", 30_000) + "b%'":     false,
		"a LIKE '%" + strings.Repeat("_", 30_000) + "b'":      false,
		"a LIKE '%" + strings.Repeat("a_", MaxCost/2) + "b%'": true,
		"'x' LIKE '%" + strings.Repeat("a_", MaxCost) + "b%'": true,
	} {
		if err := mustCompile(t, expression).CheckCost(); (err != nil) != refused {
			t.Errorf("%.40s (%d bytes): %v", expression, len(expression), err)
		}
	}
}

func TestLikeAgreesWithRegularExpressions(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		pattern := rapid.StringOfN(rapid.RuneFrom([]rune("abé%%_")), 0, 7, -1).Draw(r, "pattern")
		values := rapid.SliceOfN(rapid.StringOfN(rapid.RuneFrom([]rune("abé")), 0, 8, -1), 50, 50).Draw(r, "values")
		model := regexp.MustCompile("^" + strings.NewReplacer("%", ".*", "_", ".").Replace(pattern) + "$")
		f := mustCompile(t, "a LIKE '"+pattern+"'")
		for _, value := range values {
			if got := f.Match(func(string) Value { return Text(value) }); got != model.MatchString(value) {
				r.Fatalf("%q LIKE %q is %v", value, pattern, got)
			}
		}
	})
}
