package units

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

var (
	durationPattern = regexp.MustCompile(`^(?: *(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+) *[A-Za-zµμ]+)+ *$`)
	durationPart    = regexp.MustCompile(`([0-9.]+) *([A-Za-zµμ]+)`)
)

var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond,
	"us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
	"ms": time.Millisecond, "milliseconds": time.Millisecond, "millisecond": time.Millisecond,
	"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day,
	"w": week, "week": week, "weeks": week,
}

// Duration parses the syntax of time.ParseDuration plus days and weeks: 90s, 1h30m, 7d, 2 weeks. A day is 24 hours.
// Every number except 0 needs a unit.
func Duration(s string) (time.Duration, error) {
	text := strings.TrimSpace(s)
	negative := strings.HasPrefix(text, "-")
	text = strings.TrimLeft(strings.TrimPrefix(strings.TrimPrefix(text, "-"), "+"), " ")
	if text == "0" {
		return 0, nil
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return 0, fmt.Errorf("%q has no unit: ms, s, m, h, d or w", s)
	}
	if !durationPattern.MatchString(text) {
		return 0, fmt.Errorf("%q is not a duration such as 90s, 1h30m or 7d", s)
	}
	var sum float64
	var exact time.Duration
	for _, part := range durationPart.FindAllStringSubmatch(text, -1) {
		unit, known := durationUnits[strings.ToLower(part[2])]
		if !known || part[2] == "M" { // M could mean months, which have no fixed length
			return 0, fmt.Errorf("%q is not a duration: the units are ms, s, m (minutes), h, d and w", s)
		}
		n, err := strconv.ParseFloat(part[1], 64)
		if err != nil {
			return 0, fmt.Errorf("%q is not a duration such as 90s, 1h30m or 7d", s)
		}
		if sum += n * float64(unit); sum >= math.MaxInt64 {
			return 0, fmt.Errorf("%q is too long for a duration", s)
		}
		whole, fraction := math.Modf(n)
		exact += time.Duration(whole)*unit + time.Duration(math.Round(fraction*float64(unit)))
	}
	if negative {
		exact = -exact
	}
	return exact, nil
}
