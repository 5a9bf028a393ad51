package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/urfave/cli/v2"
	"golang.org/x/term"
)

// askPassword asks the person at the terminal, without echo. Standard input may be a file or a pipe with records meanwhile.
func askPassword(c *cli.Context, user string) (string, error) {
	return askSecret(c, "Password of "+user, fmt.Sprintf("the password of %s is missing; --password-file names a file that has it", user))
}

// askSecret asks for a text without echo. missing is the error without a terminal.
func askSecret(c *cli.Context, question, missing string) (string, error) {
	terminal, isFile := c.App.Reader.(*os.File)
	if !isFile || !isTerminal(terminal) {
		var err error
		if terminal, err = os.OpenFile("/dev/tty", os.O_RDWR, 0); err != nil || !isFile {
			return "", usagef("%s", missing)
		}
		defer func() { _ = terminal.Close() }()
	}
	before, err := term.GetState(int(terminal.Fd()))
	if err != nil {
		return "", usagef("%s", missing)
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
			return "", usagef("%s", missing)
		}
		return string(a.text), nil
	case <-c.Context.Done():
		_ = term.Restore(int(terminal.Fd()), before) // with echo
		return "", context.Cause(c.Context)
	}
}
