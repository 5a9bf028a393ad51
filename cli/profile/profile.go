// Package profile implements the commands that manage named cluster profiles.
package profile

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

func Command() *cli.Command {
	return &cli.Command{
		Name: "profile", Usage: "save the connection flags of clusters under names",
		Description: `A command selects its cluster by the first of these:
  1. --profile; other connection flags, except --client-config, override its values
  2. --brokers, --client-config or --http, without any profile
  3. BALSA_PROFILE, or BALSA_BROKERS and BALSA_CLIENT_CONFIG
  4. the default profile, which balsa profile use sets
  5. 127.0.0.1:9092

Profiles are stored in balsa/profiles.json in $XDG_CONFIG_HOME or ~/.config. That file contains no passwords.`,
		Subcommands: []*cli.Command{
			{
				Name: "create", Usage: "save connection flags as a profile", ArgsUsage: "PROFILE",
				Description: `Checks the files and saves their paths. It does not contact the cluster.

Examples:
  balsa profile create test --brokers test-1:9092
  balsa profile create prod --client-config prod.properties`,
				Flags: append(savedFlags(), base.OutputFlag(),
					&cli.BoolFlag{Name: "replace", Usage: "replace all values of an existing profile"}),
				Action: create,
			},
			{
				Name: "list", Aliases: []string{"ls"}, Usage: "list the profiles",
				Description: "Examples:\n  balsa profile list",
				Flags:       []cli.Flag{base.OutputFlag()}, Action: list,
			},
			{
				Name: "use", Usage: "set the default profile", ArgsUsage: "[PROFILE]",
				Description: `The default applies to all your shells and scripts. For one shell, set BALSA_PROFILE.

Examples:
  balsa profile use test
  balsa profile use --none`,
				Flags:  []cli.Flag{&cli.BoolFlag{Name: "none", Usage: "have no default profile"}, base.OutputFlag()},
				Action: use,
			},
			{
				Name: "delete", Usage: "delete a profile, but not the files that it names", ArgsUsage: "PROFILE",
				Description: base.RemovalHelp + "\n\nExamples:\n  balsa profile delete test",
				Flags:       base.RemovalFlags(), Action: remove,
			},
		},
	}
}

func savedFlags() []cli.Flag {
	return slices.DeleteFunc(base.ConnectFlags(), func(f cli.Flag) bool {
		return slices.Contains([]string{"profile", "client-property"}, f.Names()[0])
	})
}

var validName = regexp.MustCompile(`^\w[\w.-]*$`)

func create(c *cli.Context) error {
	name := c.Args().First()
	if !validName.MatchString(name) || len(name) > 64 {
		return base.Usagef("a profile's name has up to 64 letters, digits, dots, hyphens and underscores, unlike %q",
			base.Truncate(name))
	}
	p := base.Profile{Brokers: c.StringSlice("brokers"), User: c.String("user")}
	files := map[string]*string{
		"client-config": &p.ClientConfig, "password-file": &p.PasswordFile, "ca-file": &p.CAFile,
	}
	for flag, path := range files {
		if c.String(flag) == "" {
			continue
		}
		var err error
		if *path, err = filepath.Abs(c.String(flag)); err != nil {
			return err
		}
	}
	for _, v := range [][2]string{{"BALSA_BROKERS", "brokers"}, {"BALSA_CLIENT_CONFIG", "client-config"}} {
		if variable, flag := v[0], v[1]; os.Getenv(variable) != "" && !c.IsSet(flag) {
			base.Notef(c, "warning: %s is not saved in the profile; use --%s", variable, flag)
		}
	}
	if err := p.Check(); err != nil {
		return err
	}
	return change(c, name, "saved", func(all *base.Profiles) error {
		if _, exists := all.ByName[name]; exists && !c.Bool("replace") {
			return base.Errorf(base.ExitExists, "profile %s already exists; use --replace", name)
		}
		all.ByName[name] = p
		return nil
	})
}

func list(c *cli.Context) error {
	all, err := base.ReadProfiles()
	if err != nil {
		return err
	}
	type entry struct {
		Name    string `json:"name"`
		Default bool   `json:"default"`
		base.Profile
	}
	entries, rows := []entry{}, [][]string(nil)
	for _, name := range base.SortedKeys(all.ByName) {
		p := all.ByName[name]
		entries = append(entries, entry{name, name == all.Default, p})
		if name == all.Default {
			name += " (default)"
		}
		rows = append(rows, []string{
			name, cmp.Or(strings.Join(p.Brokers, ","), "-"), cmp.Or(p.User, "-"), cmp.Or(p.ClientConfig, "-"),
		})
	}
	if all.Default != "" {
		warnOverridden(c)
	}
	return base.Show(c, entries, []string{"PROFILE", "BROKERS", "USER", "CLIENT CONFIG"}, rows)
}

func warnOverridden(c *cli.Context) {
	for _, variable := range []string{"BALSA_PROFILE", "BALSA_BROKERS", "BALSA_CLIENT_CONFIG"} {
		if os.Getenv(variable) != "" {
			base.Notef(c, "warning: the default profile does not apply while %s is set", variable)
		}
	}
}

func use(c *cli.Context) error {
	name := c.Args().First()
	if c.Bool("none") == (name != "") {
		return base.Usagef("name a profile, or use --none")
	}
	warnOverridden(c)
	return change(c, name, "now the default", func(all *base.Profiles) (err error) {
		all.Default = name
		if name != "" {
			_, err = all.Find(name)
		}
		return err
	})
}

func remove(c *cli.Context) error {
	name := c.Args().First()
	all, err := base.ReadProfiles()
	if err != nil {
		return err
	}
	if _, err := all.Find(name); err != nil {
		return err
	}
	if c.Bool("dry-run") {
		return report(c, name, "would be deleted")
	}
	if base.ShouldPrompt(c) {
		if yes, err := base.ConfirmRemoval(c, []string{"profile " + name + " would be deleted"}); !yes {
			return err
		}
	}
	return change(c, name, "deleted", func(all *base.Profiles) error {
		delete(all.ByName, name)
		if all.Default == name {
			all.Default = ""
			base.Notef(c, "the default is now %s", base.DefaultBrokers)
		}
		return nil
	})
}

func change(c *cli.Context, name, result string, f func(*base.Profiles) error) error {
	if err := base.ChangeProfiles(f); err != nil {
		return err
	}
	return report(c, name, result)
}

func report(c *cli.Context, name, result string) error {
	line := cmp.Or(name, base.DefaultBrokers) + ": " + result
	return base.Show(c, map[string]string{"profile": name, "result": result}, nil, [][]string{{line}})
}
