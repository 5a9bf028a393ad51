package console

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func policyActions() []*action {
	return []*action{
		{
			name: "set-policy", section: "queues", list: "policies", title: "Set a policy", verb: "Set", prepare: setPolicy,
			fields: []field{
				vhostParam,
				{
					name: "policy", label: "Name", required: true, isName: true,
					help: "A policy with this name is replaced.",
				},
				{name: "pattern", label: "Pattern", required: true, help: `A regular expression for names, such as ^mail\. or .* for all.`},
				{name: "apply-to", label: "Apply to", choices: []string{"queues", "classic_queues", "quorum_queues", "streams", "exchanges", "all"}},
				{name: "priority", label: "Priority", help: "Of the policies that match, only the one with the highest priority applies. Empty: 0."},
				{
					name: "definition", label: "Definition", kind: area, required: true,
					help: "One KEY=VALUE in each line, such as max-length=1000, message-ttl=60000 or dead-letter-exchange=failures.",
				},
			},
		},
		{
			name: "delete-policy", section: "queues", list: "policies", title: "Delete a policy", verb: "Delete", danger: true, prepare: deletePolicy,
			fields: []field{{name: "policy", label: "Policy", required: true, kind: fixed}, vhostParam},
		},
	}
}

func setPolicy(v *visit, in url.Values) (*Change, error) {
	vhost := vhostOf(in)
	name, err := nameOf(in, "policy")
	priority, badPriority := number(in, "priority", 0, math.MinInt32, math.MaxInt32)
	pairs, badPairs := trimmedPairsOf(in, "definition")
	if err := cmp.Or(err, badPriority, badPairs); err != nil {
		return nil, err
	}
	p := api.Policy{
		Name: name, VHost: vhost, Pattern: in.Get("pattern"), ApplyTo: in.Get("apply-to"), Priority: int32(priority),
		Definition: operations.PolicyDefinition(pairs),
	}
	if err := operations.CheckPolicy(p); err != nil {
		return nil, operations.Invalid("%v", err)
	}
	queues, replaces, err := operations.PreviewPolicy(v.ctx, v.adm.API(), p)
	if err != nil {
		return nil, missingVHost(err, vhost)
	}
	verb, lines := "Create", definitionLines(p.Definition)
	if replaces {
		verb = "Replace"
	}
	flags := append(vhostFlags(vhost), flagsOf(in, "pattern", "apply-to", "priority")...)
	c := &Change{
		Columns: []string{"Queue", "Type", "Its policy until now"},
		Command: v.command("policy set", append([]string{name}, lines...), flags...),
		back:    link("policies", "vhost", vhost),
		do: func() (string, error) {
			_, err := v.adm.API().SetPolicy(v.ctx, p)
			return "The policy " + humanize.Name(name) + " was set.", missingVHost(err, vhost)
		},
	}
	for _, q := range queues {
		c.row(q.Name, q.Type, cmp.Or(q.PolicyName(), "–"))
	}
	c.Says = fmt.Sprintf("%s the policy %s%s, for %s whose names match %s: %s.",
		verb, humanize.Name(name), inVHost(vhost), appliesText(p.ApplyTo), humanize.Name(p.Pattern), strings.Join(lines, ", "))
	if p.ApplyTo != "exchanges" {
		c.Says += " It takes effect at once for " + pluralText(len(c.Rows)+c.More, "existing queue") + "."
	}
	if idle := meta.PolicyNoEffect(p.Definition); len(idle) > 0 {
		c.Says += " These keys have no effect: " + strings.Join(idle, ", ") + "."
	}
	return c, nil
}

func appliesText(applyTo string) string {
	if applyTo == "all" {
		return "queues, streams and exchanges"
	}
	return strings.ReplaceAll(applyTo, "_", " ")
}

func deletePolicy(v *visit, in url.Values) (*Change, error) {
	vhost, name := vhostOf(in), in.Get("policy")
	if _, err := v.adm.API().Policy(v.ctx, vhost, name); err != nil {
		return nil, missingIn(err, vhost, "policy", name)
	}
	queues, err := operations.QueuesByPolicy(v.ctx, v.adm.API(), vhost)
	if err != nil {
		return nil, err
	}
	c := &Change{
		Command: v.command("policy delete", []string{name}, vhostFlags(vhost)...), back: link("policies", "vhost", vhost), Columns: []string{"Queue", "Type"},
		do: func() (string, error) {
			return "The policy " + humanize.Name(name) + " was deleted.", v.adm.API().DeletePolicy(v.ctx, vhost, name)
		},
	}
	for _, q := range queues[name] {
		c.row(q.Name, q.Type)
	}
	c.Says = fmt.Sprintf("Delete the policy %s%s, which is in force for %s. A matching policy of lower priority then applies instead.",
		humanize.Name(name), inVHost(vhost), pluralText(len(c.Rows)+c.More, "queue"))
	return c, nil
}
