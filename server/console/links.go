package console

import (
	"maps"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
)

// Links has one page of the links of a virtual host, and all their definitions.
type Links struct {
	Partial
	Paging
	VHost       string           `json:"vhost"`
	VHosts      []string         `json:"vhosts"`
	Links       []LinkRow        `json:"links"`
	Definitions []LinkDefinition `json:"definitions"`
	Mirrors     []api.Move       `json:"mirrors"` // of RabbitMQ, in all virtual hosts of the visitor
}

// LinkRow is a row in the list of links.
type LinkRow struct{ api.Link }

// Source describes where the link consumes.
func (l LinkRow) Source() string { return operations.LinkEndText(l.From) }

// Destination describes where the link publishes.
func (l LinkRow) Destination() string { return operations.LinkEndText(l.To) }

// Waiting returns the backlog, or 0 if it is not known.
func (l LinkRow) Waiting() int64 { return orZero(l.Backlog) }

// LinkDefinition is a shovel, an upstream or a set of upstreams. Its passwords are hidden.
type LinkDefinition struct {
	Kind  string `json:"kind"`
	Name  string `json:"name"`
	Value any    `json:"value"`
}

// Lines returns the definition in the syntax of the form.
func (d LinkDefinition) Lines() string {
	entries, isSet := d.Value.([]any)
	if !isSet {
		entries = []any{d.Value}
	}

	// In a set, the key upstream begins an entry.
	var lines []string
	for _, entry := range entries {
		values, _ := entry.(map[string]any)
		values = maps.Clone(values)
		if isSet {
			lines = append(lines, argumentLines(map[string]any{"upstream": values["upstream"]})...)
			delete(values, "upstream")
		}
		lines = append(lines, argumentLines(values)...)
	}
	return strings.Join(lines, "\n")
}

func readLinks(v *visit) (*Links, error) {
	out := &Links{VHost: vhostOf(v.query), Definitions: []LinkDefinition{}}
	links, err := v.adm.API().Links(v.ctx, out.VHost)
	if err != nil {
		return nil, missingVHost(err, out.VHost)
	}
	out.VHosts = v.vhosts(&out.Partial)

	out.Mirrors, err = v.adm.API().Moves(v.ctx)
	out.note(err)
	definitions, err := v.adm.API().LinkDefinitions(v.ctx, out.VHost)
	out.note(err)
	for _, d := range definitions {
		if v.matchesFilter(d.Name) {
			value := operations.TypedValue(string(d.Value))
			out.Definitions = append(out.Definitions, LinkDefinition{operations.LinkKind(d.Component), d.Name, value})
		}
	}

	var rows []LinkRow
	for _, l := range links {
		if v.matchesFilter(l.Name) || (l.Upstream != "" && v.matchesFilter(l.Upstream)) {
			rows = append(rows, LinkRow{l})
		}
	}
	out.Links, out.Paging, err = pageOf(v, rows, rowsPerPage)
	return out, err
}
