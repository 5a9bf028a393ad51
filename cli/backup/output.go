package backup

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
)

// showFailure prints value if -o json is given, and returns failure.
func showFailure(c *cli.Context, value any, failure error) error {
	return errors.Join(base.ShowText(c, value, func(io.Writer) error { return nil }), failure)
}

// printProblems prints the first of total problems.
func printProblems(w io.Writer, problems []api.BackupProblem, total int) error {
	if total == 0 {
		return nil
	}
	var rows [][]string
	for _, p := range problems {
		topic, partition := p.Topic, strconv.Itoa(int(p.Partition))
		if topic == "" { // the problem affects the whole backup
			topic, partition = "-", "-"
		}
		rows = append(rows, []string{topic, partition, p.Problem})
	}
	err := base.PrintTable(w, []string{"TOPIC", "PARTITION", "PROBLEM"}, rows)
	if more := total - len(problems); more > 0 {
		fmt.Fprintf(w, "... and %d more\n", more)
	}
	return err
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func millisText(ms int64) string {
	const dayMillis = 24 * 60 * 60 * 1000
	if ms >= 2*dayMillis {
		return fmt.Sprintf("%.4g days", float64(ms)/dayMillis)
	}
	return (time.Duration(ms) * time.Millisecond).String()
}
