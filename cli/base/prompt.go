package base

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"
)

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = Unescaped(w)
	}
	switch s := stream.(type) {
	case *os.File:
		return term.IsTerminal(int(s.Fd()))
	case interface{ IsTerminal() bool }: // a fake terminal in tests
		return s.IsTerminal()
	}
	return false
}

// PreviewFlag returns --dry-run for a command that shows only a preview by default. The argument consent is the name of
// the flag that makes the command act.
func PreviewFlag(consent string) cli.Flag {
	return &cli.BoolFlag{
		Name: "dry-run", Usage: "only show what would be done (the default)",
		Action: func(c *cli.Context, dry bool) error {
			if dry && c.Bool(consent) {
				return Usagef("--%s and --dry-run cannot be combined", consent)
			}
			return nil
		},
	}
}

// ConfirmOn asks a yes-or-no question on w. If the input ends without an answer, as in a script, it returns an error
// that mentions --yes.
func ConfirmOn(c *cli.Context, w io.Writer, question string) (bool, error) {
	if name := ProfileName(c); name != "" {
		question = "Profile " + name + ": " + question
	}
	fmt.Fprintf(w, "\n%s [y/N] ", question)
	line, err := readAnswer(c.Context, c.App.Reader)
	answer := strings.ToLower(strings.TrimSpace(line))
	switch {
	case answer == "y" || answer == "yes":
		return true, nil
	case errors.Is(err, io.EOF) && answer == "":
		fmt.Fprintln(w)
		return false, Usagef("nothing was changed, because there was no answer; use --yes to skip the question")
	case err != nil && !errors.Is(err, io.EOF):
		return false, err
	}
	fmt.Fprintln(w, "nothing was changed")
	return false, nil
}

// maxAnswerBytes limits the line that answers a question.
const maxAnswerBytes = 4 << 10

// readAnswer reads one line, or fails when ctx ends. It reads no further, because another question may follow.
func readAnswer(ctx context.Context, in io.Reader) (string, error) {
	answers := make(chan chunk, 1)
	go func() {
		var line chunk
		for next := make([]byte, 1); line.err == nil && next[0] != '\n' && len(line.data) < maxAnswerBytes; {
			var n int
			n, line.err = in.Read(next)
			line.data = append(line.data, next[:n]...)
		}
		answers <- line
	}()
	select {
	case line := <-answers:
		return string(line.data), line.err
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// askPassword prompts for a user's password on the terminal. This works even if standard input is a file or pipe.
func askPassword(c *cli.Context, user string) (string, error) {
	return AskSecret(c, "Password for "+user, fmt.Sprintf("the password of %s is missing; use --password-file", user))
}

// AskSecret prompts for a secret without echoing it. The argument missing is the error message to return if there is no
// terminal or no input.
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
		_ = term.Restore(int(terminal.Fd()), before) // Turn echo back on.
		return "", context.Cause(c.Context)
	}
}

func YesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask for confirmation"}
}

// RequireConsent asks for confirmation unless --yes is given. Without a terminal, --yes is required.
func RequireConsent(c *cli.Context, what string) (bool, error) {
	if c.Bool("yes") {
		return true, nil
	}
	if !IsTerminal(c.App.Reader) {
		return false, Usagef("%s; use --yes to confirm without a terminal. Nothing was changed", what)
	}
	return ConfirmRemoval(c, []string{what})
}
