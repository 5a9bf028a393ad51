package console

import (
	"cmp"
	"strconv"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
)

// Usage is one page of the use of virtual hosts.
type Usage struct {
	Paging
	Days           int              `json:"days"`
	FirstDay       string           `json:"first_day"`
	LastDay        string           `json:"last_day"`
	VHosts         []api.VHostUsage `json:"vhosts"`
	MissingBrokers []int32          `json:"missing_brokers,omitempty"`
}

func usageView() *view {
	return &view{
		name: "usage", section: "operations", title: "Usage", reader: reads(readUsage),
		about: "The storage and traffic of virtual hosts, and their limits.",
		params: []field{
			{name: "days", help: "The length of the period that ends today. The default is 30."}, pageParam,
		},
	}
}

func readUsage(v *visit) (*Usage, error) {
	const maxDays = 400
	days, err := strconv.Atoi(cmp.Or(v.query.Get("days"), "30"))
	if err != nil || days < 1 || days > maxDays {
		return nil, invalidField("days", "days must be a number from 1 to %d", maxDays)
	}

	report, err := v.adm.API().Usage(v.ctx, api.UsageQuery{Since: time.Now().UTC().AddDate(0, 0, 1-days)})
	if err != nil {
		return nil, err
	}
	out := &Usage{Days: days, FirstDay: report.FirstDay, LastDay: report.LastDay, MissingBrokers: report.MissingBrokers}
	out.VHosts, out.Paging, err = pageOf(v, report.VHosts, rowsPerPage)
	return out, err
}

// IsMember reports whether the visitor belongs to a team, and so cannot reach the usage through the operations.
func (p *page) IsMember() bool { return p.v.id.IsMember() }

// Limits compares the use of a virtual host with each kind of limit.
func (*Usage) Limits(v api.VHostUsage) []operations.LimitUse { return operations.UseAgainstLimits(v) }
