package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// maxListed limits the rows of a list in the text output. -o json lists all.
const maxListed = 50

func listCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Aliases: []string{"ls"}, Usage: "list mirrors",
		Description: `Examples:
  balsa mirror list`,
		Flags:  base.APIFlags(base.OutputFlag()),
		Action: list,
	}
}

func list(c *cli.Context) error {
	var mirrors []api.Mirror
	var moves []api.Move
	err := base.WithAPI(c, func(client api.Client) (err error) {
		if moves, err = movesOf(c, client); err != nil {
			return err
		}
		mirrors, err = client.Mirrors(c.Context)
		if len(moves) > 0 && api.HasStatus(err, http.StatusForbidden) { // A team has only moves.
			return nil
		}
		return err
	})
	if err != nil {
		return classify(err)
	}

	all, rows := []any{}, [][]string(nil)
	for _, m := range mirrors {
		all = append(all, m)
		rows = append(rows, []string{
			m.Name, m.State, m.Source, strconv.Itoa(m.TopicCount), strconv.Itoa(m.Stopped),
			operations.MirrorLag(&m), timeText(m.CompleteUpTo),
		})
	}
	for _, m := range moves {
		all = append(all, m)
		rows = append(rows,
			[]string{m.Name, m.State, m.Source, strconv.Itoa(m.QueueCount), strconv.Itoa(m.Failing), "-", "-"})
	}
	return base.Show(c, all, []string{"MIRROR", "STATE", "SOURCE", "TOPICS", "STOPPED", "LAG", "COMPLETE-UP-TO"}, rows)
}

func statusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", Aliases: []string{"describe"}, ArgsUsage: "MIRROR",
		Usage: "show a mirror's progress, and the groups that may move",
		Description: `The lag is the number of offsets that remain to be copied. "Complete up to" is the time up to
which all records and group offsets of the source are here, except for what is listed as not copied. A group may move
to this cluster when its state is ready.

For a mirror of RabbitMQ, it shows the queues and clients that the source still has. --wait ends, and --check passes,
when the source can be turned off.

Examples:
  balsa mirror status old
  balsa mirror status old --wait
  balsa mirror status old --wait --group billing  # after stopping the group
  balsa mirror status old --check -o json`,
		Flags: base.APIFlags(append(waitFlags("everything that the source has now is here"),
			&cli.StringSliceFlag{Name: "group", Usage: "with --wait: also wait until `GROUP` may move"},
			&cli.BoolFlag{Name: "partitions", Usage: "list every partition with its offsets"},
			&cli.BoolFlag{Name: "check", Usage: "exit with 6 if the mirror needs attention"},
			base.OutputFlag(),
		)...),
		Action: status,
	}
}

func status(c *cli.Context) error {
	if c.IsSet("group") && !c.Bool("wait") {
		return base.Usagef("--group needs --wait")
	}
	return base.WithAPI(c, func(client api.Client) error {
		if c.Bool("wait") {
			m, err := await(c, client, caughtUp(c))
			return errors.Join(showStatus(c, m), cmp.Or(err, checkStatus(c, m)))
		}
		m, err := client.Mirror(c.Context, c.Args().First(), c.Bool("partitions"))
		if err != nil {
			return classify(err)
		}
		return errors.Join(showStatus(c, m), checkStatus(c, m))
	})
}

// caughtUp returns the condition of status --wait.
func caughtUp(c *cli.Context) func(*api.Mirror) (bool, error) {
	complete := upToDate(c)
	return func(m *api.Mirror) (bool, error) {
		if done, err := complete(m); !done {
			return false, err
		}
		for _, name := range c.StringSlice("group") {
			// A group in a team has two names: the source's, and the stored one.
			stored := meta.Qualify(config.ResolveMirror(m.Settings).VHost, name)
			i := slices.IndexFunc(m.Groups, func(g api.MirrorGroup) bool { return g.Name == name || g.Name == stored })
			if i < 0 {
				return false, base.Errorf(base.ExitNotFound, "the mirror copies no offsets of a group %s", name)
			}
			if g := m.Groups[i]; g.State != api.GroupReady && (g.State != api.GroupMoved || g.Reason != "") {
				m.Waiting = append(m.Waiting,
					fmt.Sprintf("Group %s may not move yet: %s.", name, operations.MirrorGroupText(g)))
				return false, nil
			}
		}
		return true, nil
	}
}

// checkStatus returns the error of --check, or nil.
func checkStatus(c *cli.Context, m *api.Mirror) error {
	if m == nil || !c.Bool("check") {
		return nil
	}
	if found := operations.DiagnoseMirror(m, time.Now(), formatter(c)); len(found) > 0 && found[0].Warning {
		return base.Errorf(base.ExitUnhealthy, "%s", found[0].Says)
	}
	return nil
}

// showStatus prints the status of a mirror, if there is one.
func showStatus(c *cli.Context, m *api.Mirror) error {
	if m == nil {
		return nil
	}
	return base.ShowText(c, m, func(w io.Writer) error {
		fmt.Fprintf(w, "mirror %s  %s  source %s\n", m.Name, m.State, m.Source)
		if names := config.ResolveMirror(m.Settings); names.Renames() {
			fmt.Fprintf(w, "from vhost %s into vhost %s\n",
				humanize.Name(names.SourceVHost), humanize.Name(names.VHost))
		}
		if m.State != api.MirrorPromoted {
			fmt.Fprintf(w, "%s\nlag %s  complete up to %s\n", progressText(m),
				operations.MirrorLag(m), timeText(m.CompleteUpTo))
		}
		switch {
		case !m.LeftOutKnown:
			fmt.Fprintln(w, base.WrapText(operations.GapsUnknown, base.PageWidth, ""))
		case m.State != api.MirrorPromoted && len(m.LeftOut) > 0:
			fmt.Fprintln(w, "except for what is listed below as not copied")
		}
		if !m.WatchedUntil.IsZero() && m.State == api.MirrorPromoted {
			fmt.Fprintf(w, "the source is watched for late writes until %s\n",
				m.WatchedUntil.UTC().Format(time.RFC3339))
		}
		printFindings(w, operations.DiagnoseMirror(m, time.Now(), formatter(c)))
		for _, reason := range m.Waiting {
			fmt.Fprintln(w, "waiting: "+base.OneLine(reason))
		}
		return errors.Join(
			printTopics(w, m, c.Bool("partitions")), printPartitionNotes(w, m), printGroups(w, m),
			printLeftOut(w, m.LeftOut), printSettings(w, m),
		)
	})
}

func printFindings(w io.Writer, findings []operations.Finding) {
	for _, f := range findings {
		fmt.Fprintf(w, "\n%s\n", base.WrapText(f.Says, base.PageWidth, ""))
		label := "  next: "
		for _, step := range f.Next {
			fmt.Fprintln(w, label+base.OneLine(step))
			label = "        "
		}
	}
}

// printRows prints a table of at most maxListed rows after an empty line. It prints nothing without rows.
func printRows(w io.Writer, header []string, rows [][]string) error {
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	err := base.PrintTable(w, header, rows[:min(len(rows), maxListed)])
	if more := len(rows) - maxListed; more > 0 {
		fmt.Fprintf(w, "... and %d more; -o json lists all\n", more)
	}
	return err
}

func printTopics(w io.Writer, m *api.Mirror, partitions bool) error {
	var rows [][]string
	if partitions {
		for _, t := range m.Topics {
			for _, p := range t.Details {
				lag := "-"
				if m.Measuring() && p.State != api.MirrorStopped && !p.Unmeasured() {
					lag = offsetText(p.Lag)
				}
				rows = append(rows, []string{
					t.Name, strconv.Itoa(int(p.Partition)), p.State, offsetText(p.Start), offsetText(p.End),
					offsetText(p.SourceEnd), lag, offsetText(p.PromotedOffset),
				})
			}
		}
		fmt.Fprintln(w)
		header := []string{"TOPIC", "PARTITION", "STATE", "START", "END", "SOURCE-END", "LAG", "PROMOTED-AT"}
		return base.PrintTable(w, header, rows)
	}
	topics := slices.Clone(m.Topics) // The topics that need attention come first, in case the list is cut off.
	slices.SortStableFunc(topics, func(a, b api.MirrorTopic) int {
		return cmp.Or(cmp.Compare(b.Stopped+b.Stray, a.Stopped+a.Stray), cmp.Compare(b.Lag, a.Lag))
	})
	for _, t := range topics {
		lag := operations.MirrorTopicLag(m, t)
		rows = append(rows, []string{t.Name, t.State, strconv.Itoa(t.Partitions), lag, t.Reason})
	}
	return printRows(w, []string{"TOPIC", "STATE", "PARTITIONS", "LAG", ""}, rows)
}

func printPartitionNotes(w io.Writer, m *api.Mirror) error {
	var rows [][]string
	for _, t := range m.Topics {
		for _, p := range t.Details {
			for _, note := range operations.MirrorNotes(p) {
				rows = append(rows, []string{fmt.Sprintf("%s:%d", t.Name, p.Partition), note})
			}
		}
	}
	return printRows(w, []string{"PARTITION", "NOTE"}, rows)
}

func printGroups(w io.Writer, m *api.Mirror) error {
	var rows [][]string
	for _, g := range m.Groups {
		rows = append(rows, []string{g.Name, g.State, operations.MirrorGroupText(g)})
	}
	return printRows(w, []string{"GROUP", "STATE", ""}, rows)
}

func printSettings(w io.Writer, m *api.Mirror) error {
	const most = 60 // A certificate would fill the screen.
	var rows [][]string
	for _, name := range base.SortedKeys(m.Settings) {
		value := m.Settings[name]
		if len(value) > most {
			value = fmt.Sprintf("%.*s...", most, value)
		}
		rows = append(rows, []string{name, value})
	}
	return printRows(w, []string{"SETTING", "VALUE"}, rows)
}

func offsetText(n int64) string {
	if n < 0 {
		return "-"
	}
	return strconv.FormatInt(n, 10)
}

// timeText returns a time with its age, or a dash for the zero time.
func timeText(at time.Time) string {
	if at.IsZero() {
		return "-"
	}
	return fmt.Sprintf("%s (%s ago)", at.UTC().Format(time.RFC3339), max(0, time.Since(at)).Truncate(time.Second))
}

func acceptFlag() cli.Flag {
	return &cli.StringSliceFlag{
		Name:  "accept",
		Usage: "let checks and promotions pass without what matches `KIND:PATTERN,...`; replaces the earlier list",
	}
}

func printLeftOut(w io.Writer, notices []api.MirrorNotice) error {
	var rows [][]string
	for _, n := range notices {
		rows = append(rows, []string{n.Kind + " " + n.Name, n.Severity, n.Reason})
	}
	return printRows(w, []string{"NOT COPIED", "SEVERITY", "REASON"}, rows)
}

// gapLines returns the lines with which a promotion, reversal or failover names what the mirror lacks.
func gapLines(r *api.MirrorResult, more ...string) []string {
	return append(shortened(operations.MirrorGaps(r)), more...)
}

func shortened(lines []string) []string {
	if cut := len(lines) - maxListed; cut > 0 {
		lines = append(lines[:maxListed], fmt.Sprintf("... and %d more; -o json lists all", cut))
	}
	return lines
}
