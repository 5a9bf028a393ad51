package access

import (
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

func TestByteOrderMarkIsNoPartOfAPassword(t *testing.T) {
	app := &cli.App{Reader: strings.NewReader("\uFEFFtulip-42\r\n")}
	c := cli.NewContext(app, nil, nil)
	if got, err := readCredentialFromStdin(c, "password"); got != "tulip-42" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}
