package queue

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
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
policy of a queue. Operator policies are listed last.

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
			queuesOf, err := queuesOfPolicies(c)
			if err != nil {
				return err
			}
			var rows [][]string
			all := []listed{}
			for _, policy := range policies {
				p := listed{policy, queuesOf(policy)}
				all = append(all, p)
				text := withNoEffect(argumentsText(p.Definition), meta.PolicyNoEffect(p.Definition))
				name := p.Name
				if p.Operator {
					name += " (operator)"
				}
				rows = append(rows,
					[]string{name, p.Pattern, p.ApplyTo, fmt.Sprint(p.Priority), strconv.Itoa(len(p.Queues)), text})
			}
			return base.Show(c, all, []string{"POLICY", "PATTERN", "APPLIES TO", "PRIORITY", "QUEUES", "DEFINITION"}, rows)
		},
	}
}

func queuesOfPolicies(c *cli.Context) (func(api.Policy) []string, error) {
	queuesOf, err := base.CallAPI(c, func(client api.Client) (func(api.Policy) []string, error) {
		return operations.QueuesOfPolicies(c.Context, client, c.String("vhost"))
	})
	return queuesOf, base.ReplaceNotFound(err, noVHost(c.String("vhost")))
}

func operatorFlag() cli.Flag {
	return &cli.BoolFlag{Name: "operator", Usage: "an operator policy, which bounds arguments and ordinary policies"}
}

func policySetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "create or replace a policy", ArgsUsage: "POLICY ARGUMENT=VALUE...",
		Description: `A policy applies to existing and future queues whose names match its pattern. If several
policies match, only the one with the highest priority applies. A queue skips a policy that has a key for another type
of queue, such as max-age for streams. A new definition replaces the whole previous one.

The arguments are those of queues without the prefix x-, such as max-length, max-length-bytes, overflow, message-ttl,
expires, delivery-limit, dead-letter-exchange and dead-letter-routing-key, and alternate-exchange for exchanges. Times
are in milliseconds. federation-upstream and federation-upstream-set federate queues and exchanges; see balsa link.
The definition may also be one JSON object, as for rabbitmqctl set_policy.

Examples:
  balsa policy set short --pattern '^jobs' max-length=1000 overflow=reject-publish
  balsa policy set dead --pattern '.*' --apply-to queues dead-letter-exchange=dead --dry-run
  balsa policy set hour --pattern '^tmp' --priority 5 '{"message-ttl": 3600000}'`,
		Flags: managementFlags(
			&cli.StringFlag{Name: "pattern", Usage: "regular `EXPRESSION` to search for in names; '.*' matches all"},
			&cli.StringFlag{Name: "apply-to", Value: "all", Usage: "the `KIND` of object: queues, classic_queues, quorum_queues, streams, exchanges or all"},
			&cli.IntFlag{Name: "priority", Usage: "priority `N` among the policies that match a name"},
			&cli.BoolFlag{Name: "dry-run", Usage: "check the policy and show the queues that it would apply to"},
			operatorFlag(), base.YesFlag(), base.OutputFlag(),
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
		Operator: c.Bool("operator"),
	}
	var err error
	if p.Priority, err = base.Int32(c, "priority"); err != nil {
		return err
	}
	if p.Definition, err = policyDefinition(args[1:]); err != nil {
		return err
	}
	if ok, err := confirmPolicy(c, p); !ok {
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
		result.Queues, err = previewPolicy(c, p)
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

// confirmPolicy warns of the messages that a new policy can delete, and asks at a terminal.
func confirmPolicy(c *cli.Context, set api.Policy) (bool, error) {
	var skips []string
	ok, err := base.ConfirmPreviewedEffects(c, func() (base.Preview, error) {
		p, err := previewPolicies(c, api.PolicyChange{Set: &set})
		skips = operations.PolicySkips(p)
		if err == nil {
			return base.Preview{Lines: operations.PolicyLosses(p, set.Name), Scope: operations.PolicyScope(p)}, nil
		}
		return previewWithoutBroker(c, set.Definition, err), nil
	})
	for _, line := range skips {
		fmt.Fprintln(c.App.ErrWriter, "balsa: "+base.OneLine(line))
	}
	return ok, err
}

// previewWithoutBroker assumes the worst of a new policy whose preview has failed. If the change fails for the same
// reason, it reports the error.
func previewWithoutBroker(c *cli.Context, definition map[string]any, err error) base.Preview {
	unset := func(key string) bool { return definition[key] == nil }
	limits := slices.DeleteFunc(slices.Clone(meta.LimitingKeys), unset)
	if len(limits) == 0 || !base.ShouldPrompt(c) || api.HasStatus(err, http.StatusBadRequest) {
		return base.Preview{}
	}
	line := strings.Join(limits, " and ") + " can delete messages from the matching queues"
	return base.Preview{Lines: []string{line}}
}

func previewPolicies(c *cli.Context, change api.PolicyChange) (api.PolicyPreview, error) {
	return base.CallAPI(c, func(client api.Client) (api.PolicyPreview, error) {
		return client.PreviewPolicies(c.Context, c.String("vhost"), change)
	})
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
	queuesOf, err := queuesOfPolicies(c)
	if err != nil {
		return status, nil, fmt.Errorf("policy %s was %s, but its queues cannot be listed: %w", p.Name, status, err)
	}
	return status, queuesOf(p), nil
}

// previewPolicy validates a policy, and returns the sorted names of the queues to which it would apply.
func previewPolicy(c *cli.Context, p api.Policy) (names []string, err error) {
	if err := operations.CheckPolicy(p); err != nil {
		return nil, err
	}
	preview, err := previewPolicies(c, api.PolicyChange{Set: &p})
	names = []string{}
	for _, e := range preview.Queues {
		if e.After == p.Name {
			names = append(names, e.Queue)
		}
	}
	return names, base.ReplaceNotFound(err, noVHost(p.VHost)+"; or the broker's version has no dry run for policies")
}

func policyDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete policies", ArgsUsage: "POLICY...",
		Description: `The queues are not deleted. Each gets the matching policy with the next lower priority, if
there is one. The command warns if that policy can delete messages.

` + base.RemovalHelp + `

Examples:
  balsa policy delete short
  balsa policy delete short --if-exists --yes`,
		Flags: managementFlags(base.RemovalFlags(operatorFlag(), &cli.BoolFlag{
			Name: "if-exists", Usage: "succeed even if a policy does not exist",
		})...),
		Action: policyDelete,
	}
}

func policyDelete(c *cli.Context) error {
	named := func(name string) api.Policy {
		return api.Policy{Name: name, VHost: c.String("vhost"), Operator: c.Bool("operator")}
	}
	var change api.PolicyChange
	for _, name := range c.Args().Slice() {
		change.Delete = append(change.Delete, named(name))
	}

	queues := sync.OnceValues(func() (func(api.Policy) []string, error) { return queuesOfPolicies(c) })
	return removal{
		noun: "policy", done: "deleted",
		inspect: func(name string) (base.Contents, error) {
			if err := findPolicy(c, named(name)); err != nil {
				return base.Contents{}, err
			}
			queuesOf, err := queues()
			if err != nil {
				return base.Contents{}, err
			}
			return base.Contents{Affected: queuesOf(named(name))}, nil
		},
		effects: func() base.Preview {
			p, _ := previewPolicies(c, change) // If the deletion fails for the same reason, it reports the error.
			return base.Preview{Lines: operations.PolicyLosses(p, ""), Scope: operations.PolicyScope(p)}
		},
		remove: func(name string) (base.Contents, error) {
			err := base.WithAPI(c, func(client api.Client) error { return client.DeletePolicy(c.Context, named(name)) })
			if base.ExitCode(err) == base.ExitNotFound {
				err = cmp.Or(findPolicy(c, named(name)), err)
			}
			return base.Contents{}, err
		},
	}.run(c)
}

// findPolicy returns an error unless a policy exists. It points out an operator policy of the same name.
func findPolicy(c *cli.Context, wanted api.Policy) error {
	all, err := base.CallAPI(c, func(client api.Client) ([]api.Policy, error) {
		return client.Policies(c.Context, wanted.VHost)
	})
	if err != nil && base.ExitCode(err) != base.ExitNotFound {
		return err
	}
	advice := "balsa policy list shows those that exist"
	for _, p := range all {
		switch {
		case p.Name != wanted.Name:
		case p.Operator == wanted.Operator:
			return nil
		case p.Operator:
			advice = "add --operator for the operator policy of this name"
		}
	}
	return base.Errorf(base.ExitNotFound, "there is no policy %s in virtual host %s; %s",
		wanted.Name, wanted.VHost, advice)
}
