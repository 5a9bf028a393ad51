package meta

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestPermissionPatternsBecomeNamesAndPrefixes(t *testing.T) {
	for _, c := range []struct {
		pattern, want string
		narrowed      bool
	}{
		{"", "^$", false},
		{"^$", "^$", false},
		{".*", ".*", false},
		{"^.*$", ".*", false},
		{".+", ".*", false},
		{"^orders$", "^orders$", false},
		{`^orders\.`, `^orders\..*`, false},
		{`^(amq\.gen.*|amq\.default)$`, `^amq\.default$|^amq\.gen.*`, false},
		{"^(in|out)-[12]$", "^in-1$|^in-2$|^out-1$|^out-2$", false},
		{"^jobs?$", "^job$|^jobs$", false},
		{"log.*", "^log.*", true},
		{"^amq.gen", `^amq\.gen.*`, true},
	} {
		selectors, narrowed, err := selectorsOf(c.pattern)
		if got := patternOf(selectors); err != nil || got != c.want || narrowed != c.narrowed {
			t.Errorf("%q: %q, narrowed %v, %v", c.pattern, got, narrowed, err)
		}
	}
	for _, pattern := range []string{
		"orders", "-dlq$", ".*-dlq", "^a.*b$", `^\d+$`, "^(?!secret)", "(?i)^orders", "^[^x]", "^app.+", "(", "^.$",
		"^" + strings.Repeat("[ab]", 30), "^" + strings.Repeat("a", maxPatternBytes),
	} {
		if selectors, _, err := selectorsOf(pattern); err == nil {
			t.Errorf("%.100q is accepted as %.100q", pattern, patternOf(selectors))
		}
	}
}

// Every pattern of up to five pieces is refused, or selects no name that it does not match. Unless it is reported as
// narrowed, it selects exactly those names.
func TestTranslatedPatternsNeverGrantMore(t *testing.T) {
	combine := func(pieces []string, depth int) []string {
		all, last := []string(nil), []string{""}
		for range depth {
			var next []string
			for _, head := range last {
				for _, piece := range pieces {
					next = append(next, head+piece)
				}
			}
			all, last = append(all, next...), next
		}
		return all
	}
	names := combine([]string{"a", "b", "."}, 3)
	for _, pattern := range combine([]string{"^", "$", "a", "b?", ".", ".*", ".+", "|"}, 5) {
		selectors, narrowed, err := selectorsOf(pattern)
		if err != nil {
			continue
		}
		expression := regexp.MustCompile(pattern)
		for _, name := range names {
			selected := slices.ContainsFunc(selectors, func(s selector) bool { return name == s.name || (s.prefix && strings.HasPrefix(name, s.name)) })
			if matched := expression.MatchString(name); selected != matched && (selected || !narrowed) {
				t.Fatalf("%q became %q: %q is selected: %v", pattern, patternOf(selectors), name, selected)
			}
		}
	}
}
