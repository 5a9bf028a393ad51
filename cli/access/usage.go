package access

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/units"
)

// UsageCommand returns balsa usage.
func UsageCommand() *cli.Command {
	return &cli.Command{
		Name: "usage", Usage: "report the storage and traffic of virtual hosts",
		Description: `Reports on the virtual hosts that you may describe, in whole UTC days.
With --vhost, the table also compares the present use with the limits.

Examples:
  balsa usage
  balsa usage --vhost shop
  balsa usage --by day --since 7d -o json
  balsa usage --since 2027-01-01 --until 2027-02-01 -o csv`,
		Flags: base.APIFlags(
			&cli.StringFlag{Name: "vhost", Aliases: []string{"V"}, Usage: "only the virtual host `VHOST`"},
			&cli.StringFlag{Name: "by", Value: "vhost", Usage: "one row for each `UNIT`: vhost or day"},
			&cli.StringFlag{Name: "since", Value: "30d", Usage: "begin with the day of this `TIME`"},
			&cli.StringFlag{Name: "until", DefaultText: "now", Usage: "end before this `TIME`"},
			&cli.StringFlag{
				Name: "output", Aliases: []string{"o"}, Value: "table", Usage: "output `FORMAT`: table, json or csv",
			},
		),
		Action: showUsage,
	}
}

func usageQuery(c *cli.Context) (q api.UsageQuery, err error) {
	by, output := c.String("by"), c.String("output")
	switch {
	case by != "vhost" && by != "day":
		return q, base.Usagef("--by must be vhost or day, not %q", by)
	case output != "table" && output != "json" && output != "csv":
		return q, base.Usagef("--output must be table, json or csv, not %q", output)
	case c.IsSet("vhost") && c.String("vhost") == "":
		return q, base.Usagef("--vhost is empty; check whether a shell variable is unset")
	}

	// The report names its days, so the times need no echo.
	q = api.UsageQuery{VHost: c.String("vhost"), Daily: by == "day"}
	now := time.Now()
	if q.Since, err = units.Moment(c.String("since"), now); err != nil {
		return q, base.Usagef("--since: %v", err)
	}
	if !c.IsSet("until") {
		return q, nil
	}
	if q.Until, err = units.Moment(c.String("until"), now); err != nil {
		return q, base.Usagef("--until: %v", err)
	}
	if !q.Since.Before(q.Until) {
		return q, base.Usagef("--since must be before --until; its default is 30d")
	}
	return q, nil
}

func showUsage(c *cli.Context) error {
	q, err := usageQuery(c)
	if err != nil {
		return err
	}
	report, err := base.CallAPI(c, func(client api.Client) (api.Usage, error) { return client.Usage(c.Context, q) })
	if q.VHost != "" && api.HasStatus(err, http.StatusNotFound) {
		return base.Errorf(base.ExitNotFound, "there is no virtual host %s", q.VHost)
	}
	if err != nil {
		return err
	}

	if len(report.MissingBrokers) > 0 {
		base.Notef(c, "the latest traffic of these brokers may be missing, because they did not answer: %s",
			humanize.Ints(report.MissingBrokers))
	}
	if c.String("output") == "csv" {
		return operations.WriteUsageCSV(c.App.Writer, report, q.Daily)
	}
	return base.ShowText(c, report, func(w io.Writer) error {
		if len(report.VHosts) == 0 {
			_, err := fmt.Fprintln(w, "Use is recorded once the cluster has a virtual host: balsa vhost create NAME")
			return err
		}
		fmt.Fprintf(w, "From %s to %s (UTC)\n\n", report.FirstDay, report.LastDay)
		if err := printTotals(w, report, q.Daily); err != nil || q.VHost == "" {
			return err
		}
		fmt.Fprintln(w)
		return printLimits(w, report.VHosts[0])
	})
}

func printTotals(w io.Writer, report api.Usage, daily bool) error {
	header := []string{"VHOST", "STORED"}
	if daily {
		header[1] = "DAY"
	}
	header = append(header,
		"PEAK-STORED", "BYTES-IN", "BYTES-OUT", "MESSAGES-IN", "MESSAGES-OUT", "PEAK-PARTITIONS", "PEAK-CONNECTIONS")

	var rows [][]string
	add := func(vhost, second string, t api.UsageTotals) {
		n := func(value int64) string { return strconv.FormatInt(value, 10) }
		rows = append(rows, []string{
			vhost, second, humanize.Bytes(t.PeakStoredBytes), humanize.Bytes(t.BytesIn), humanize.Bytes(t.BytesOut),
			n(t.MessagesIn), n(t.MessagesOut), n(t.PeakPartitions), n(t.PeakConnections),
		})
	}
	for _, v := range report.VHosts {
		switch {
		case daily:
			for _, day := range v.Days {
				add(v.VHost, day.Day, day.UsageTotals)
			}
		case v.Deleted:
			add(v.VHost, "deleted", v.Period)
		case v.Now == nil:
			add(v.VHost, "-", v.Period)
		default:
			add(v.VHost, humanize.Bytes(v.Now.StoredBytes), v.Period)
		}
	}
	return base.PrintTable(w, header, rows)
}

func printLimits(w io.Writer, v api.VHostUsage) error {
	var rows [][]string
	for _, u := range operations.UseAgainstLimits(v) {
		rows = append(rows, []string{u.Name, u.Text(u.Used), u.Text(u.Limit), u.Percent()})
	}
	return base.PrintTable(w, []string{"QUOTA", "NOW", "LIMIT", "USED"}, rows)
}
