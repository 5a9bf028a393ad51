package operations

import (
	"context"
	"encoding/csv"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/units"
)

// TeamLimit is one kind of limit of a virtual host.
type TeamLimit struct {
	Name      string                    // in the commands
	Parameter string                    // in the HTTP API
	use       func(*api.UsageNow) int64 // nil if the usage report lacks the amount
}

// TeamLimits lists the limits that apply to all protocols.
var TeamLimits = append([]TeamLimit{
	{"storage", meta.MaxStorageLimit, func(n *api.UsageNow) int64 { return n.StoredBytes }},
	{"partitions", meta.MaxPartitionsLimit, func(n *api.UsageNow) int64 { return n.Partitions }},
	{"connections", meta.MaxConnectionsLimit, func(n *api.UsageNow) int64 { return n.Connections }},
	{meta.QuotaProducerRate, meta.MaxProducerRateLimit, nil},
	{meta.QuotaConsumerRate, meta.MaxConsumerRateLimit, nil},
}, metadataLimits()...)

// metadataLimits have defaults, and are rarely set.
func metadataLimits() (all []TeamLimit) {
	for _, parameter := range meta.MetadataLimits() {
		all = append(all, TeamLimit{Name: strings.TrimPrefix(parameter, "max-"), Parameter: parameter})
	}
	return all
}

// TeamLimitNamed finds a limit by either of its names.
func TeamLimitNamed(name string) (TeamLimit, error) {
	var names []string
	for _, l := range TeamLimits {
		if l.Name == name || l.Parameter == name {
			return l, nil
		}
		names = append(names, l.Name)
	}
	return TeamLimit{}, fmt.Errorf("a virtual host has the limits %s, and not %q", strings.Join(names, ", "), name)
}

func (l TeamLimit) isRate() bool { return strings.HasSuffix(l.Parameter, "-rate") }

func (l TeamLimit) isBytes() bool { return strings.Contains(l.Parameter, "-byte") }

// Parse reads a value of the limit. One in bytes may be a size such as 500GB.
func (l TeamLimit) Parse(text string) (n int64, err error) {
	const largestBytes, largestCount = 1 << 53, 1<<31 - 1
	least, largest := int64(0), int64(largestCount)
	if l.isRate() {
		least = 1
		text = strings.TrimSuffix(text, "/s")
	}

	if l.isBytes() {
		largest = largestBytes
		n, err = units.Size(text)
	} else if n, err = strconv.ParseInt(text, 10, 64); err != nil {
		err = fmt.Errorf("%q is not a whole number", text)
	}
	if err == nil && (n < least || n > largest) {
		err = fmt.Errorf("the value must be between %d and %d", least, largest)
	}
	return n, err
}

// Text formats a value of the limit, or returns "-" for nil.
func (l TeamLimit) Text(n *int64) string {
	switch {
	case n == nil:
		return "-"
	case l.isRate():
		return humanize.Bytes(*n) + "/s"
	case l.isBytes():
		return humanize.Bytes(*n)
	}
	return strconv.FormatInt(*n, 10)
}

// Set sets the limit of a virtual host, or removes it if the value is nil. A dry run only checks the change.
func (l TeamLimit) Set(ctx context.Context, c api.Client, vhost string, value *int64, dryRun bool) (err error) {
	if dryRun {
		return c.CheckLimit(ctx, vhost, l.Parameter, value)
	}

	path := api.Path("vhost-limits", vhost, l.Parameter)
	if value == nil {
		_, err = c.Do(ctx, http.MethodDelete, path, nil, nil)
	} else {
		_, err = c.Do(ctx, http.MethodPut, path, map[string]int64{"value": *value}, nil)
	}
	return err
}

// ReadTeamLimits returns the limits that a virtual host has, by TeamLimit.Parameter.
func ReadTeamLimits(ctx context.Context, c api.Client, vhost string) (map[string]int64, error) {
	var list []struct {
		Value map[string]int64 `json:"value"`
	}
	if err := c.Get(ctx, api.Path("vhost-limits", vhost), &list); err != nil || len(list) == 0 {
		return nil, err
	}
	return list[0].Value, nil
}

// LimitUse compares what a virtual host has with one limit.
type LimitUse struct {
	TeamLimit
	Used  *int64 // nil for a rate, and if it is unknown
	Limit *int64 // nil if none is set
}

// Percent returns the used part of the limit, or "-".
func (u LimitUse) Percent() string {
	switch {
	case u.Used == nil || u.Limit == nil:
		return "-"
	case *u.Limit == 0:
		return "100 %"
	}
	return fmt.Sprintf("%.0f %%", 100*float64(*u.Used)/float64(*u.Limit))
}

// UseAgainstLimits returns an entry for each of TeamLimits, but for a limit on metadata only if it is set.
func UseAgainstLimits(v api.VHostUsage) (all []LimitUse) {
	for _, l := range TeamLimits {
		u := LimitUse{TeamLimit: l}
		if v.Now != nil && l.use != nil {
			u.Used = new(l.use(v.Now))
		}
		if limit, isSet := v.Limits[l.Parameter]; isSet {
			u.Limit = &limit
		}
		if l.use != nil || l.isRate() || u.Limit != nil {
			all = append(all, u)
		}
	}
	return all
}

// WriteUsageCSV writes a row for each virtual host, or for each of its days.
func WriteUsageCSV(w io.Writer, u api.Usage, daily bool) error {
	rows := [][]string{{
		"vhost", "first_day", "last_day", "bytes_in", "bytes_out", "messages_in", "messages_out", "stored_byte_hours",
		"peak_stored_bytes", "peak_partitions", "peak_connections",
	}}
	add := func(vhost, first, last string, t api.UsageTotals) {
		n := func(value int64) string { return strconv.FormatInt(value, 10) }
		rows = append(rows, []string{
			spreadsheetText(vhost), first, last, n(t.BytesIn), n(t.BytesOut), n(t.MessagesIn), n(t.MessagesOut),
			strconv.FormatFloat(t.StoredByteHours, 'f', 0, 64), n(t.PeakStoredBytes), n(t.PeakPartitions),
			n(t.PeakConnections),
		})
	}

	for _, v := range u.VHosts {
		if !daily {
			add(v.VHost, u.FirstDay, u.LastDay, v.Period)
		}
		for _, day := range v.Days {
			add(v.VHost, day.Day, day.Day, day.UsageTotals)
		}
	}
	return csv.NewWriter(w).WriteAll(rows)
}

// spreadsheetText keeps a spreadsheet from running a name as a formula. Some also begin a cell after a semicolon or a
// tab, so a formula is defused there too.
func spreadsheetText(name string) string {
	var b strings.Builder
	beginsCell := true
	for _, r := range name {
		if beginsCell && strings.ContainsRune("=+-@", r) {
			b.WriteByte('\'')
		}
		b.WriteRune(r)
		beginsCell = strings.ContainsRune(";,\t\r\n", r) || (beginsCell && (r == ' ' || r == '"'))
	}
	return b.String()
}
