package access

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/auth/clientconf"
)

// passwordFlags returns the flags that choose a user's new password. Here --password-file holds the new password, so
// the caller's own credentials must come from --client-config.
func passwordFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "password-file", Usage: "`FILE` with the new user's password; - is standard input"},
		&cli.BoolFlag{Name: "generate", Usage: "generate a password and print it"},
		&cli.StringSliceFlag{
			Name: "mechanism", Usage: "SASL mechanism: `SCRAM-SHA-256|SCRAM-SHA-512`", DefaultText: "both",
		},
	}
}

func userCreateCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "create a user", ArgsUsage: "USER",
		Description: `Prompts for the password twice, unless --password-file or --generate is given. The cluster
stores SCRAM credentials, not the password itself.

If the cluster requires authentication and has no user yet, run this command with --local on a broker's machine.

Examples:
  balsa user create admin --local
  balsa user create billing --generate
  balsa user create shop-app --vhost shop  # sees only that virtual host
  pass show kafka/billing | balsa user create billing --password-file -
  balsa user create admin --print >> users  # for balsa.first.users.location`,
		Flags: base.ClientFlags(append(passwordFlags(),
			&cli.BoolFlag{
				Name:  "print",
				Usage: "print lines for the file in balsa.first.users.location, without contacting a broker",
			},
			base.LocalFlag(), base.DataDirFlag(), base.OutputFlag())...),
		Action: userCreate,
	}
}

func userPasswordCommand() *cli.Command {
	return &cli.Command{
		Name: "password", Aliases: []string{"passwd"}, Usage: "change a user's password", ArgsUsage: "[USER]",
		Description: `Without USER, changes the password with which you log in, which needs no permission.

Closes the connections and console sessions that use the old password. With --keep-old, both
passwords are valid for that long, so you can update clients one at a time. To end the period early, set the new
password again without --keep-old. With --mechanism, the other mechanism keeps the old password.

Examples:
  balsa user password
  balsa user password billing
  balsa user password billing --keep-old 1h
  balsa user password billing --generate -o json | jq -r '.[].password'`,
		Flags: base.ClientFlags(append(passwordFlags(),
			&cli.DurationFlag{Name: "keep-old", Usage: "how long the old password stays valid, at most 720h"},
			base.LocalFlag(), base.DataDirFlag(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			if !c.Args().Present() {
				return changeOwnPassword(c)
			}
			name, chosen, err := userArguments(c)
			if err != nil {
				return err
			}
			if keep := c.Duration("keep-old"); keep < 0 || keep > meta.MaxKeepOld {
				return base.Usagef("--keep-old must be between 0 and 720h")
			}
			return withUsers(c, func(ctx context.Context, adm operations.Client) error {
				name := operations.StoredUser(ctx, adm, name)
				users, err := operations.DescribeUsers(ctx, adm, name)
				if err != nil {
					return err
				}
				if !c.IsSet("mechanism") {
					chosen = users.PasswordMechanisms(name)
				}
				imported := slices.Contains(users[name], meta.PlainOnly)
				if imported && len(chosen) == 1 && !c.IsSet("keep-old") {
					return base.Usagef("user %s was imported, and has no other mechanism that could keep the old "+
						"password; use --keep-old, or omit --mechanism", name)
				}
				return setPassword(ctx, c, adm, name, chosen, "changed")
			})
		},
	}
}

// userArguments returns the user's name, and the mechanisms that the flags name.
func userArguments(c *cli.Context) (name string, chosen []int8, err error) {
	args := c.Args().Slice()
	if err := operations.CheckUserName(args[0]); err != nil {
		return "", nil, err
	}
	if c.Bool("generate") && c.IsSet("password-file") {
		return "", nil, base.Usagef("--generate and --password-file cannot be combined")
	}
	for _, given := range c.StringSlice("mechanism") {
		m := mechanismOf(given)
		if m == 0 {
			return "", nil, base.Usagef("--mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512, not %q", given)
		}
		chosen = append(chosen, m)
	}
	if len(chosen) == 0 {
		chosen = operations.ScramMechanisms()
	}
	return args[0], chosen, nil
}

func mechanismOf(name string) int8 {
	for _, m := range operations.ScramMechanisms() {
		if strings.EqualFold(name, auth.MechanismName(m)) {
			return m
		}
	}
	return 0
}

func userCreate(c *cli.Context) error {
	name, chosen, err := userArguments(c)
	if err != nil {
		return err
	}
	if c.Bool("print") {
		return printUser(c, name, chosen)
	}
	return withUsers(c, func(ctx context.Context, adm operations.Client) error {
		switch exists, err := operations.UserExists(ctx, adm, name); {
		case err != nil:
			return err
		case exists:
			return base.Errorf(base.ExitExists,
				"user %s already exists; to change the password, use balsa user password %s", name, name)
		}
		return setPassword(ctx, c, adm, name, chosen, "created")
	})
}

func setPassword(
	ctx context.Context, c *cli.Context, adm operations.Client, name string, chosen []int8, done string,
) error {
	password, err := newCredential(c, name, "password")
	if err != nil {
		return err
	}
	row := userRow(name, chosen, done)
	keepOld := c.Duration("keep-old")
	if err := operations.RotatePassword(ctx, adm, name, password, chosen, keepOld); err != nil {
		return err
	}
	if keepOld > 0 {
		base.Notef(c, "the old password stays valid for %v", keepOld)
	}
	if c.Bool("generate") {
		row.Password = password
	}
	return showUsers(c, row)
}

// printUser prints a user in the format of the file in balsa.first.users.location. It prints a generated password on
// standard error, because standard output is usually redirected to that file.
func printUser(c *cli.Context, name string, chosen []int8) error {
	if strings.Contains(name, ":") {
		return base.Usagef("the file in balsa.first.users.location allows no colon in a user name")
	}
	password, err := newCredential(c, name, "password")
	if err != nil {
		return err
	}
	printed := struct {
		User     string   `json:"user"`
		Lines    []string `json:"lines"`
		Password string   `json:"password,omitempty"` // set only if it was generated
	}{User: name}
	for _, m := range chosen {
		printed.Lines = append(printed.Lines, strings.TrimSuffix(base.UserLine(name, m, password), "\n"))
	}
	if c.Bool("generate") {
		printed.Password = password
	}
	return base.ShowText(c, printed, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, strings.Join(printed.Lines, "\n"))
		if err == nil && c.Bool("generate") {
			fmt.Fprintf(c.App.ErrWriter, "the password of %s is %s\n", name, password)
		}
		return err
	})
}

// newCredential generates a password or a secret, reads it from a file, or prompts for it twice. The argument what is
// "password" or "secret".
func newCredential(c *cli.Context, name, what string) (string, error) {
	flag := what + "-file"
	switch file := c.String(flag); {
	case c.Bool("generate"):
		return rand.Text(), nil
	case file == "-":
		return readCredentialFromStdin(c, what)
	case file != "":
		password, err := clientconf.Secret(file)
		return password, base.AsUsage("--"+flag, err)
	}
	missing := fmt.Sprintf("the %s of %s is missing; use --%s or --generate", what, name, flag)
	first, err := base.AskSecret(c, "New "+what+" for "+name, missing)
	if err != nil {
		return "", err
	}
	second, err := base.AskSecret(c, "Repeat the "+what, missing)
	if err == nil && first != second {
		err = base.Usagef("the two %ss differ; nothing was changed", what)
	}
	return first, err
}

// maxPassword bounds what is read from standard input.
const maxPassword = 64 << 10

// readCredentialFromStdin reads a password or a secret from standard input and trims surrounding white space.
func readCredentialFromStdin(c *cli.Context, what string) (string, error) {
	b, err := io.ReadAll(io.LimitReader(base.Interruptible(c.Context, c.App.Reader), maxPassword))
	if err != nil {
		return "", err
	}
	if b, err = textfile.Document(b); err != nil {
		return "", base.AsUsage("--"+what+"-file -", err)
	}
	password := strings.TrimSpace(string(b))
	if password == "" || strings.ContainsAny(password, "\r\n") {
		return "", base.Usagef("--%[1]s-file -: standard input must have one line, the %[1]s", what)
	}
	return password, nil
}
