package management

// This file prepares the definitions of a move's source for an import.

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/link"
	"github.com/balsa-broker/balsa/service/link/definition"
	"github.com/balsa-broker/balsa/service/queue"
	"github.com/balsa-broker/balsa/service/queue/options"
)

// teamLists are the lists that the administrator of a team imports.
var teamLists = []string{"policies", "exchanges", "queues", "bindings"}

// importerOfMove returns a new importer for the selected definitions.
func (a *handlers) importerOfMove(r *http.Request, v *link.Survey) (i *importer, err error) {
	i = &importer{a: a, r: r, parts: maps.Clone(v.Definitions), pausesLinks: true}
	if v.FromVHost == "" {
		return i, nil
	}

	i.parts = onlyVHost(i.parts, v.FromVHost)
	if by := auth.IdentityOfRequest(r); by.IsMember() {
		maps.DeleteFunc(i.parts, func(list string, _ json.RawMessage) bool { return !slices.Contains(teamLists, list) })
		i.vhost, i.confined, i.asClient = by.Home(), true, true
		i.report.Skipped = []string{"users, permissions and parameters: a team's mirror does not import them"}
		return i, nil
	}

	renaming := Renaming{VHosts: map[string]string{v.FromVHost: cmp.Or(v.IntoVHost, v.FromVHost)}}
	if i.parts, i.report.Skipped, err = renaming.Apply(i.parts, ""); err != nil {
		return nil, badRequest(err.Error())
	}
	return i, nil
}

// onlyVHost keeps the entries of one virtual host, and the users that have a permission in it.
func onlyVHost(all Definitions, vhost string) Definitions {
	part, users := Definitions{}, map[string]bool{}
	for _, list := range slices.Backward(DefinitionLists) { // permissions before users
		var entries []json.RawMessage
		if json.Unmarshal(all[list], &entries) != nil {
			continue
		}
		entries = slices.DeleteFunc(entries, func(entry json.RawMessage) bool {
			e := referencesOf(entry)
			switch list {
			case "vhosts":
				return e.Name != vhost
			case "users":
				return !users[e.Name]
			default:
				users[e.User] = users[e.User] || e.VHost == vhost
				return e.VHost != vhost
			}
		})
		part[list], _ = json.Marshal(entries) // they are valid JSON
	}
	return part
}

// rehearse returns the entries that are invalid whatever this cluster has. It only uses up the importer.
func (i *importer) rehearse() []string {
	i.chooseVHost()
	importList(i, "queues", 1, func(d *declaration) error {
		d.Arguments.normalizeNumbers()
		maps.DeleteFunc(d.Arguments, func(name string, v any) bool {
			return name == "x-queue-type" && v == "undefined"
		})
		q := meta.Queue{
			Name: d.Name, VHost: i.vhostOf(d.VHost), Durable: d.isDurable(), AutoDelete: bool(d.AutoDelete),
			Stream: d.Arguments["x-queue-type"] == "stream", Arguments: options.PlainTable(table(d.Arguments)),
		}
		return q.Check()
	})
	importList(i, "exchanges", 1, func(d *declaration) error {
		return (&queue.Exchange{VHost: d.VHost, Name: d.Name, Type: d.Type, Arguments: table(d.Arguments)}).CheckType()
	})
	importList(i, "policies", 1, func(p *policy) error {
		parsed, err := p.parse()
		if err == nil {
			_, err = parsed.Command(i.a.Node.Image())
		}
		return err
	})
	importList(i, "parameters", 1, func(p *componentParameter) (err error) {
		others := []string{operatorPolicyComponent, meta.VHostLimit, meta.LinkHostsComponent}
		if slices.Contains(meta.LinkComponents, p.Component) {
			_, err = definition.Parse(p.Component, p.Value, definition.Options{})
		} else if !slices.Contains(others, p.Component) {
			err = errNoPlugin(p.Component)
		}
		return err
	})
	slices.Sort(i.report.NotTaken)
	return i.report.NotTaken
}
