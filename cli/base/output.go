package base

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// OutputFlag returns --output, which every command that prints data has.
func OutputFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "output", Aliases: []string{"o"}, Value: "table", Usage: "output `FORMAT`: table or json",
		Action: func(_ *cli.Context, v string) error {
			if v != "table" && v != "json" {
				return Usagef("--output must be table or json, not %q", v)
			}
			return nil
		},
	}
}

func JSONOutput(c *cli.Context) bool { return c.String("output") == "json" }

// Show prints value as JSON if -o json is given. Otherwise it prints the rows as a table.
func Show(c *cli.Context, value any, header []string, rows [][]string) error {
	return ShowText(c, value, func(w io.Writer) error { return PrintTable(w, header, rows) })
}

// ShowText prints value as JSON if -o json is given. Otherwise it calls the function text to print the output.
func ShowText(c *cli.Context, value any, text func(w io.Writer) error) error {
	if JSONOutput(c) {
		return PrintJSON(c.App.Writer, value)
	}
	return text(c.App.Writer)
}

// ShowLine prints value as JSON if -o json is given. Otherwise it prints the text as one line.
func ShowLine(c *cli.Context, value any, format string, args ...any) error {
	return ShowText(c, value, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, OneLine(fmt.Sprintf(format, args...)))
		return err
	})
}

// ShowLines prints the slice as JSON if -o json is given. Otherwise it prints one line for each element.
func ShowLines[T any](c *cli.Context, all []T, line func(T) string) error {
	return ShowText(c, all, func(w io.Writer) error {
		for _, one := range all {
			if _, err := fmt.Fprintln(w, OneLine(line(one))); err != nil {
				return err
			}
		}
		return nil
	})
}

// ShowBlocks prints the slice as JSON if -o json is given. Otherwise it prints one block of text for each element.
func ShowBlocks[T any](c *cli.Context, all []T, text func(io.Writer, T) error) error {
	return ShowText(c, all, func(w io.Writer) error {
		for i, one := range all {
			if i > 0 {
				fmt.Fprintln(w)
			}
			if err := text(w, one); err != nil {
				return err
			}
		}
		return nil
	})
}

// ShowWith is like Show for a command that may have partly failed. It returns err, and omits an empty table if err is
// not nil.
func ShowWith(c *cli.Context, value any, header []string, rows [][]string, err error) error {
	if err != nil && len(rows) == 0 && !JSONOutput(c) {
		return err
	}
	return errors.Join(err, Show(c, value, header, rows))
}

// Notef prints one line on standard error.
func Notef(c *cli.Context, format string, args ...any) {
	fmt.Fprintf(c.App.ErrWriter, "balsa: %s\n", fmt.Sprintf(format, args...))
}

// PrintJSON writes v, indented, with a newline.
func PrintJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// PrintTable writes rows in aligned columns under a header, without trailing spaces.
func PrintTable(w io.Writer, header []string, rows [][]string) error {
	var b bytes.Buffer
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	if len(header) > 0 {
		fmt.Fprintln(t, strings.Join(header, "\t"))
	}
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = OneLine(cell)
		}
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	out := bufio.NewWriter(w)
	for line := range strings.Lines(b.String()) {
		fmt.Fprintln(out, strings.TrimRight(line, " \n"))
	}
	return out.Flush()
}

func SortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// ShortList lists the first ten names, and counts the others.
func ShortList(names []string) string { return humanize.List(names, 10) }

// OptionalNumber formats a number, or returns "-" for nil.
func OptionalNumber(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}

// AgeText formats the time since a Unix timestamp in seconds, or returns "-" for nil.
func AgeText(seconds *int64) string {
	if seconds == nil {
		return "-"
	}
	return max(time.Since(time.Unix(*seconds, 0)), 0).Truncate(time.Second).String()
}

// PageWidth is the column at which text is wrapped. It is the width of the narrowest common terminal.
const PageWidth = 80

// WrapText breaks a text between words so that no line is wider than width, and begins each line with indent. A word
// that is too long gets a line of its own.
func WrapText(text string, width int, indent string) string {
	var b strings.Builder
	column := 0
	for word := range strings.FieldsSeq(text) {
		n := utf8.RuneCountInString(word)
		switch {
		case column == 0:
		case column+1+n > width:
			b.WriteByte('\n')
			column = 0
		default:
			b.WriteByte(' ')
			column++
		}
		if column == 0 {
			b.WriteString(indent)
			column = utf8.RuneCountInString(indent)
		}
		b.WriteString(word)
		column += n
	}
	return b.String()
}

// OptionalBytes formats a size, or returns "-" for nil.
func OptionalBytes(n *int64) string {
	if n == nil {
		return "-"
	}
	return humanize.Bytes(*n)
}
