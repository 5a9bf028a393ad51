package base

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"
)

// IsTerminal says whether a person reads or writes there. Files, pipes, /dev/null and the buffers of tests are no terminals.
func IsTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = Unescaped(w)
	}
	switch s := stream.(type) {
	case *os.File:
		return term.IsTerminal(int(s.Fd()))
	case interface{ IsTerminal() bool }: // a test's stand-in
		return s.IsTerminal()
	}
	return false
}

// PreviewFlag is --dry-run of a command that only shows a preview unless the flag consent is given.
func PreviewFlag(consent string) cli.Flag {
	return &cli.BoolFlag{
		Name: "dry-run", Usage: "only say what would be done (the default)",
		Action: func(c *cli.Context, dry bool) error {
			if dry && c.Bool(consent) {
				return Usagef("--%s and --dry-run cannot be together", consent)
			}
			return nil
		},
	}
}

// Confirm asks a question that y or yes agrees to. Without an answer, as in a script, it fails and names --yes.
func Confirm(c *cli.Context, question string) (bool, error) {
	return ConfirmOn(c, c.App.Writer, question)
}

// ConfirmOn is confirmed with the question on w, for a command whose output may go into a file.
func ConfirmOn(c *cli.Context, w io.Writer, question string) (bool, error) {
	fmt.Fprintf(w, "\n%s [y/N] ", question)
	line, err := bufio.NewReader(Interruptible(c.Context, c.App.Reader)).ReadString('\n')
	answer := strings.ToLower(strings.TrimSpace(line))
	switch {
	case answer == "y" || answer == "yes":
		return true, nil
	case errors.Is(err, io.EOF) && answer == "":
		fmt.Fprintln(w)
		return false, Usagef("nothing was changed, because nobody answered; --yes does it without a question")
	case err != nil && !errors.Is(err, io.EOF):
		return false, err
	}
	fmt.Fprintln(w, "nothing was changed")
	return false, nil
}

// askPassword asks the person at the terminal, without echo. Standard input may be a file or a pipe with records meanwhile.
func askPassword(c *cli.Context, user string) (string, error) {
	return AskSecret(c, "Password of "+user, fmt.Sprintf("the password of %s is missing; --password-file names a file that has it", user))
}

// AskSecret asks for a text without echo. missing is the error without a terminal.
func AskSecret(c *cli.Context, question, missing string) (string, error) {
	terminal, isFile := c.App.Reader.(*os.File)
	if !isFile || !IsTerminal(terminal) {
		var err error
		if terminal, err = os.OpenFile("/dev/tty", os.O_RDWR, 0); err != nil || !isFile {
			return "", Usagef("%s", missing)
		}
		defer func() { _ = terminal.Close() }()
	}
	before, err := term.GetState(int(terminal.Fd()))
	if err != nil {
		return "", Usagef("%s", missing)
	}
	fmt.Fprintf(c.App.ErrWriter, "%s: ", question)
	type answer struct {
		text []byte
		err  error
	}
	answers := make(chan answer, 1)
	go func() {
		text, err := term.ReadPassword(int(terminal.Fd()))
		answers <- answer{text, err}
	}()
	defer fmt.Fprintln(c.App.ErrWriter)
	select {
	case a := <-answers:
		if a.err != nil || len(a.text) == 0 {
			return "", Usagef("%s", missing)
		}
		return string(a.text), nil
	case <-c.Context.Done():
		_ = term.Restore(int(terminal.Fd()), before) // with echo
		return "", context.Cause(c.Context)
	}
}

func YesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do it without a question"}
}

// RequireConsent asks a person for consent. Without a terminal it fails unless --yes is given.
func RequireConsent(c *cli.Context, what string) (bool, error) {
	if c.Bool("yes") {
		return true, nil
	}
	if !IsTerminal(c.App.Reader) {
		return false, Usagef("%s; --yes does it, as nobody can be asked here. Nothing was changed", what)
	}
	return ConfirmRemoval(c, []string{what})
}
