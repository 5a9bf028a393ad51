package console

import (
	"slices"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// teamParam names a virtual host other than the default one.
var teamParam = field{name: "vhost", label: "Virtual host", required: true, kind: fixed}

func vhostViews() []*view {
	return []*view{
		{
			name: "vhosts", section: "operations", title: "Virtual hosts", reader: reads(readVHosts),
			about: "The virtual hosts, and whether they are suspended.", params: []field{filterParam, pageParam},
		},
		{
			name: "vhost", section: "operations", title: "Virtual host", reader: reads(readVHost),
			about: "A virtual host other than /, with its limits and its objects.", params: []field{teamParam},
		},
	}
}

// VHosts is one page of the list of virtual hosts.
type VHosts struct {
	Paging
	VHosts []operations.VHostStatus `json:"vhosts"`
}

func readVHosts(v *visit) (*VHosts, error) {
	all, err := operations.ListVHosts(v.ctx, v.adm.API())
	if err != nil {
		return nil, err
	}

	all = slices.DeleteFunc(all, func(s operations.VHostStatus) bool { return !v.matchesFilter(s.Name) })
	out := &VHosts{}
	out.VHosts, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}

// OneVHost is a virtual host with its limits and its objects.
type OneVHost struct {
	Partial
	Contents api.VHostContents `json:"contents"`
	Usage    api.VHostUsage    `json:"usage"` // of today
	Shares   int               `json:"shares"`
}

func readVHost(v *visit) (*OneVHost, error) {
	vhost := vhostOf(v.query)
	contents, err := v.contentsOf(vhost)
	if err != nil {
		return nil, err
	}

	out := &OneVHost{Contents: contents, Shares: len(operations.SharesOfVHost(v.ctx, v.adm.API(), vhost))}
	report, err := v.adm.API().Usage(v.ctx, api.UsageQuery{VHost: vhost, Since: time.Now()})
	out.note(err)
	if len(report.VHosts) > 0 {
		out.Usage = report.VHosts[0]
	}
	return out, nil
}

func (v *visit) contentsOf(vhost string) (api.VHostContents, error) {
	contents, err := v.adm.API().VHostContents(v.ctx, vhost)
	return contents, missingVHost(err, vhost)
}

// The following methods are called by the template.

func (o *OneVHost) Limits() []operations.LimitUse { return operations.UseAgainstLimits(o.Usage) }
func (o *OneVHost) Parts() []operations.VHostPart { return operations.VHostParts(o.Contents) }

// Some lists the first names of a part.
func (*OneVHost) Some(part operations.VHostPart) string {
	const namesShown = 10
	return humanize.List(part.Names, namesShown)
}
