package queue

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func PolicyCommand() *cli.Command {
	return &cli.Command{
		Name: "policy", Usage: "manage policies, which configure queues and exchanges by name pattern",
		Subcommands: []*cli.Command{policyListCommand(), policySetCommand(), policyDeleteCommand()},
	}
}

func noVHost(vhost string) string {
	return fmt.Sprintf("there is no virtual host %s; balsa vhost list shows those that exist", vhost)
}

func policyListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list policies",
		Description: `QUEUES is the number of queues to which the policy applies. balsa queue describe shows the
policy of a queue.

Examples:
  balsa policy list
  balsa policy list --vhost shop -o json`,
		Flags: managementFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			type listed struct {
				api.Policy
				Queues []string `json:"queues"`
			}
			policies, err := base.CallAPI(c, func(client api.Client) ([]api.Policy, error) {
				return client.Policies(c.Context, c.String("vhost"))
			})
			if err != nil {
				return base.ReplaceNotFound(err, noVHost(c.String("vhost")))
			}
			queues, err := queuesByPolicy(c)
			if err != nil {
				return err
			}
			var rows [][]string
			all := []listed{}
			for _, policy := range policies {
				p := listed{policy, queueNames(queues[policy.Name])}
				all = append(all, p)
				text := withNoEffect(argumentsText(p.Definition), meta.PolicyNoEffect(p.Definition))
				rows = append(rows,
					[]string{p.Name, p.Pattern, p.ApplyTo, fmt.Sprint(p.Priority), strconv.Itoa(len(p.Queues)), text})
			}
			return base.Show(c, all, []string{"POLICY", "PATTERN", "APPLIES TO", "PRIORITY", "QUEUES", "DEFINITION"}, rows)
		},
	}
}

func queuesByPolicy(c *cli.Context) (map[string][]api.Queue, error) {
	all, err := base.CallAPI(c, func(client api.Client) (map[string][]api.Queue, error) {
		return operations.QueuesByPolicy(c.Context, client, c.String("vhost"))
	})
	return all, base.ReplaceNotFound(err, noVHost(c.String("vhost")))
}

func queueNames(queues []api.Queue) []string {
	names := []string{}
	for _, q := range queues {
		names = append(names, q.Name)
	}
	return names
}

func policySetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "create or replace a policy", ArgsUsage: "POLICY ARGUMENT=VALUE...",
		Description: `A policy applies to existing and future queues whose names match its pattern. If several
policies match, only the one with the highest priority applies. A new definition replaces the whole previous one.

The arguments are those of queues without the prefix x-, such as max-length, max-length-bytes, overflow, message-ttl,
expires, delivery-limit, dead-letter-exchange and dead-letter-routing-key, and alternate-exchange for exchanges. Times
are in milliseconds. The definition may also be one JSON object, as for rabbitmqctl set_policy.

Examples:
  balsa policy set short --pattern '^jobs' max-length=1000 overflow=reject-publish
  balsa policy set dead --pattern '.*' --apply-to queues dead-letter-exchange=dead --dry-run
  balsa policy set hour --pattern '^tmp' --priority 5 '{"message-ttl": 3600000}'`,
		Flags: managementFlags(
			&cli.StringFlag{Name: "pattern", Usage: "regular `EXPRESSION` to search for in names; '.*' matches all"},
			&cli.StringFlag{Name: "apply-to", Value: "all", Usage: "the `KIND` of object: queues, classic_queues, quorum_queues, streams, exchanges or all"},
			&cli.IntFlag{Name: "priority", Usage: "priority `N` among the policies that match a name"},
			&cli.BoolFlag{Name: "dry-run", Usage: "check the policy and show the queues that it would apply to"},
			base.YesFlag(), base.OutputFlag(),
		),
		Action: policySet,
	}
}

func policySet(c *cli.Context) error {
	args := c.Args().Slice()
	if !c.IsSet("pattern") {
		return base.Usagef("policy set: --pattern is missing; --pattern '.*' matches all names")
	}
	p := api.Policy{
		Name: args[0], VHost: c.String("vhost"), Pattern: c.String("pattern"), ApplyTo: c.String("apply-to"),
	}
	var err error
	if p.Priority, err = base.Int32(c, "priority"); err != nil {
		return err
	}
	if p.Definition, err = policyDefinition(args[1:]); err != nil {
		return err
	}
	preview := sync.OnceValues(func() ([]string, error) { return previewPolicy(c, p) })
	if ok, err := base.ConfirmEffects(c, policyLosses(c, p, preview)...); !ok {
		return err
	}
	result := struct {
		api.Policy
		Status string   `json:"status"`
		Queues []string `json:"queues"`
	}{Policy: p}
	verb := "applies"
	if c.Bool("dry-run") {
		result.Status, verb = "would be set", "would apply"
		result.Queues, err = preview()
	} else {
		result.Status, result.Queues, err = putPolicy(c, p)
	}
	if err != nil {
		return err
	}
	return base.ShowText(c, result, func(w io.Writer) error {
		line := p.Name + ": " + result.Status
		if len(result.Queues) > 0 {
			line += fmt.Sprintf("; it %s to %s: %s", verb, humanize.Plural(len(result.Queues), "queue"), base.ShortList(result.Queues))
		} else if p.ApplyTo != "exchanges" {
			line += fmt.Sprintf("; it %s to no existing queue", verb)
		}
		_, err := fmt.Fprintln(w, base.OneLine(line))
		return err
	})
}

// policyLosses describes the limits of a policy that can delete messages from existing queues.
func policyLosses(c *cli.Context, p api.Policy, preview func() ([]string, error)) []string {
	limits := slices.DeleteFunc([]string{"expires", "max-age", "max-length", "max-length-bytes", "message-ttl"},
		func(key string) bool { return p.Definition[key] == nil })
	if len(limits) == 0 || !base.ReportsEffects(c) {
		return nil
	}
	queues, err := preview()
	if err != nil && base.ShouldPrompt(c) && operations.CheckPolicy(p) == nil {
		queues = []string{"the matching queues"}
	}
	if len(queues) == 0 {
		return nil
	}
	return []string{strings.Join(limits, " and ") + " can delete messages from " + base.ShortList(queues)}
}

// policyDefinition parses ARGUMENT=VALUE pairs, or one JSON object. A value that is not valid JSON becomes a string.
func policyDefinition(args []string) (map[string]any, error) {
	if len(args) == 1 && strings.HasPrefix(strings.TrimSpace(args[0]), "{") {
		definition, ok := operations.TypedValue(args[0]).(map[string]any)
		if !ok {
			return nil, base.Usagef("policy set: the definition %q is not a JSON object", args[0])
		}
		return definition, nil
	}
	var pairs [][2]string
	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "=")
		if !ok || name == "" {
			return nil, base.Usagef("policy set: %q is not ARGUMENT=VALUE; the pattern is given with --pattern", arg)
		}
		pairs = append(pairs, [2]string{name, text})
	}
	return operations.PolicyDefinition(pairs), nil
}

func putPolicy(c *cli.Context, p api.Policy) (status string, applied []string, err error) {
	created, err := base.CallAPI(c, func(client api.Client) (bool, error) { return client.SetPolicy(c.Context, p) })
	if err != nil {
		return "", nil, base.ReplaceNotFound(err, noVHost(c.String("vhost")))
	}
	status = "replaced"
	if created {
		status = "created"
	}
	queues, err := queuesByPolicy(c)
	if err != nil {
		err = fmt.Errorf("policy %s was %s, but its queues cannot be listed: %w", p.Name, status, err)
	}
	return status, queueNames(queues[p.Name]), err
}

// previewPolicy validates a policy, and returns the sorted names of the queues to which it would apply.
func previewPolicy(c *cli.Context, p api.Policy) (names []string, err error) {
	if err := operations.CheckPolicy(p); err != nil {
		return nil, err
	}
	err = base.WithAPI(c, func(client api.Client) error {
		queues, _, err := operations.PreviewPolicy(c.Context, client, p)
		names = queueNames(queues)
		return err
	})
	slices.Sort(names)
	return slices.Compact(names), base.ReplaceNotFound(err, noVHost(p.VHost))
}

func policyDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete policies", ArgsUsage: "POLICY...",
		Description: `The queues are not deleted. Each gets the matching policy with the next lower priority, if
there is one.

` + base.RemovalHelp + `

Examples:
  balsa policy delete short
  balsa policy delete short --if-exists --yes`,
		Flags: managementFlags(base.RemovalFlags(&cli.BoolFlag{
			Name: "if-exists", Usage: "succeed even if a policy does not exist",
		})...),
		Action: func(c *cli.Context) error {
			missing := func(name string, err error) error {
				if base.ExitCode(err) != base.ExitNotFound {
					return err
				}
				return base.Errorf(base.ExitNotFound, "there is no policy %s in virtual host %s; balsa policy list "+
					"shows those that exist", name, c.String("vhost"))
			}
			queues := sync.OnceValues(func() (map[string][]api.Queue, error) { return queuesByPolicy(c) })
			inspect := func(name string) (base.Contents, error) {
				if _, err := base.InVHost(c, api.Client.Policy, name); err != nil {
					return base.Contents{}, missing(name, err)
				}
				all, err := queues()
				return base.Contents{Affected: queueNames(all[name])}, err
			}
			remove := func(name string) (base.Contents, error) {
				return base.Contents{}, missing(name, base.WithAPI(c, func(client api.Client) error {
					return client.DeletePolicy(c.Context, c.String("vhost"), name)
				}))
			}
			return removal{noun: "policy", done: "deleted", inspect: inspect, remove: remove}.run(c)
		},
	}
}
