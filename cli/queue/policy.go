package queue

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/words"
)

func PolicyCommand() *cli.Command {
	return &cli.Command{
		Name: "policy", Usage: "manage policies, which configure queues and exchanges by name pattern",
		Subcommands: []*cli.Command{policyListCommand(), policySetCommand(), policyDeleteCommand()},
	}
}

// policyRow is a policy as the management API describes it.
type policyRow struct {
	Name       string         `json:"name"`
	VHost      string         `json:"vhost"`
	Pattern    string         `json:"pattern"`
	ApplyTo    string         `json:"apply-to"`
	Priority   int            `json:"priority"`
	Definition map[string]any `json:"definition"`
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
				policyRow
				Queues []string `json:"queues"`
			}
			all := []listed{}
			if _, err := base.Manage(c, http.MethodGet, vhostPath(c, "policies"), nil,
				&all); err != nil {
				return base.ReplaceNotFound(err, noVHost(c.String("vhost")))
			}
			queues, err := queuesOfVHost(c, c.String("vhost"))
			if err != nil {
				return err
			}
			var rows [][]string
			for i := range all {
				p := &all[i]
				p.Queues = queuesWithPolicy(queues, p.Name)
				text := withNoEffect(argumentsText(p.Definition), meta.PolicyNoEffect(p.Definition))
				rows = append(rows, []string{p.Name, p.Pattern, p.ApplyTo, strconv.Itoa(p.Priority), strconv.Itoa(len(p.Queues)), text})
			}
			return base.Show(c, all, []string{"POLICY", "PATTERN", "APPLIES TO", "PRIORITY", "QUEUES", "DEFINITION"}, rows)
		},
	}
}

func queuesOfVHost(c *cli.Context, vhost string) (all []base.QueueRow, err error) {
	const columns = "name,type,policy,arguments,messages_ready,messages_delayed,messages_unacknowledged"
	_, err = base.Manage(c, http.MethodGet, api.Path("queues", vhost)+"?columns="+columns, nil, &all)
	return all, base.ReplaceNotFound(err, noVHost(vhost))
}

func queuesWithPolicy(queues []base.QueueRow, policy string) []string {
	names := []string{}
	for _, q := range queues {
		if q.Policy != nil && *q.Policy == policy {
			names = append(names, q.Name)
		}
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
			base.OutputFlag(),
		),
		Action: policySet,
	}
}

func policySet(c *cli.Context) error {
	args := c.Args().Slice()
	if !c.IsSet("pattern") {
		return base.Usagef("policy set: --pattern is missing; --pattern '.*' matches all names")
	}
	p := policyRow{Name: args[0], VHost: c.String("vhost"), Pattern: c.String("pattern"), ApplyTo: c.String("apply-to"), Priority: c.Int("priority")}
	if p.Priority < math.MinInt32 || p.Priority > math.MaxInt32 {
		return base.Usagef("policy set: --priority must fit into 32 bits")
	}
	var err error
	if p.Definition, err = policyDefinition(args[1:]); err != nil {
		return err
	}
	result := struct {
		policyRow
		Status string   `json:"status"`
		Queues []string `json:"queues"`
	}{policyRow: p}
	verb := "applies"
	if c.Bool("dry-run") {
		result.Status, verb = "would be set", "would apply"
		result.Queues, err = previewPolicy(c, &p)
	} else {
		result.Status, result.Queues, err = putPolicy(c, &p)
	}
	if err != nil {
		return err
	}
	return base.ShowText(c, result, func(w io.Writer) error {
		line := p.Name + ": " + result.Status
		if len(result.Queues) > 0 {
			line += fmt.Sprintf("; it %s to %s: %s", verb, words.Plural(len(result.Queues), "queue"), base.ShortList(result.Queues))
		} else if p.ApplyTo != "exchanges" {
			line += fmt.Sprintf("; it %s to no existing queue", verb)
		}
		_, err := fmt.Fprintln(w, base.OneLine(line))
		return err
	})
}

// policyDefinition parses ARGUMENT=VALUE pairs, or one JSON object. A value that is not valid JSON becomes a string.
func policyDefinition(args []string) (map[string]any, error) {
	definition := map[string]any{}
	if len(args) == 1 && strings.HasPrefix(strings.TrimSpace(args[0]), "{") {
		if !decodeExactly(args[0], &definition) {
			return nil, base.Usagef("policy set: the definition %q is not a JSON object", args[0])
		}
		return definition, nil
	}
	for _, arg := range args {
		name, text, ok := strings.Cut(arg, "=")
		if !ok || name == "" {
			return nil, base.Usagef("policy set: %q is not ARGUMENT=VALUE; the pattern is given with --pattern", arg)
		}
		var value any
		if !decodeExactly(text, &value) {
			value = text
		}
		definition[strings.TrimPrefix(name, "x-")] = value
	}
	return definition, nil
}

// decodeExactly decodes JSON without rounding its numbers. It reports whether the whole text is valid JSON that fits
// the target's type.
func decodeExactly(text string, into any) bool {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	return json.Valid([]byte(text)) && d.Decode(into) == nil
}

func putPolicy(c *cli.Context, p *policyRow) (status string, applied []string, err error) {
	code, err := base.Manage(c, http.MethodPut, api.Path("policies", p.VHost, p.Name), p, nil)
	if err != nil {
		return "", nil, base.ReplaceNotFound(err, noVHost(c.String("vhost")))
	}
	status = "replaced"
	if code == http.StatusCreated {
		status = "created"
	}
	queues, err := queuesOfVHost(c, p.VHost)
	if err != nil {
		err = fmt.Errorf("policy %s was %s, but its queues cannot be listed: %w", p.Name, status, err)
	}
	return status, queuesWithPolicy(queues, p.Name), err
}

// previewPolicy validates a policy locally, with the same checks as a broker of this version. It returns the queues to
// which the policy would apply.
func previewPolicy(c *cli.Context, p *policyRow) ([]string, error) {
	definition, err := json.Marshal(p.Definition)
	if err != nil {
		return nil, err
	}
	if err := (&meta.QueuePolicy{Pattern: p.Pattern, ApplyTo: p.ApplyTo, Definition: string(definition)}).Check(); err != nil {
		return nil, err
	}
	var others []policyRow
	if _, err := base.Manage(c, http.MethodGet, api.Path("policies", p.VHost), nil, &others); err != nil {
		return nil, base.ReplaceNotFound(err, noVHost(c.String("vhost")))
	}
	queues, err := queuesOfVHost(c, p.VHost)
	if err != nil {
		return nil, err
	}
	matched := p.matching(queues)
	for _, o := range others {
		wins := o.Priority > p.Priority || (o.Priority == p.Priority && o.Name < p.Name)
		if wins && o.Name != p.Name {
			for name := range o.matching(queues) {
				delete(matched, name)
			}
		}
	}
	return append([]string{}, base.SortedKeys(matched)...), nil
}

// matching returns the names of the queues and declared streams that a policy's pattern and kind select.
func (p *policyRow) matching(queues []base.QueueRow) map[string]bool {
	names := map[string]bool{}
	pattern, err := regexp.Compile(p.Pattern)
	if err != nil {
		return names // as in the broker, such a pattern matches nothing
	}
	for _, q := range queues {
		kind := q.Type + "_queues"
		if q.Type == "stream" {
			kind = "streams"
		}
		plainTopic := q.Type == "stream" && q.Arguments["x-queue-type"] == nil
		if !plainTopic && (p.ApplyTo == "all" || p.ApplyTo == "queues" || p.ApplyTo == kind) && pattern.MatchString(q.Name) {
			names[q.Name] = true
		}
	}
	return names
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
			request := func(method string) func(string) (base.Contents, error) {
				return func(name string) (base.Contents, error) {
					_, err := base.Manage(c, method, vhostPath(c, "policies", name), nil, nil)
					if base.ExitCode(err) == base.ExitNotFound {
						err = base.Errorf(base.ExitNotFound, "there is no policy %s in virtual host %s; balsa policy list shows those that exist", name, c.String("vhost"))
					}
					return base.Contents{}, err
				}
			}
			queues := sync.OnceValues(func() ([]base.QueueRow, error) { return queuesOfVHost(c, c.String("vhost")) })
			inspect := func(name string) (n base.Contents, err error) {
				if n, err = request(http.MethodGet)(name); err != nil {
					return n, err
				}
				all, err := queues()
				n.Affected = queuesWithPolicy(all, name)
				return n, err
			}
			return removal{noun: "policy", done: "deleted", inspect: inspect, remove: request(http.MethodDelete)}.run(c)
		},
	}
}
