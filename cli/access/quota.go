package access

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/operations"
)

func QuotaCommand() *cli.Command {
	return &cli.Command{
		Name: "quota", Aliases: []string{"quotas"}, Usage: "limits for users, clients and addresses",
		Subcommands: []*cli.Command{quotaListCommand(), quotaSetCommand(), quotaRemoveCommand()},
	}
}

func quotaFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "user", Usage: "for the authenticated `USER`"},
		&cli.StringFlag{Name: "client", Aliases: []string{"client-id"}, Usage: "for clients whose client.id is `CLIENT`; with --user only for that user's"},
		&cli.StringFlag{Name: "ip", Usage: "for connections from `ADDRESS`"},
		&cli.BoolFlag{Name: "user-defaults", Usage: "for each user without a quota of its own"},
		&cli.BoolFlag{Name: "client-defaults", Usage: "for each client.id without a quota of its own"},
		&cli.BoolFlag{Name: "ip-defaults", Usage: "for each address without a quota of its own"},
	}
}

// quotaEntity reads quotaFlags.
func quotaEntity(c *cli.Context) (kadm.ClientQuotaEntity, error) {
	var e kadm.ClientQuotaEntity
	for _, q := range operations.QuotaEntities {
		named := c.IsSet(q.Flag)
		switch {
		case named && c.String(q.Flag) == "":
			return nil, base.Usagef("--%s is empty", q.Flag)
		case named && c.Bool(q.Defaults):
			return nil, base.Usagef("--%s and --%s cannot be together", q.Flag, q.Defaults)
		case named:
			e = append(e, kadm.ClientQuotaEntityComponent{Type: q.Kind, Name: new(c.String(q.Flag))})
		case c.Bool(q.Defaults):
			e = append(e, kadm.ClientQuotaEntityComponent{Type: q.Kind})
		}
	}
	if len(e) > 1 && slices.ContainsFunc(e, func(p kadm.ClientQuotaEntityComponent) bool { return p.Type == "ip" }) {
		return nil, base.Usagef("a quota for an address is for all its users and clients: leave out --user and --client")
	}
	return e, nil
}

// quotaRow is one limit as JSON. A null name is the default for that kind.
type quotaRow struct {
	Entity map[string]*string `json:"entity"` // user, client-id or ip
	Quota  string             `json:"quota"`
	Value  *float64           `json:"value"` // null: removed
	Status string             `json:"status,omitempty"`
}

func newQuotaRow(e kadm.ClientQuotaEntity, quota string, value *float64, status string) quotaRow {
	r := quotaRow{Entity: map[string]*string{}, Quota: quota, Value: value, Status: status}
	for _, p := range e {
		r.Entity[p.Type] = p.Name
	}
	return r
}

func formatNumber(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

func quotaListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls", "describe"}, Usage: "list quotas",
		Description: "Lists all, or those for the named user, client or address.\n\n" +
			"Examples:\n" +
			"  balsa quota list\n" +
			"  balsa quota list --client billing -o json",
		Flags: base.ClientFlags(append(quotaFlags(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			entity, err := quotaEntity(c)
			if err != nil {
				return err
			}
			return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
				quotas, err := operations.DescribeQuotas(ctx, adm.Client, entity, false)
				if err != nil {
					return err
				}
				rows, table := []quotaRow{}, [][]string(nil)
				for _, q := range quotas {
					for _, v := range q.Values {
						rows = append(rows, newQuotaRow(q.Entity, v.Key, &v.Value, ""))
						table = append(table, []string{operations.QuotaText(q.Entity), v.Key, formatNumber(v.Value)})
					}
				}
				return base.Show(c, rows, []string{"FOR", "QUOTA", "VALUE"}, table)
			})
		},
	}
}

func quotaSetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "limit a user, client or address", ArgsUsage: "QUOTA=VALUE...",
		Description: "A quota holds for each broker by itself: producer_byte_rate and consumer_byte_rate in bytes per second (10MB), request_percentage of a\n" +
			"thread's time, controller_mutation_rate in partitions per second, and for addresses connection_creation_rate in connections per second.\n\n" +
			"Examples:\n" +
			"  balsa quota set producer_byte_rate=10MB --client billing\n" +
			"  balsa quota set consumer_byte_rate=50MB --client-defaults --dry-run\n" +
			"  balsa quota set connection_creation_rate=20 --ip 10.0.0.7",
		Flags: base.ClientFlags(append(quotaFlags(), base.DryRunFlag(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			var ops []kadm.AlterClientQuotaOp
			for _, a := range c.Args().Slice() {
				key, text, ok := strings.Cut(a, "=")
				if !ok || key == "" {
					return base.Usagef("quota set wants QUOTA=VALUE, got %q", a)
				}
				value, err := operations.QuotaValue(key, text)
				if err != nil {
					return base.Usagef("%s: %v", key, err)
				}
				ops = append(ops, kadm.AlterClientQuotaOp{Key: key, Value: value})
			}
			return changeQuotas(c, ops)
		},
	}
}

func quotaRemoveCommand() *cli.Command {
	return &cli.Command{
		Name: "remove", Aliases: []string{"rm"}, Usage: "remove the limits of a user, client or address", ArgsUsage: "[QUOTA...]",
		Description: "Removes all its quotas, or those that are named.\n\n" +
			"Examples:\n" +
			"  balsa quota remove --client billing\n" +
			"  balsa quota remove producer_byte_rate --client billing --dry-run",
		Flags: base.ClientFlags(append(quotaFlags(), base.DryRunFlag(), base.OutputFlag())...),
		Action: func(c *cli.Context) error {
			var ops []kadm.AlterClientQuotaOp
			for _, key := range c.Args().Slice() {
				ops = append(ops, kadm.AlterClientQuotaOp{Key: key, Remove: true})
			}
			return changeQuotas(c, ops)
		},
	}
}

// changeQuotas changes quotas of the entity that the flags name. Without ops it removes all that it has.
func changeQuotas(c *cli.Context, ops []kadm.AlterClientQuotaOp) error {
	entity, err := quotaEntity(c)
	if err != nil {
		return err
	}
	if len(entity) == 0 {
		return base.Usagef("say for whom: --user, --client, --ip, or --user-defaults, --client-defaults, --ip-defaults")
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		quotas, err := operations.DescribeQuotas(ctx, adm.Client, entity, true)
		if err != nil {
			return err
		}
		has := map[string]bool{}
		for _, q := range quotas {
			for _, v := range q.Values {
				has[v.Key] = true
			}
		}
		if len(ops) == 0 {
			for _, key := range base.SortedKeys(has) {
				ops = append(ops, kadm.AlterClientQuotaOp{Key: key, Remove: true})
			}
		}
		if len(ops) == 0 {
			return base.Errorf(base.ExitNotFound, "%s has no quota", operations.QuotaText(entity))
		}
		for _, o := range ops {
			if o.Remove && !has[o.Key] {
				return base.Errorf(base.ExitNotFound, "%s has no %s", operations.QuotaText(entity), o.Key)
			}
		}
		if err := operations.AlterQuotas(ctx, adm.Client, entity, ops, c.Bool("dry-run")); err != nil {
			return err
		}
		status := ""
		if c.Bool("dry-run") {
			status = "would be "
		}
		rows, table := []quotaRow{}, [][]string(nil)
		for _, o := range ops {
			value, done := &o.Value, status+"set"
			text := formatNumber(o.Value)
			if o.Remove {
				value, done, text = nil, status+"removed", "-"
			}
			rows = append(rows, newQuotaRow(entity, o.Key, value, done))
			table = append(table, []string{operations.QuotaText(entity), o.Key, text, done})
		}
		return base.Show(c, rows, []string{"FOR", "QUOTA", "VALUE", "STATUS"}, table)
	})
}
