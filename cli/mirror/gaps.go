package mirror

import (
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/operations"
)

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
