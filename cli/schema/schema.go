// Package schema implements balsa schema, the commands for the schema registry.
package schema

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
)

// Command returns balsa schema.
func Command() *cli.Command {
	return &cli.Command{
		Name: "schema", Usage: "manage Avro, Protobuf and JSON schemas",
		Description: `A subject holds the versions of a schema. The values of the topic orders use the subject
orders-value, and its keys use orders-key. Applications find the registry at /registry on a broker's HTTP port.

Examples:
  balsa schema register orders-value order.avsc
  echo '{"id":7}' | balsa produce orders --value-schema latest
  balsa consume orders --decode
  balsa schema list --vhost shop`,
		Subcommands: []*cli.Command{
			listCommand(), getCommand(), registerCommand(), checkCommand(), deleteCommand(), configCommand(),
			adoptCommand(), exportCommand(), importCommand(),
		},
	}
}

// flags appends the connection flags to a command's own.
func flags(own ...cli.Flag) []cli.Flag {
	return append(base.ClientFlags(append(own, base.VHostFlag())...), base.HTTPFlag())
}

// choice returns the value of a flag as the registry spells it, or "" if the flag is not given.
func choice(c *cli.Context, flag string, allowed ...string) (string, error) {
	value := strings.ToUpper(strings.ReplaceAll(c.String(flag), "-", "_"))
	if c.IsSet(flag) && !slices.Contains(allowed, value) {
		return "", base.Usagef("--%s must be one of %s, not %q", flag, strings.Join(allowed, ", "), c.String(flag))
	}
	return value, nil
}

func adoptCommand() *cli.Command {
	return &cli.Command{
		Name: "adopt", Usage: "take over the topic of another schema registry",
		Description: `If another registry or a mirror has created the topic _schemas, Balsa serves its schemas but
refuses changes. After this command, Balsa accepts changes, and clients can no longer write to the topic. Stop the other
registry or promote the mirror first.

Examples:
  balsa schema adopt`,
		Flags: base.APIFlags(append(base.RemovalFlags(), base.VHostFlag(), &cli.StringFlag{
			Name: "registry-group", Value: "schema-registry",
			Usage: "`GROUP` of the other registry, which must be empty",
		})...),
		Action: func(c *cli.Context) error {
			return base.WithAPI(c, func(client api.Client) error { return adopt(c, client) })
		},
	}
}

func adopt(c *cli.Context, client api.Client) error {
	status, err := readStatus(c.Context, base.Registry(c, client))
	switch {
	case err != nil:
		return base.RegistryError(err)
	case status.State == api.RegistryOwned:
		return base.ShowLine(c, status, "%s already belongs to Balsa's registry", status.Topic)
	case status.State == api.RegistryUnused:
		return base.Errorf(base.ExitNotFound, "there is no topic %s to adopt; the first schema creates it", status.Topic)
	}
	ok, err := base.PreviewOrConfirm(c, "no other registry will be able to write to the topic "+status.Topic)
	if !ok {
		return err
	}
	if status, err = base.ForRegistry(c, client).AdoptRegistry(c.Context, c.String("registry-group")); err != nil {
		return err
	}
	return base.ShowLine(c, status, "%s: adopted", status.Topic)
}
