package cli

import (
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/units"
	"github.com/balsa-broker/balsa/internal/words"
)

// readTime reads the time that a flag gives. It prints the time on standard error as it was understood, because Unix times, 2h and times without a zone
// have more than one reading.
func readTime(c *cli.Context, flag, value string) (time.Time, error) {
	now := time.Now()
	at, err := units.Moment(value, now)
	if err != nil {
		return at, usagef("--%s: %v", flag, err)
	}
	echoTime(c, flag, at, now)
	return at, nil
}

func echoTime(c *cli.Context, flag string, at, now time.Time) {
	fmt.Fprintf(c.App.ErrWriter, "--%s: %s, %s\n", flag, at.UTC().Format("2006-01-02T15:04:05.999Z07:00"), relativeTime(at, now))
}

// relativeTime describes how far a time is from now: "2h0m0s ago", "3 days ago", "in 5m0s".
func relativeTime(at, now time.Time) string {
	d := now.Sub(at).Round(time.Second)
	text := d.Abs().String()
	if days := int(d.Abs() / (24 * time.Hour)); days >= 2 {
		text = words.Plural(days, "day")
	}
	if d < 0 {
		return "in " + text
	}
	return text + " ago"
}
