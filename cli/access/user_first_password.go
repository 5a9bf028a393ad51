package access

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/datadir"
)

func userFirstPasswordCommand() *cli.Command {
	return &cli.Command{
		Name: "first-password", Usage: "print the first password of admin, on a broker that has a shared secret",
		Description: `The command reads admin/admin.password in the data directory of a running broker, for containers
that have no shell. It cannot show a password that was changed later.

Examples:
  balsa user first-password --data-dir /var/lib/balsa`,
		Flags: []cli.Flag{
			&cli.StringFlag{
				Name: "data-dir", Usage: "the broker's data directory `DIR`",
				DefaultText: "./balsa-data, then /var/lib/balsa",
			},
			base.OutputFlag(),
		},
		Action: showFirstPassword,
	}
}

func showFirstPassword(c *cli.Context) error {
	socket, err := base.FindSocket(c.String("data-dir"))
	if err != nil {
		return err
	}
	content, err := os.ReadFile(filepath.Join(filepath.Dir(socket), datadir.AdminDir, "admin.password"))
	if errors.Is(err, fs.ErrNotExist) {
		return base.Errorf(base.ExitNotFound,
			"this broker has no first password; set a new one with balsa user password admin --generate --local")
	}
	if err != nil {
		return err
	}

	password := strings.TrimSpace(string(content))
	return base.ShowText(c, map[string]string{"user": "admin", "password": password}, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, password)
		return err
	})
}
