package access

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

func QuotaCommand() *cli.Command {
	return &cli.Command{
		Name: "quota", Aliases: []string{"quotas"}, Usage: "manage quotas for users, clients, addresses and vhosts",
		Subcommands: []*cli.Command{quotaListCommand(), quotaSetCommand(), quotaRemoveCommand()},
	}
}

func quotaFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "user", Usage: "for the authenticated `USER`"},
		&cli.StringFlag{
			Name: "client", Aliases: []string{"client-id"},
			Usage: "for this client `ID`; with --user, only for that user",
		},
		&cli.StringFlag{Name: "ip", Usage: "for connections from `ADDRESS`"},
		&cli.BoolFlag{Name: "user-defaults", Usage: "the default for users without their own quota"},
		&cli.BoolFlag{Name: "client-defaults", Usage: "the default for client IDs without their own quota"},
		&cli.BoolFlag{Name: "ip-defaults", Usage: "the default for addresses without their own quota"},
		base.TeamFlag("alone: the limits of `VHOST`; with a user or client: a quota in it"),
	}
}

// quotaEntity returns the user, client ID or address that the flags from quotaFlags select.
func quotaEntity(c *cli.Context) (kadm.ClientQuotaEntity, error) {
	var e kadm.ClientQuotaEntity
	for _, q := range operations.QuotaEntities {
		named := c.IsSet(q.Flag)
		switch {
		case named && c.String(q.Flag) == "":
			return nil, base.Usagef("--%s is empty", q.Flag)
		case named && c.Bool(q.Defaults):
			return nil, base.Usagef("--%s and --%s cannot be combined", q.Flag, q.Defaults)
		case named:
			e = append(e, operations.QuotaSubject(q.Kind, c.String(q.Flag)))
		case c.Bool(q.Defaults):
			e = append(e, kadm.ClientQuotaEntityComponent{Type: q.Kind})
		}
	}
	if len(e) > 1 && slices.ContainsFunc(e, func(p kadm.ClientQuotaEntityComponent) bool { return p.Type == "ip" }) {
		return nil, base.Usagef("a quota for an address applies to all its users and clients; omit --user and --client")
	}
	return e, nil
}

// resolveMember replaces the login of a team's member by its stored name, to which alone a quota applies.
func resolveMember(ctx context.Context, adm operations.Client, entity kadm.ClientQuotaEntity) {
	for i, part := range entity {
		if part.Type == "user" && part.Name != nil {
			entity[i].Name = new(operations.StoredUser(ctx, adm, *part.Name))
		}
	}
}

// quotaRow is the JSON form of one quota. A null name in Entity means the default quota for that entity type.
type quotaRow struct {
	Entity map[string]*string `json:"entity"` // keyed by user, client-id, ip or vhost
	Quota  string             `json:"quota"`
	Value  *float64           `json:"value"` // null if removed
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
		Description: `Lists all quotas, or only those of the given user, client ID or address.

Examples:
  balsa quota list
  balsa quota list --client billing -o json`,
		Flags:  base.ClientFlags(append(quotaFlags(), base.OutputFlag())...),
		Action: inTeam(listLimits, func(c *cli.Context) error { return listQuotas(c, []quotaRow{}, nil) }),
	}
}

// listQuotas shows the client quotas after the given rows.
func listQuotas(c *cli.Context, rows []quotaRow, table [][]string) error {
	entity, err := quotaEntity(c)
	if err != nil {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		resolveMember(ctx, adm, entity)
		quotas, err := operations.DescribeQuotas(ctx, adm.Client, entity, false)
		if err != nil {
			return err
		}
		for _, q := range quotas {
			for _, v := range q.Values {
				rows = append(rows, newQuotaRow(q.Entity, v.Key, &v.Value, ""))
				table = append(table, []string{operations.QuotaText(q.Entity), v.Key, formatNumber(v.Value)})
			}
		}
		return base.Show(c, rows, []string{"FOR", "QUOTA", "VALUE"}, table)
	})
}

func quotaSetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "set quotas for a user, client ID or address", ArgsUsage: "QUOTA=VALUE...",
		Description: `Each broker enforces a quota independently. The quotas are:

  producer_byte_rate        bytes per second, such as 10MB
  consumer_byte_rate        bytes per second
  request_percentage        percent of one thread's time
  controller_mutation_rate  partitions per second
  connection_creation_rate  connections per second, for addresses only

With only --vhost, it sets the limits of that virtual host for the whole cluster: storage, partitions, connections,
producer_byte_rate, consumer_byte_rate, and those on its metadata, such as users and acls.

Examples:
  balsa quota set producer_byte_rate=10MB --client billing
  balsa quota set consumer_byte_rate=50MB --client-defaults --dry-run
  balsa quota set connection_creation_rate=20 --ip 10.0.0.7
  balsa quota set storage=500GB partitions=200 --vhost shop`,
		Flags: base.ClientFlags(append(quotaFlags(), base.DryRunFlag(), base.OutputFlag())...),
		Action: inTeam(setLimits, func(c *cli.Context) error {
			var ops []kadm.AlterClientQuotaOp
			for _, a := range c.Args().Slice() {
				key, text, ok := strings.Cut(a, "=")
				if !ok || key == "" {
					return base.Usagef("quota set expects QUOTA=VALUE, got %q", a)
				}
				value, err := operations.QuotaValue(key, text)
				if err != nil {
					return base.Usagef("%s: %v", key, err)
				}
				ops = append(ops, kadm.AlterClientQuotaOp{Key: key, Value: value})
			}
			return changeQuotas(c, ops)
		}),
	}
}

func quotaRemoveCommand() *cli.Command {
	return &cli.Command{
		Name: "remove", Aliases: []string{"rm"}, Usage: "remove quotas of a user, client ID or address",
		ArgsUsage: "[QUOTA...]",
		Description: `Removes the named quotas, or all of them if none is named.

Examples:
  balsa quota remove --client billing
  balsa quota remove producer_byte_rate --client billing --dry-run`,
		Flags: base.ClientFlags(append(quotaFlags(), base.YesFlag(), base.DryRunFlag(), base.OutputFlag())...),
		Action: inTeam(removeLimits, func(c *cli.Context) error {
			var ops []kadm.AlterClientQuotaOp
			for _, key := range c.Args().Slice() {
				ops = append(ops, kadm.AlterClientQuotaOp{Key: key, Remove: true})
			}
			return changeQuotas(c, ops)
		}),
	}
}

// checkQuotaUser refuses to set a quota for a name that looks like a pattern. Such a quota can still be removed.
func checkQuotaUser(user string, ops []kadm.AlterClientQuotaOp) error {
	sets := slices.ContainsFunc(ops, func(op kadm.AlterClientQuotaOp) bool { return !op.Remove })
	if sets && strings.Contains(user, "*") {
		return base.Usagef("a quota is for one user, so %q is no pattern; set one for each user, or use "+
			"--user-defaults for all users", user)
	}
	return nil
}

// changeQuotas applies ops to the entity that the flags select. If ops is empty, it removes all of the entity's quotas.
func changeQuotas(c *cli.Context, ops []kadm.AlterClientQuotaOp) error {
	entity, err := quotaEntity(c)
	if err != nil {
		return err
	}
	if len(entity) == 0 {
		return base.Usagef("specify --user, --client, --ip, --user-defaults, --client-defaults or --ip-defaults")
	}
	if err := checkQuotaUser(c.String("user"), ops); err != nil {
		return err
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		resolveMember(ctx, adm, entity)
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
		if ops[0].Remove && !c.Bool("dry-run") {
			var effects []string
			for _, o := range ops {
				effects = append(effects, "this removes the "+o.Key+" of "+operations.QuotaText(entity))
			}
			if ok, err := base.ConfirmEffects(c, effects...); !ok {
				return err
			}
		}
		ctx, cancel := base.WithTimeLimit(c, "timeout")
		defer cancel()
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
