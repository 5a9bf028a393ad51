package base

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/editdist"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/units"
)

func CommandPath(c *cli.Context) string {
	return strings.TrimPrefix(c.Command.HelpName, "balsa ")
}

func FindFlag(flags []cli.Flag, name string) cli.Flag {
	for _, f := range flags {
		if hasName(f, name) {
			return f
		}
	}
	return nil
}

// hasName reports whether name is the name of a flag or one of its aliases. It avoids Flag.Names for the common types,
// because that method runs a regular expression, and each start of the program searches the flags of all commands.
func hasName(f cli.Flag, name string) bool {
	switch f := f.(type) {
	case *connectFlag:
		return hasName(f.StringFlag, name)
	case *cli.StringFlag:
		return f.Name == name || slices.Contains(f.Aliases, name)
	case *cli.BoolFlag:
		return f.Name == name || slices.Contains(f.Aliases, name)
	case *cli.StringSliceFlag:
		return f.Name == name || slices.Contains(f.Aliases, name)
	case *cli.IntFlag:
		return f.Name == name || slices.Contains(f.Aliases, name)
	case *cli.DurationFlag:
		return f.Name == name || slices.Contains(f.Aliases, name)
	}
	return slices.Contains(f.Names(), name)
}

// DryRunFlag returns --dry-run for commands that otherwise act immediately.
func DryRunFlag() cli.Flag {
	return &cli.BoolFlag{Name: "dry-run", Usage: "show what would be done, without doing it"}
}

func RegexFlag() cli.Flag {
	return &cli.BoolFlag{
		Name: "regex", Usage: "treat each TOPIC as a regular expression that must match the whole name",
	}
}

func ConfigFlag(usage string) cli.Flag {
	return &cli.StringSliceFlag{Name: "config", Aliases: []string{"c"}, Usage: usage}
}

// Int32 returns the value of an integer flag that the protocols carry in 32 bits.
func Int32(c *cli.Context, flag string) (int32, error) {
	n := c.Int(flag)
	if n != int(int32(n)) {
		return 0, Usagef("--%s must fit into 32 bits; %d is out of range", flag, n)
	}
	return int32(n), nil
}

// KeyValues parses the KEY=VALUE values of a flag and keeps their order.
func KeyValues(flag string, values []string) ([][2]string, error) {
	var out [][2]string
	for _, v := range values {
		key, value, ok := strings.Cut(v, "=")
		if !ok || key == "" {
			return nil, Usagef("--%s expects KEY=VALUE, got %q", flag, v)
		}
		out = append(out, [2]string{key, value})
	}
	return out, nil
}

// TopicSettings parses the topic settings in --config. It converts durations and sizes with units to plain numbers, and
// prints each conversion on standard error.
func TopicSettings(c *cli.Context) ([][2]string, error) {
	pairs, err := KeyValues("config", c.StringSlice("config"))
	for i, kv := range pairs {
		if n, ok := operations.PlainSetting(kv[0], kv[1]); ok {
			pairs[i][1] = strconv.FormatInt(n, 10)
			fmt.Fprintf(c.App.ErrWriter, "%s=%s: %d\n", kv[0], kv[1], n)
		}
	}
	return pairs, err
}

// ReadTime parses the time in a flag. It echoes the result on standard error, because Unix times, durations such as 2h
// and times without a zone are ambiguous.
func ReadTime(c *cli.Context, flag, value string) (time.Time, error) {
	now := time.Now()
	at, err := units.Moment(value, now)
	if err != nil {
		return at, Usagef("--%s: %v", flag, err)
	}
	EchoTime(c, flag, at, now)
	return at, nil
}

func EchoTime(c *cli.Context, flag string, at, now time.Time) {
	fmt.Fprintf(c.App.ErrWriter, "--%s: %s, %s\n", flag, at.UTC().Format("2006-01-02T15:04:05.999Z07:00"), relativeTime(at, now))
}

// relativeTime describes how far a time is from now: "2h0m0s ago", "3 days ago", "in 5m0s".
func relativeTime(at, now time.Time) string {
	d := now.Sub(at).Round(time.Second)
	text := d.Abs().String()
	if days := int(d.Abs() / (24 * time.Hour)); days >= 2 {
		text = humanize.Plural(days, "day")
	}
	if d < 0 {
		return "in " + text
	}
	return text + " ago"
}

// Suggest returns a hint that names the known word closest to word. If none is close, the hint points to --help.
func Suggest(word string, known []string) string {
	return cmp.Or(DidYouMean(word, known), "; see --help")
}

// DidYouMean is like Suggest, but returns "" if no known word is close.
func DidYouMean(word string, known []string) string {
	// A word that was cut short is less likely than one typing error, and more likely than two.
	const errorCost, prefixCost, tooHigh = 2, 3, 5
	hint, lowest := "", tooHigh
	for _, k := range known {
		cost := errorCost * editdist.Distance(word, k)
		if strings.HasPrefix(k, word) && len(word) > 1 {
			cost = min(cost, prefixCost)
		}
		if cost < lowest {
			hint = fmt.Sprintf("; did you mean %s?", k)
			lowest = cost
		}
	}
	return hint
}

// WithTimeLimit returns a context that ends after the duration in a flag. Zero or less means no limit.
func WithTimeLimit(c *cli.Context, flag string) (context.Context, context.CancelFunc) {
	if d := c.Duration(flag); d > 0 {
		return context.WithTimeout(c.Context, d)
	}
	return context.WithCancel(c.Context)
}
