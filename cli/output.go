package cli

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/urfave/cli/v2"
)

// outputFlag is -o on every command that prints data.
func outputFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "output", Aliases: []string{"o"}, Value: "table", Usage: "`FORMAT` of the output: table or json",
		Action: func(_ *cli.Context, v string) error {
			if v != "table" && v != "json" {
				return usagef("--output is table or json, not %q", v)
			}
			return nil
		},
	}
}

func jsonOutput(c *cli.Context) bool { return c.String("output") == "json" }

// show prints value with -o json, and otherwise rows under their header.
func show(c *cli.Context, value any, header []string, rows [][]string) error {
	return showText(c, value, func(w io.Writer) error { return printTable(w, header, rows) })
}

// showText prints value with -o json, and otherwise what text writes.
func showText(c *cli.Context, value any, text func(w io.Writer) error) error {
	if jsonOutput(c) {
		return printJSON(c.App.Writer, value)
	}
	return text(c.App.Writer)
}

// showLines prints all with -o json, and otherwise a line for each.
func showLines[T any](c *cli.Context, all []T, line func(T) string) error {
	return showText(c, all, func(w io.Writer) error {
		for _, one := range all {
			if _, err := fmt.Fprintln(w, oneLine(line(one))); err != nil {
				return err
			}
		}
		return nil
	})
}

// showBlocks prints all with -o json, and otherwise each as text with a blank line between.
func showBlocks[T any](c *cli.Context, all []T, text func(io.Writer, T) error) error {
	return showText(c, all, func(w io.Writer) error {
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

// showWith is show for a command of which a part may have failed. It returns err, and prints no empty table beside it.
func showWith(c *cli.Context, value any, header []string, rows [][]string, err error) error {
	if err != nil && len(rows) == 0 && !jsonOutput(c) {
		return err
	}
	return errors.Join(err, show(c, value, header, rows))
}

// printJSON writes v, indented, with a newline.
func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// printTable writes rows under a header, in columns, without blanks at the lines' ends.
func printTable(w io.Writer, header []string, rows [][]string) error {
	var b bytes.Buffer
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	if len(header) > 0 {
		fmt.Fprintln(t, strings.Join(header, "\t"))
	}
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = oneLine(cell)
		}
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for line := range strings.Lines(b.String()) {
		if _, err := fmt.Fprintln(w, strings.TrimRight(line, " \n")); err != nil {
			return err
		}
	}
	return nil
}

// topicID prints a topic's ID as Kafka's tools do.
func topicID(id [16]byte) string { return base64.RawURLEncoding.EncodeToString(id[:]) }
