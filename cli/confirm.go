package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"
)

// previewFlag is --dry-run of a command that only shows a preview unless the flag consent is given.
func previewFlag(consent string) cli.Flag {
	return &cli.BoolFlag{
		Name: "dry-run", Usage: "only say what would be done (the default)",
		Action: func(c *cli.Context, dry bool) error {
			if dry && c.Bool(consent) {
				return usagef("--%s and --dry-run cannot be together", consent)
			}
			return nil
		},
	}
}

// confirm asks a question that y or yes agrees to. Without an answer, as in a script, it fails and names --yes.
func confirm(c *cli.Context, question string) (bool, error) {
	return confirmOn(c, c.App.Writer, question)
}

// confirmOn is confirmed with the question on w, for a command whose output may go into a file.
func confirmOn(c *cli.Context, w io.Writer, question string) (bool, error) {
	fmt.Fprintf(w, "\n%s [y/N] ", question)
	line, err := bufio.NewReader(interruptible(c.Context, c.App.Reader)).ReadString('\n')
	answer := strings.ToLower(strings.TrimSpace(line))
	switch {
	case answer == "y" || answer == "yes":
		return true, nil
	case errors.Is(err, io.EOF) && answer == "":
		fmt.Fprintln(w)
		return false, usagef("nothing was changed, because nobody answered; --yes does it without a question")
	case err != nil && !errors.Is(err, io.EOF):
		return false, err
	}
	fmt.Fprintln(w, "nothing was changed")
	return false, nil
}
