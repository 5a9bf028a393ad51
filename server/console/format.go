package console

import (
	"fmt"
	"html/template"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/units"
)

// templateFuncs returns the functions that the templates can call. Only highlight and jsonLine return markup.
func templateFuncs() template.FuncMap {
	return template.FuncMap{
		"link":       link,
		"do":         func(action string, pairs ...any) string { return link("do/"+action, pairs...) },
		"static":     func(file string) string { return link("static/"+file, "v", staticVersion()) },
		"count":      orDash(countText),
		"bytes":      orDash(func(n float64) string { return humanize.Bytes(int64(n)) }),
		"rate":       orDash(rateText),
		"seconds":    orDash(func(n float64) string { return durationText(time.Duration(math.Ceil(min(n, 1e9))) * time.Second) }),
		"percent":    orDash(func(n float64) string { return fmt.Sprintf("%.0f %%", 100*n) }),
		"positive":   func(v any) bool { n, ok := valueOf(v); return ok && n > 0 },
		"ints":       func(ids []int32) string { return strings.ReplaceAll(humanize.Ints(ids), ",", ", ") },
		"plural":     pluralText,
		"moment":     func(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05.000") },
		"ago":        func(t time.Time) string { return durationText(time.Since(t)) },
		"has":        slices.Contains[[]int32],
		"add":        func(a, b int) int { return a + b },
		"list":       func(all ...any) []any { return all },
		"step":       splitStep,
		"lead":       lead,
		"chart":      newChart,
		"peak":       peakOf,
		"plot":       newPlot,
		"arguments":  listArguments,
		"hasPrefix":  strings.HasPrefix,
		"lower":      strings.ToLower,
		"highlight":  highlight,
		"jsonLine":   highlightLine,
		"schemaType": typeName,
		"json":       jsonText,
	}
}

// valueOf converts an integer, a float or a pointer to one of them to float64.
func valueOf(v any) (n float64, ok bool) {
	switch value := reflect.Indirect(reflect.ValueOf(v)); {
	case !value.IsValid():
	case value.CanInt():
		return float64(value.Int()), true
	case value.CanFloat():
		return value.Float(), true
	}
	return 0, false
}

// orDash wraps a number format so that a missing number is shown as a dash.
func orDash(text func(float64) string) func(any) string {
	return func(v any) string {
		if n, ok := valueOf(v); ok {
			return text(n)
		}
		return "–"
	}
}

// countText formats a number as in 1,234,567.
func countText(n float64) string {
	s := strconv.FormatFloat(n, 'f', 0, 64)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// pluralText returns "1 message" or "1,234 messages".
func pluralText(n int, noun string) string {
	return countText(float64(n)) + strings.TrimLeft(humanize.Plural(n, noun), "0123456789")
}

func rateText(n float64) string {
	if n > 0 && n < 10 {
		return strconv.FormatFloat(max(n, 0.1), 'f', 1, 64)
	}
	return countText(n)
}

// durationText formats a duration with its two largest units: 3 d 4 h, 5 min 10 s.
func durationText(d time.Duration) string {
	sizes := []struct {
		name string
		size time.Duration
	}{{"d", 24 * time.Hour}, {"h", time.Hour}, {"min", time.Minute}, {"s", time.Second}}
	for i, u := range sizes[:3] {
		if d < u.size {
			continue
		}
		text := fmt.Sprintf("%d %s", d/u.size, u.name)
		if rest := d % u.size / sizes[i+1].size; rest > 0 {
			text += fmt.Sprintf(" %d %s", rest, sizes[i+1].name)
		}
		return text
	}
	return fmt.Sprintf("%d s", max(0, d/time.Second))
}

// sentence turns an error text into a sentence. It capitalizes the first word only if that word consists entirely of
// lowercase letters, because any other word may be a name.
func sentence(s string) string {
	first, rest, _ := strings.Cut(s, " ")
	if first != "you" && strings.HasPrefix(rest, "may not do this") { // A broker's refusal begins with the user's name.
		return sentence("the user " + s)
	}
	if first != "" && strings.Trim(first, "abcdefghijklmnopqrstuvwxyz") == "" {
		s = strings.ToUpper(s[:1]) + s[1:]
	}
	return strings.TrimSuffix(s, ".") + "."
}

// step is one suggested next step of an operations.Finding: a text, a command, or both.
type step struct{ Text, Command string }

func splitStep(next string) step {
	if strings.HasPrefix(next, "balsa ") {
		return step{Command: next}
	}
	if text, command, ok := strings.Cut(next, ": balsa "); ok {
		return step{strings.TrimSuffix(sentence(text), ".") + ":", "balsa " + command}
	}
	return step{Text: sentence(next)}
}

// timeOf converts a record's timestamp. It clamps the value, because producers can set any timestamp and JSON encoding
// fails for years after 9999.
func timeOf(millis int64) time.Time {
	return time.UnixMilli(min(max(millis, -1), 253402300799999)).UTC()
}

// momentOf parses a time that the user has entered.
func momentOf(text string) (time.Time, error) {
	at, err := units.Moment(strings.TrimSpace(text), time.Now())
	if err != nil {
		return at, invalidField("at", "the time: %v", err)
	}
	return at, nil
}
