package filter

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// properties belong to the message that the tests filter. Those from Kafka clients are strings, and the others are
// typed.
var properties = map[string]Value{
	"a": Text("10"), "d": Text("1.5"), "name": Text("Müller"), "region": Text("eu"), "code": Text("100%"), "vip": Text("TRUE"), "empty": Text(""),
	"n": Int(10), "big": Int(9007199254740993), "f": Float(0.1), "yes": Bool(true), "x-priority": Int(7), "id": Text("9007199254740993"), "id2": Text("9007199254740992"),
	"TAGS": Text("urgent"), "it's": Int(1), "path": Text("a_b!c"),
}

func get(name string) Value { return properties[name] }

func TestSQL(t *testing.T) {
	for _, c := range []struct {
		expression string
		want       logic
	}{
		// Numbers and text.
		{"a = 10", yes},
		{"a = 10.0", yes},
		{"a = '10'", yes},
		{"a = '10.0'", no},
		{"n = 10", yes},
		{"n = '10'", yes},
		{"a > 9", yes}, // not as text, where '10' < '9'
		{"a > '9'", no},
		{"d > 1", yes},
		{"d = 1.5", yes},
		{"f = 0.1", yes},
		{"region > 1", unknown},
		{"region = 'eu'", yes},
		{"region = 'EU'", no},
		{"region <> 'us'", yes},
		{"region != 'eu'", no},
		{"a = n", yes},
		{"big = 9007199254740993", yes},
		{"big = 9007199254740992", no},
		{"id = 9007199254740993 AND id <> 9007199254740992", yes},
		{"id = id2", no},
		{"empty = ''", yes},
		{"empty = 0", unknown},
		{"\"x-priority\" >= 7", yes},
		{"\"it's\" = 1", yes},
		{"1e1 = a AND .5 < d AND 2. > d", yes},
		// Missing properties.
		{"missing = 1", unknown},
		{"missing <> 1", unknown},
		{"NOT missing = 1", unknown},
		{"missing = 1 OR a = 10", yes},
		{"missing = 1 AND a = 11", no},
		{"missing = missing", unknown},
		{"missing IS NULL", yes},
		{"missing IS NOT NULL", no},
		{"a IS NOT NULL", yes},
		{"missing IN ('a')", unknown},
		{"missing NOT LIKE 'a'", unknown},
		{"missing + 1 = 1", unknown},
		{"missing + 1 IS NULL", yes},
		{"empty IS NULL", no},
		{"missing = 1 AND a = 10", unknown},
		{"missing = 1 OR a = 11", unknown},
		{"NOT (missing = 1 AND a = 11)", yes},
		{"missing = 1 OR NOT missing = 1", unknown},
		{"missing NOT IN (1)", unknown},
		{"missing NOT BETWEEN 1 AND 2", unknown},
		{"missing LIKE '%'", unknown},
		{"missing NOT CONTAINS 'a'", unknown},
		{"missing STARTSWITH ''", unknown},
		// Names are case-sensitive, and words of SQL are not.
		{"A = 10", unknown},
		{"tags IS NULL AND TAGS is not null", yes},
		// Booleans.
		{"vip", yes},
		{"NOT vip", no},
		{"vip = TRUE", yes},
		{"yes = true AND yes <> FALSE", yes},
		{"region", unknown},
		{"TRUE", yes},
		// Precedence.
		{"a = 1 AND a = 2 OR a = 10", yes},
		{"a = 10 OR a = 2 AND a = 3", yes},
		{"(a = 10 OR a = 2) AND a = 3", no},
		{"NOT a = 1 AND a = 10", yes},
		{"NOT a > 50", yes},
		{"NOT (a = 10 OR missing = 1)", no},
		{"NOT NOT a = 10", yes},
		{"1 + 2 * 3 = 7", yes},
		{"(1 + 2) * 3 = 9", yes},
		{"10 - 2 - 3 = 5", yes},
		{"12 / 2 * 3 = 18", yes},
		{"NOT a = 10 OR a = 10", yes},
		{"NOT a = 10 AND a = 1", no},
		{"NOT a BETWEEN 1 AND 5 AND a = 10", yes},
		{"a + 1 BETWEEN 5 * 2 + 1 AND 11", yes},
		{"-a = -10", yes},
		{"- - a = +10", yes},
		{"2 * -3 = -6", yes},
		// Arithmetic.
		{"a / 4 = 2.5", yes},
		{"a * d = 15", yes},
		{"a / 0 = 1", unknown},
		{"9223372036854775807 + 1 > 9223372036854775807", yes},
		{"region + 1 = 1", unknown},
		// BETWEEN, IN, LIKE and their opposites.
		{"a BETWEEN 10 AND 11", yes},
		{"a BETWEEN 9 AND 10", yes},
		{"a BETWEEN 11 AND 9", no},
		{"d BETWEEN 1 AND 2", yes},
		{"a NOT BETWEEN 10 AND 10", no},
		{"a BETWEEN 1 AND missing", unknown},
		{"region BETWEEN 1 AND 2", unknown},
		{"a NOT BETWEEN 1 AND 9 AND d = 1.5", yes},
		{"region BETWEEN 'a' AND 'f'", yes},
		{"missing BETWEEN 1 AND 2", unknown},
		{"a BETWEEN 11 AND missing", no}, // whatever the upper end is
		{"a IN (1, 10)", yes},
		{"a IN ('10', 3)", yes},
		{"a IN (-10)", no},
		{"a IN (10)", yes},
		{"a NOT IN (10)", no},
		{"a IN ('10.0')", no},
		{"region IN ('us', 'eu')", yes},
		{"region IN (1, 'eu')", yes},
		{"region IN (1, 2)", unknown}, // as region = 1 OR region = 2
		{"region NOT IN (1, 'us')", unknown},
		{"d IN (1.50)", yes},
		{"region NOT IN ('us', 'asia')", yes},
		{"name LIKE 'M_ller'", yes},
		{"name LIKE 'M%r'", yes},
		{"name LIKE 'm%'", no},
		{"name LIKE '%ü%l%'", yes},
		{"name LIKE 'M%x%'", no},
		{"name LIKE ''", no},
		{"empty LIKE '%'", yes},
		{"code LIKE '100!%' ESCAPE '!'", yes},
		{"region LIKE 'e!%' ESCAPE '!'", no},
		{"path LIKE 'a!_b!!_' ESCAPE '!'", yes},
		{"region LIKE 'e!_' ESCAPE '!'", no},
		{"code LIKE '100\\%' ESCAPE '\\'", yes},
		{"code LIKE '100\\%'", no}, // there is no escape character unless ESCAPE names one
		{"region LIKE 'e.'", no},
		{"region LIKE '___'", no},
		{"name NOT LIKE 'A%'", yes},
		{"n LIKE '1_'", yes},
		{"name CONTAINS 'ül' AND name STARTSWITH 'Mü' AND name ENDSWITH 'ler'", yes},
		{"name NOT CONTAINS 'x' AND name not startswith 'x' and name Not EndsWith 'x'", yes},
		{"name CONTAINS 'x' OR name STARTSWITH 'ül' OR name ENDSWITH 'ül'", no},
		{"name NOT CONTAINS 'ül' OR name NOT STARTSWITH 'M' OR name NOT ENDSWITH 'r'", no},
		{"name = 'Mü''ller'", no},
	} {
		f, err := SQL(c.expression)
		if err != nil {
			t.Errorf("%s: %v", c.expression, err)
			continue
		}
		if got := f.root.eval(get).truth(); got != c.want || f.Match(get) != (c.want == yes) {
			t.Errorf("%s: %d, want %d", c.expression, got, c.want)
		}
	}
}

func TestSQLErrors(t *testing.T) {
	for expression, want := range map[string]string{
		"":                                "at character 1: a property, a number or a text",
		"a =":                             "at character 4: a property",
		"a = 'x":                          "at character 5: the closing '",
		"a = 1 b":                         "at character 7: AND, OR or the end is expected, not \"b\"",
		"a IN (b)":                        "at character 7: a number or a text in single quotes",
		"a IN ()":                         "at character 7",
		"a IN (1 2)":                      "at character 9: , or ) is expected",
		"a NOT = 1":                       "at character 7: BETWEEN, IN",
		"a LIKE b":                        "at character 8",
		"a LIKE 'x' ESCAPE ''":            "at character 19: ESCAPE needs exactly one character",
		"a LIKE 'x!y' ESCAPE '!'":         "the escape character precedes 'y'",
		"a LIKE 'x!' ESCAPE '!'":          "ends with the escape character",
		"a BETWEEN 1 OR 2":                "at character 13: AND is expected",
		"(a = 1":                          "at character 7: ) is expected, not the end",
		"a = 1e999":                       "too large",
		"and = 1":                         "at character 1: a property",
		"a ; b":                           "at character 3",
		strings.Repeat("(", 300):          "more than 200",
		strings.Repeat("-", 300):          "more than 200",
		strings.Repeat("NOT ", 300) + "a": "more than 200",
		strings.Repeat("a", MaxLength+1):  "the limit is 32768",
	} {
		if _, err := SQL(expression); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v, want %q", expression, err, want)
		}
	}
}

func TestTags(t *testing.T) {
	for expression, want := range map[string]bool{"urgent": true, "a||urgent": true, " a || b ": false, "*": true, "Urgent": false} {
		if f, err := Tags(expression); err != nil || f.Match(get) != want {
			t.Errorf("%s: %v", expression, err)
		}
	}
	if f, err := Tags("*"); err != nil || !f.Match(func(string) Value { return Value{} }) {
		t.Error("* does not match a message without a tag", err)
	}
	for _, wrong := range []string{"", "a||", "||a", "a|b"} {
		if _, err := Tags(wrong); err == nil {
			t.Errorf("%q is taken", wrong)
		}
	}
}

func TestProperties(t *testing.T) {
	f, err := SQL("b > 1 AND (a LIKE 'x' OR NOT b IS NULL) AND c IN (1) AND d + e < 2 AND f CONTAINS 'x'")
	if err != nil || !slices.Equal(f.Properties(), []string{"a", "b", "c", "d", "e", "f"}) {
		t.Error(f.Properties(), err)
	}
}

// Any input gives either a syntax error with a valid position, or a filter that can be evaluated.
func FuzzSQL(f *testing.F) {
	f.Add("a = 10 AND NOT (name LIKE 'M%' ESCAPE '!' OR d NOT IN (1, 'x', -2.5e3)) OR missing IS NOT NULL")
	f.Add("a BETWEEN -1 AND 1+2*3/4 OR \"x-priority\" <> 'it''s'")
	f.Fuzz(func(t *testing.T, expression string) {
		c, err := SQL(expression)
		if err != nil {
			if e, ok := errors.AsType[*SyntaxError](err); !ok || e.Place < 0 || e.Place > len(expression) {
				t.Fatal(err)
			}
			return
		}
		c.Match(get)
	})
}

func BenchmarkMatch(b *testing.B) {
	for _, expression := range []string{"region = 'eu'", "region = 'eu' AND (a > 100 OR vip) AND code NOT LIKE 'test%'"} {
		f, err := SQL(expression)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(fmt.Sprint(len(expression)), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				f.Match(get)
			}
		})
	}
}
