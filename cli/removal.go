package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
)

// removalHelp ends the first paragraph of the help of every command that uses removalFlags.
const removalHelp = "At a terminal it shows what would be removed and asks first, unless --yes is given. In a script it does not ask."

// removalFlags are those of a command that deletes what its arguments name, after the command's own.
func removalFlags(own ...cli.Flag) []cli.Flag {
	return append(own, yesFlag(), dryRunFlag(), outputFlag())
}

// shouldPrompt reports whether a command that removes something by name has to ask first: a person can see the question and answer it.
func shouldPrompt(c *cli.Context) bool {
	return !c.Bool("yes") && !c.Bool("dry-run") && isTerminal(c.App.Reader) && isTerminal(c.App.ErrWriter)
}

// confirmRemoval lists what would be removed and asks for consent. With nothing to list it does not ask, and the command reports what is missing.
func confirmRemoval(c *cli.Context, lines []string) (bool, error) {
	if len(lines) == 0 {
		return true, nil
	}
	for _, line := range lines {
		fmt.Fprintln(c.App.ErrWriter, oneLine(line))
	}
	return confirmOn(c, c.App.ErrWriter, "Continue?")
}

// contents counts what an object holds. Counts that do not apply, or that are not known, are nil.
type contents struct {
	Queues    *int64 `json:"queues,omitempty"`
	Exchanges *int64 `json:"exchanges,omitempty"`
	Messages  *int64 `json:"messages,omitempty"`
	Records   *int64 `json:"records,omitempty"`
	Consumers *int64 `json:"consumers,omitempty"`
	Bindings  *int64 `json:"bindings,omitempty"`
	Offsets   *int64 `json:"offsets,omitempty"`
}

// text is " (3 messages, 1 consumer)", or empty if nothing is known.
func (n contents) text() string {
	var parts []string
	for _, part := range []struct {
		count *int64
		noun  string
	}{
		{n.Queues, "queue"},
		{n.Exchanges, "exchange"},
		{n.Messages, "message"},
		{n.Records, "record"},
		{n.Consumers, "consumer"},
		{n.Bindings, "binding"},
		{n.Offsets, "offset"},
	} {
		if part.count != nil {
			parts = append(parts, words.Plural(int(*part.count), part.noun))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}

func countOf[T any](list []T) *int64 { return new(int64(len(list))) }

// removal purges or deletes objects of the management API, one for each argument.
type removal struct {
	noun string // queue
	done string // deleted
	// inspect returns what would be removed with an object. It fails if the object does not exist, or if a flag forbids its removal.
	inspect func(name string) (contents, error)
	// remove removes the object, and returns what was removed with it.
	remove func(name string) (contents, error)
	// alwaysConfirm makes the command ask without a terminal, too.
	alwaysConfirm bool
}

type removed struct {
	Name   string `json:"name"`
	Status string `json:"status"`
	contents
}

func (r removed) line() string { return r.Name + ": " + r.Status + r.text() }

func (r removal) run(c *cli.Context) error {
	names, err := arguments(c, 1, -1, strings.TrimSuffix(c.Command.ArgsUsage, "..."))
	if err != nil {
		return err
	}
	if shouldPrompt(c) || (r.alwaysConfirm && !c.Bool("yes") && !c.Bool("dry-run")) {
		if ok, err := r.confirm(c, names); !ok {
			return err
		}
	}
	do, status := r.remove, r.done
	if c.Bool("dry-run") {
		do, status = r.inspect, "would be "+r.done
	}
	results := []removed{}
	var failures []error
	for _, name := range names {
		switch n, err := do(name); {
		case err == nil:
			results = append(results, removed{name, status, n})
		case exitCode(err) == exitNotFound && c.Bool("if-exists"):
			results = append(results, removed{Name: name, Status: "not there"})
		default:
			failures = append(failures, err)
		}
	}
	return errors.Join(append(failures, showLines(c, results, removed.line))...)
}

func (r removal) confirm(c *cli.Context, names []string) (bool, error) {
	var lines []string
	for _, name := range names {
		n, err := r.inspect(name)
		switch exitCode(err) {
		case exitUnreachable, exitInterrupted, exitUsage:
			return false, err
		case exitNotFound:
			continue
		}
		// After any other error the removal may still succeed, so the question names the object without its contents.
		lines = append(lines, fmt.Sprintf("%s %s would be %s%s", r.noun, name, r.done, n.text()))
	}
	if len(lines) == 0 && r.alwaysConfirm && !isTerminal(c.App.Reader) { // a script that lacks --yes fails, whatever exists
		return confirmOn(c, c.App.ErrWriter, "Continue?")
	}
	return confirmRemoval(c, lines)
}
