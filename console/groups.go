package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"

	"github.com/balsa-broker/balsa/api"
	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/operations"
)

const (
	curvesOfPage = 50
	maxMembers   = 500
)

// Groups is a part of the list of groups. Those with the most lag come first, unless another order is chosen.
type Groups struct {
	Partial
	Paging
	Groups []GroupRow `json:"groups"`
}

// GroupRow sums a group up.
type GroupRow struct {
	operations.ListedGroup
	Members int      `json:"members"`
	Topics  []string `json:"topics,omitempty"` // the first three
	Lag     *int64   `json:"lag"`              // null: not known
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
		if v.wanted(g.Group) {
			rows = append(rows, GroupRow{ListedGroup: g})
		}
	}
	byLag := cmp.Or(v.query.Get("sort"), "lag") == "lag"
	if !byLag {
		groupSorting.apply(v, rows)
	} else if len(rows) > rowsOfPage {
		v.rank(rows)
	}
	if out.Groups, out.Paging, err = pageOf(v, rows, rowsOfPage); err != nil {
		return nil, err
	}
	v.describeRows(out.Groups, &out.Partial)
	if byLag {
		groupSorting.apply(v, out.Groups)
	}
	return out, nil
}

// rank orders groups by the lag that their coordinators have noted last. To ask for the present lag of thousands would take seconds.
// The order stays as it is for a visitor who may not describe the cluster.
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

// describeRows adds members and lag.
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
		if row.Members = len(s.Members); s.Lag == nil {
			continue
		}
		row.Lag = s.Lag.Total
		for _, p := range s.Lag.Partitions {
			if len(row.Topics) < 3 && !slices.Contains(row.Topics, p.Topic) {
				row.Topics = append(row.Topics, p.Topic)
			}
		}
	}
}

// Group is a group with a part of its partitions. Those with the most lag come first.
type Group struct {
	Partial
	Paging
	Group       string                   `json:"group"`
	Type        string                   `json:"type"`
	State       string                   `json:"state"`
	Assignor    string                   `json:"assignor"`
	Coordinator int32                    `json:"coordinator"`
	MemberCount int                      `json:"member_count"`
	Members     []operations.GroupMember `json:"members"` // the first 500
	Lag         *int64                   `json:"lag"`     // null: not known
	Curve       api.Series               `json:"curve"`   // of the lag; null: there is none yet
	Partitions  []GroupPartition         `json:"partitions"`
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
	}
	lag, err := operations.LagOf(v.ctx, v.adm, s)
	out.note(err)
	out.Lag = orZero(lag).Total
	var all []GroupPartition
	committed := 0
	for _, p := range orZero(lag).Partitions {
		all = append(all, GroupPartition{PartitionLag: p})
		if p.Committed != nil {
			committed++
		}
	}
	slices.SortStableFunc(all, func(a, b GroupPartition) int { return cmp.Compare(orZero(b.Lag), orZero(a.Lag)) })
	if out.Partitions, out.Paging, err = pageOf(v, all, curvesOfPage); err != nil {
		return nil, err
	}
	out.note(v.addCurves(out, committed))
	return out, nil
}

// addCurves asks the coordinator for the past of what the visitor has just been told of the present. The console asks as a broker, because the owner
// of a group need not have a right on the cluster. The sum is shown only if the visitor sees all partitions that count in it.
func (v *visit) addCurves(g *Group, visible int) error {
	adm, err := v.client(v.ctx, auth.Identity{Operator: true})
	if err != nil {
		return err
	}
	defer adm.Close()
	query := url.Values{"group": {g.Group}}
	name := func(p GroupPartition) string { return fmt.Sprintf("%s:%d", p.Topic, p.Partition) }
	for _, p := range g.Partitions {
		query.Add("partition", name(p))
	}
	ctx, cancel := context.WithTimeout(v.ctx, 2*patience)
	defer cancel()
	var curves api.LagHistory
	if err := adm.API().At(g.Coordinator).Get(ctx, "/v1/pulse/lag?"+query.Encode(), &curves); err != nil {
		return fmt.Errorf("the curves are missing: %w", err)
	}
	for i, p := range g.Partitions {
		g.Partitions[i].Curve = curves.Partitions[name(p)]
	}
	if visible >= curves.Counted {
		g.Curve = curves.Total
	}
	return nil
}

// Position is the committed offset, for the address of the records that wait.
func (p GroupPartition) Position() int64 { return orZero(p.Committed) }
