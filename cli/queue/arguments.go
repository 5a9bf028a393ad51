package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// The commands for queues, exchanges and virtual hosts use the broker's RabbitMQ-compatible management API under /api.

// managementFlags returns a command's own flags, followed by --vhost and the connection flags.
func managementFlags(own ...cli.Flag) []cli.Flag {
	return base.APIFlags(append(own, base.VHostFlag())...)
}

func argumentFlag(usage string) cli.Flag {
	return &cli.StringSliceFlag{Name: "argument", Aliases: []string{"a"}, KeepSpace: true, Usage: usage}
}

// amqpArguments parses the values of --argument.
func amqpArguments(c *cli.Context) (map[string]any, error) {
	pairs, err := base.KeyValues("argument", c.StringSlice("argument"))
	return operations.Arguments(pairs), err
}

// warnOfUnknown warns about each argument that is not known. The broker stores it without an error, as RabbitMQ does.
func warnOfUnknown(c *cli.Context, arguments map[string]any, known []string) {
	for _, name := range base.SortedKeys(arguments) {
		if !slices.Contains(known, name) {
			base.Notef(c, "warning: the argument %q is not known, and has no effect%s", name,
				base.DidYouMean(name, known))
		}
	}
}

// withNoEffect appends a note to text that lists the named arguments as having no effect.
func withNoEffect(text string, names []string) string {
	if len(names) == 0 {
		return text
	}
	return text + " (no effect: " + strings.Join(names, ", ") + ")"
}

// argumentsText shows arguments in one line.
func argumentsText(arguments map[string]any) string {
	var parts []string
	for _, name := range base.SortedKeys(arguments) {
		value := arguments[name]
		if number, ok := value.(float64); ok { // %v would print 3.6e+09
			value = strconv.FormatFloat(number, 'f', -1, 64)
		}
		parts = append(parts, fmt.Sprintf("%s=%v", name, value))
	}
	if len(parts) == 0 {
		return "-"
	}
	return strings.Join(parts, " ")
}

// eachNamed calls the function `do` for each argument of the command and prints the results.
func eachNamed(c *cli.Context, do func(name string) (done string, err error)) error {
	type result struct {
		Name   string `json:"name"`
		Status string `json:"status"`
	}
	results := []result{}
	done, failures := base.EachName(c, base.AnyOrder, do)
	var unknown []string
	for i, name := range c.Args().Slice() {
		switch {
		case failures[i] == nil:
			results = append(results, result{name, done[i]})
		case c.Context.Err() != nil:
			unknown, failures[i] = append(unknown, name), nil
		case c.NArg() > 1:
			failures[i] = fmt.Errorf("%s: %w", name, failures[i])
		}
	}
	if len(unknown) > 0 {
		failures = append(failures,
			fmt.Errorf("%w; the outcome is unknown for %s", context.Cause(c.Context), base.ShortList(unknown)))
	}

	return errors.Join(append(failures, base.ShowLines(c, results, func(r result) string { return r.Name + ": " + r.Status }))...)
}
