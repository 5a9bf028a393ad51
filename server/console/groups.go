package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/service/auth"
)

const (
	chartsPerPage    = 50
	maxMembers       = 500
	maxSubtopologies = 500
)

// Groups is one page of the list of groups. By default those with the most lag come first.
type Groups struct {
	Partial
	Paging
	Groups []GroupRow `json:"groups"`
}

// GroupRow summarizes a group.
type GroupRow struct {
	operations.ListedGroup
	Members int      `json:"members"`
	Topics  []string `json:"topics,omitempty"` // the first three topics that the group reads
	Lag     *int64   `json:"lag"`              // nil if unknown
	// Unknown counts the partitions that Lag leaves out, because their lag is unknown.
	Unknown int `json:"unknown_partitions,omitempty"`
}

var groupSorting = sorting[GroupRow]{
	descending("lag", func(g GroupRow) int64 { return orZero(g.Lag) }),
	ascending("name", func(g GroupRow) string { return g.Group }),
	ascending("state", func(g GroupRow) string { return g.State }),
	ascending("type", func(g GroupRow) string { return g.Type }),
}

func readGroups(v *visit) (*Groups, error) {
	out := &Groups{}
	all, err := operations.ListGroups(v.ctx, v.adm, nil, nil)
	out.note(err)
	var rows []GroupRow
	for _, g := range all {
		if v.matchesFilter(g.Group) {
			rows = append(rows, GroupRow{ListedGroup: g})
		}
	}
	byLag := cmp.Or(v.query.Get("sort"), "lag") == "lag"
	if !byLag {
		groupSorting.apply(v, rows)
	} else if len(rows) > rowsPerPage {
		v.rank(rows)
	}
	if out.Groups, out.Paging, err = pageOf(v, rows, rowsPerPage); err != nil {
		return nil, err
	}
	v.describeRows(out.Groups, &out.Partial)
	if byLag {
		groupSorting.apply(v, out.Groups)
	}
	return out, nil
}

// rank sorts groups by the lag that their coordinators last sampled, because querying the current lag of thousands of
// groups would take seconds. If the visitor lacks Describe on the cluster, the samples are unavailable and the order
// stays unchanged.
func (v *visit) rank(rows []GroupRow) {
	coordinators, lags := map[int32]bool{}, map[string]int64{}
	for _, g := range rows {
		coordinators[g.Coordinator] = true
	}
	for _, p := range operations.Pulses(v.ctx, v.adm, slices.Collect(maps.Keys(coordinators)), "groups=true") {
		maps.Copy(lags, p.Groups)
	}
	sorting[GroupRow]{descending("lag", func(g GroupRow) int64 { return lags[g.Group] })}.apply(v, rows)
}

// describeRows fills in the member count, topics and lag of each row.
func (v *visit) describeRows(rows []GroupRow, problems *Partial) {
	if len(rows) == 0 {
		return
	}
	byName := map[string]*GroupRow{}
	for i := range rows {
		byName[rows[i].Group] = &rows[i]
	}
	states, failures := operations.DescribeGroups(v.ctx, v.adm, slices.Collect(maps.Keys(byName))...)
	if len(states) > 0 {
		maps.Copy(failures, operations.LagsOf(v.ctx, v.adm, states))
	}
	for _, name := range slices.Sorted(maps.Keys(failures)) {
		if err := failures[name]; !operations.NotFound(err) && !operations.Refused(err) {
			problems.note(err)
		}
	}
	for _, s := range states {
		row := byName[s.Group]
		row.Members = len(s.Members)
		if s.Lag == nil {
			continue
		}
		row.Lag = s.Lag.Total
		row.Unknown = s.Lag.Unknown
		for _, p := range s.Lag.Partitions {
			if len(row.Topics) < 3 && !slices.Contains(row.Topics, p.Topic) {
				row.Topics = append(row.Topics, p.Topic)
			}
		}
	}
}

// Group is a group with one page of its partitions, sorted by descending lag.
type Group struct {
	Partial
	Paging
	Group       string                   `json:"group"`
	Type        string                   `json:"type"`
	State       string                   `json:"state"`
	Assignor    string                   `json:"assignor"`
	Coordinator int32                    `json:"coordinator"`
	MemberCount int                      `json:"member_count"`
	Members     []operations.GroupMember `json:"members"` // at most maxMembers
	Lag         *int64                   `json:"lag"`     // nil if unknown
	Curve       api.Series               `json:"curve"`   // the total lag in the last hour, if sampled
	Partitions  []GroupPartition         `json:"partitions"`
	Backlog     *api.GroupBacklog        `json:"backlog,omitempty"` // set for a RocketMQ group
	// Unknown counts the partitions that Lag leaves out, because their lag is unknown.
	Unknown int `json:"unknown_partitions,omitempty"`

	// The rest is set for a streams group.
	SubtopologyCount int                      `json:"subtopology_count,omitempty"`
	Topology         []operations.Subtopology `json:"topology,omitempty"` // at most maxSubtopologies
	Problem          string                   `json:"problem,omitempty"`  // why the members cannot work
}

// GroupPartition is the lag of a group in one partition, now and in the last hour.
type GroupPartition struct {
	operations.PartitionLag
	Curve api.Series `json:"curve"`
}

func readGroup(v *visit) (*Group, error) {
	s, err := operations.DescribeGroup(v.ctx, v.adm, v.query.Get("group"))
	if err != nil {
		return nil, err
	}
	out := &Group{
		Group: s.Group, Type: s.Type, State: s.State, Assignor: s.Assignor, Coordinator: s.Coordinator,
		MemberCount: len(s.Members), Members: s.Members[:min(len(s.Members), maxMembers)],
		SubtopologyCount: len(s.Topology), Topology: s.Topology[:min(len(s.Topology), maxSubtopologies)],
		Problem: s.Problem,
	}
	out.note(operations.AddBacklog(v.ctx, v.adm, s))
	out.Backlog = s.Backlog
	lag, err := operations.LagOf(v.ctx, v.adm, s)
	out.note(err)
	out.Lag = orZero(lag).Total
	out.Unknown = orZero(lag).Unknown
	var all []GroupPartition
	committed := 0
	for _, p := range orZero(lag).Partitions {
		all = append(all, GroupPartition{PartitionLag: p})
		if p.Committed != nil {
			committed++
		}
	}
	slices.SortStableFunc(all, func(a, b GroupPartition) int { return cmp.Compare(orZero(b.Lag), orZero(a.Lag)) })
	if out.Partitions, out.Paging, err = pageOf(v, all, chartsPerPage); err != nil {
		return nil, err
	}
	out.note(v.addLagHistory(out, committed))
	return out, nil
}

// addLagHistory fetches the lag history of the partitions in g, which the visitor has already been allowed to see. The
// request uses the broker's own identity, because a user of a group may have no permission on the cluster. The history
// of the total lag is added only if the visitor can see every partition that it covers.
func (v *visit) addLagHistory(g *Group, visible int) error {
	adm, err := v.client(v.ctx, auth.Identity{Operator: true})
	if err != nil {
		return err
	}
	defer adm.Close()
	space := v.space() // The broker's identity needs stored names.
	query := url.Values{"group": {space.Name(g.Group)}}
	name := func(p GroupPartition) string { return fmt.Sprintf("%s:%d", space.Topic(p.Topic), p.Partition) }
	for _, p := range g.Partitions {
		query.Add("partition", name(p))
	}
	ctx, cancel := context.WithTimeout(v.ctx, 2*optionalTimeout)
	defer cancel()
	var curves api.LagHistory
	if err := adm.API().At(g.Coordinator).Get(ctx, "/v1/pulse/lag?"+query.Encode(), &curves); err != nil {
		return fmt.Errorf("the charts are missing: %w", err)
	}
	for i, p := range g.Partitions {
		g.Partitions[i].Curve = curves.Partitions[name(p)]
	}
	if visible >= curves.Counted {
		g.Curve = curves.Total
	}
	return nil
}

// DeadLetterQueue returns the name of the queue with the dead letters of a RocketMQ group.
func (g Group) DeadLetterQueue() string { return api.DeadLetterPrefix + g.Group }

// Position returns the committed offset, for the link to the unconsumed records.
func (p GroupPartition) Position() int64 { return orZero(p.Committed) }
