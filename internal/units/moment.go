package units

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The unit of a Unix timestamp is inferred from its magnitude. Each limit corresponds to the year 5138.
const (
	maxUnixSeconds = 100_000_000_000
	maxUnixMillis  = 1000 * maxUnixSeconds
	maxUnixMicros  = 1000 * maxUnixMillis
)

var (
	unixPattern = regexp.MustCompile(`^[0-9]+(\.[0-9]+)?$`)

	// layouts are the accepted time formats. A time without a zone is in UTC.
	layouts = []string{
		"2006-01-02T15:04:05Z07:00", "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04Z07:00", "2006-01-02T15:04Z0700",
		"2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02T15", "2006-01-02",
		"20060102T150405Z0700", "20060102T150405", "20060102150405", "20060102",
	}
)

// Moment parses a point in time in one of these forms:
//
//	1714564800, 1714564800000        Unix time; the magnitude selects s, ms, µs or ns
//	2024-05-01T12:00:00+02:00        RFC 3339
//	2024-05-01 12:00, 2024-05-01     its shorter forms, in UTC if no zone is given
//	2h, -2h, 7d                      that long ago
//	+2h                              that far in the future
//	now
func Moment(s string, now time.Time) (time.Time, error) {
	text := strings.TrimSpace(s)
	if strings.EqualFold(text, "now") {
		return now, nil
	}
	if t, ok := date(text); ok {
		return t, nil
	}
	if unixPattern.MatchString(text) {
		return unix(text)
	}
	past := strings.TrimSuffix(text, " ago")
	if d, err := Duration(past); err == nil && past != "" {
		switch {
		case strings.HasPrefix(past, "+"):
			return now.Add(d), nil
		case d > 0:
			d = -d
		}
		return now.Add(d), nil
	}
	return time.Time{}, fmt.Errorf("%q is not a time such as 2024-05-01T12:00:00Z, 1714564800 (Unix) or 2h (ago)", s)
}

func date(s string) (time.Time, bool) {
	s = strings.ToUpper(strings.Replace(s, ",", ".", 1))
	for _, zone := range []string{" UTC", " GMT"} {
		if at, ok := strings.CutSuffix(s, zone); ok {
			s = at + "Z"
		}
	}
	if len(s) > 10 && s[10] == ' ' {
		s = s[:10] + "T" + strings.Replace(s[11:], " ", "", 1) // date --rfc-3339 and databases write "2024-05-01 12:00:00 +0200"
	}
	for _, layout := range layouts {
		if t, err := time.Parse(layout, s); err == nil && t.Year() >= 1970 {
			return t, true
		}
	}
	return time.Time{}, false
}

func unix(s string) (time.Time, error) {
	whole, fraction, _ := strings.Cut(s, ".")
	n, err := strconv.ParseInt(whole, 10, 64)
	if err != nil {
		return time.Time{}, fmt.Errorf("%q is too large for a time", s)
	}
	switch {
	case n < maxUnixSeconds:
		nanos, _ := strconv.ParseInt((fraction + "000000000")[:9], 10, 64)
		return time.Unix(n, nanos), nil
	case n < maxUnixMillis:
		return time.UnixMilli(n), nil
	case n < maxUnixMicros:
		return time.UnixMicro(n), nil
	}
	return time.Unix(0, n), nil
}
