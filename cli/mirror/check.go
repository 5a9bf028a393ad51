package mirror

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func checkCommand() *cli.Command {
	return &cli.Command{
		Name: "check", Usage: "check whether another cluster can be copied", ArgsUsage: "[MIRROR]",
		Description: `Takes the same arguments as create, and changes nothing. It checks the connection, the
permissions at the source, the free disk space and the topic settings, and lists the users that you must create. It
exits with 6 if the mirror would fail or be incomplete.

` + sourceHelp + `

` + rabbitMQHelp + `

Examples:
  balsa mirror check --from old-1:9092
  balsa mirror check old --topics 'orders.*'  # with old.properties on the brokers`,
		Flags:  creationFlags(acceptFlag()),
		Action: bySource(check, checkMove),
	}
}

func check(c *cli.Context) error {
	settings, err := settingsOf(c)
	if err != nil {
		return err
	}
	r, err := base.CallAPI(c, func(client api.Client) (*api.MirrorCheck, error) {
		return client.CheckMirror(c.Context, api.MirrorCheckRequest{Name: c.Args().First(), Settings: settings})
	})
	if err != nil {
		return classify(err)
	}
	problems := 0
	for _, f := range r.Findings {
		if f.Problem {
			problems++
		}
	}
	if err := base.ShowText(c, r, func(w io.Writer) error { return printCheck(w, r, problems) }); err != nil {
		return err
	}
	if problems > 0 {
		return base.Errorf(base.ExitUnhealthy, "the check found %s", humanize.Plural(problems, "problem"))
	}
	return nil
}

func printCheck(w io.Writer, r *api.MirrorCheck, problems int) error {
	if r.ClusterID != "" {
		fmt.Fprintf(w, "source %s  %s\nto copy: %s, %s, %s, %s, %s\n", base.OneLine(r.ClusterID),
			humanize.Plural(r.Brokers, "broker"), humanize.Plural(len(r.Topics), "topic"),
			humanize.Plural(r.Partitions, "partition"),
			sizeText(r), humanize.Plural(r.Groups, "group"), humanize.Plural(r.ACLs, "ACL"))
	}
	topics := slices.Clone(r.Topics)
	slices.SortStableFunc(topics, func(a, b api.CheckedTopic) int {
		return cmp.Or(cmp.Compare(base.OrZero(b.Bytes), base.OrZero(a.Bytes)), cmp.Compare(b.Offsets, a.Offsets))
	})
	var rows [][]string
	for _, t := range topics {
		rows = append(rows,
			[]string{t.Topic, strconv.Itoa(t.Partitions), offsetText(t.Offsets), base.OptionalBytes(t.Bytes)})
	}
	if err := printRows(w, []string{"TOPIC", "PARTITIONS", "OFFSETS", "SIZE"}, rows); err != nil {
		return err
	}
	for _, f := range r.Findings {
		level := "Warning: "
		if f.Problem {
			level = "Problem: "
		}
		fmt.Fprintf(w, "\n%s\n", base.WrapText(level+f.Says, base.PageWidth, ""))
		if f.Remedy != "" {
			fmt.Fprintln(w, base.WrapText(f.Remedy, base.PageWidth, "  "))
		}
	}
	if problems == 0 {
		fmt.Fprintln(w, "\nThe source can be copied. Run balsa mirror create with the same flags.")
	}
	return nil
}

func sizeText(r *api.MirrorCheck) string {
	if r.Bytes == nil {
		return humanize.Plural(r.Offsets, "offset")
	}
	return humanize.Bytes(*r.Bytes)
}
