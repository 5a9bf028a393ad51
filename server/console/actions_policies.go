package console

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func policyActions() []*action {
	kind := field{
		name: "kind", label: "Kind", choices: []string{"ordinary", "operator"},
		help: "An operator policy bounds the limits of arguments and ordinary policies.",
	}
	fixedKind := kind
	fixedKind.kind = fixed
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
				kind,
			},
		},
		{
			name: "delete-policy", section: "queues", list: "policies", title: "Delete a policy", verb: "Delete", danger: true, prepare: deletePolicy,
			fields: []field{{name: "policy", label: "Policy", required: true, kind: fixed}, vhostParam, fixedKind},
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
		Definition: operations.PolicyDefinition(pairs), Operator: in.Get("kind") == "operator",
	}
	if err := operations.CheckPolicy(p); err != nil {
		wrong := "definition"
		if strings.Contains(err.Error(), "the pattern of a policy") {
			wrong = "pattern"
		}
		return nil, invalidField(wrong, "%v", err)
	}
	preview, err := v.adm.API().PreviewPolicies(v.ctx, vhost, api.PolicyChange{Set: &p})
	if err != nil {
		return nil, missingVHost(err, vhost)
	}
	verb, lines := "Create", argumentLines(p.Definition)
	if preview.Replaces {
		verb = "Replace"
	}
	flags := append(policyFlags(p), flagsOf(in, "pattern", "apply-to", "priority")...)
	c := &Change{
		Columns: []string{"Queue", "Type", "Its policy until now"},
		Command: v.command("policy set", append([]string{name}, lines...), flags...),
		back:    link("policies", "vhost", vhost),
		do: func() (string, error) {
			_, err := v.adm.API().SetPolicy(v.ctx, p)
			return "The policy " + humanize.Name(name) + " was set.", missingVHost(err, vhost)
		},
	}
	for _, e := range preview.Queues {
		if e.After == name {
			c.row(e.Queue, e.Type, cmp.Or(e.Before, "–"))
		}
	}
	c.showLosses(preview, name)
	c.warn(v.deadLetterWarning(vhost, QueueRow{Name: "QUEUE", Durable: true, Policy: p.Definition}))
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

func policyFlags(p api.Policy) []string {
	if p.Operator {
		return append(vhostFlags(p.VHost), "--operator")
	}
	return vhostFlags(p.VHost)
}

// showLosses warns of the messages that a change of policies can delete, and binds the confirmation to them.
func (c *Change) showLosses(preview api.PolicyPreview, set string) {
	c.scope = operations.PolicyScope(preview)
	c.dependsOn(preview.Replaces)
	for _, line := range slices.Concat(operations.PolicyLosses(preview, set), operations.PolicySkips(preview)) {
		c.warn("Warning: " + line + ".")
	}
}

func appliesText(applyTo string) string {
	if applyTo == "all" {
		return "queues, streams and exchanges"
	}
	return strings.ReplaceAll(applyTo, "_", " ")
}

func deletePolicy(v *visit, in url.Values) (*Change, error) {
	vhost, name := vhostOf(in), in.Get("policy")
	p := api.Policy{VHost: vhost, Name: name, Operator: in.Get("kind") == "operator"}
	all, err := v.adm.API().Policies(v.ctx, vhost)
	if err != nil {
		return nil, missingVHost(err, vhost)
	}
	isIt := func(other api.Policy) bool { return other.Name == name && other.Operator == p.Operator }
	if !slices.ContainsFunc(all, isIt) {
		return nil, operations.Missing("there is no policy %s in the virtual host %s",
			humanize.Name(name), humanize.Name(vhost))
	}
	preview, err := v.adm.API().PreviewPolicies(v.ctx, vhost, api.PolicyChange{Delete: []api.Policy{p}})
	if err != nil {
		return nil, err
	}

	c := &Change{
		Command: v.command("policy delete", []string{name}, policyFlags(p)...), back: link("policies", "vhost", vhost),
		Columns: []string{"Queue", "Type", "Its next policy"},
		do: func() (string, error) {
			return "The policy " + humanize.Name(name) + " was deleted.", v.adm.API().DeletePolicy(v.ctx, p)
		},
	}
	for _, e := range preview.Queues {
		c.row(e.Queue, e.Type, cmp.Or(e.After, "–"))
	}
	c.showLosses(preview, "")
	c.Says = fmt.Sprintf("Delete the policy %s%s, which is in force for %s. A matching policy of lower priority then applies instead.",
		humanize.Name(name), inVHost(vhost), pluralText(len(c.Rows)+c.More, "queue"))
	return c, nil
}
