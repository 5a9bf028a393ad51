package base

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
)

// ProductionFlag returns --production, for the commands that test the production checklist.
func ProductionFlag() cli.Flag {
	return &cli.BoolFlag{Name: "production", Usage: "test the production checklist, and exit with 6 unless it passes"}
}

// SkipFlag returns --skip, which accompanies ProductionFlag.
func SkipFlag() cli.Flag {
	return &cli.StringSliceFlag{Name: "skip", Usage: "with --production: accept any result for `ITEM,...`"}
}

func skippedItems(c *cli.Context) []string {
	return config.SplitList(strings.Join(c.StringSlice("skip"), ","))
}

// CheckSkipped validates --skip. Both commands accept all items, so that they can share one list.
func CheckSkipped(c *cli.Context) error {
	if c.IsSet("skip") && !c.Bool("production") {
		return Usagef("--skip needs --production")
	}
	known := slices.Concat(api.ClusterChecks, api.BrokerChecks)
	for _, name := range skippedItems(c) {
		if !slices.Contains(known, name) {
			return Usagef("--skip: the checklist has no item %q%s", name, DidYouMean(name, known))
		}
	}
	return nil
}

// Checklist is the JSON output of --production.
type Checklist struct {
	Passed bool        `json:"passed"` // every item has passed or was skipped
	Checks []api.Check `json:"checks"`
}

// ShowChecklist prints the results. It returns an error unless each item has passed or is named in --skip.
func ShowChecklist(c *cli.Context, checks []api.Check) error {
	skipped := skippedItems(c)
	var open []string
	for i, check := range checks {
		switch {
		case check.Result == api.CheckPassed:
		case slices.Contains(skipped, check.Name):
			checks[i].Result = api.CheckSkipped
		default:
			open = append(open, check.Name)
		}
	}

	err := ShowText(c, Checklist{Passed: len(open) == 0, Checks: checks}, func(w io.Writer) error {
		return printChecks(w, checks)
	})
	if err != nil || len(open) == 0 {
		return err
	}
	return Errorf(ExitUnhealthy, "%d of %d items have failed or are unknown: %s",
		len(open), len(checks), strings.Join(open, ", "))
}

// printChecks prints a table whose last column is wrapped.
func printChecks(w io.Writer, checks []api.Check) error {
	const resultWidth, nameWidth = 9, 18
	rows := [][]string{{"RESULT", "ITEM", "FINDING"}}
	for _, check := range checks {
		text := WrapText(OneLine(check.Says), PageWidth-resultWidth-nameWidth, "")
		if check.Result == api.CheckFailed {
			text += "\n" + WrapText("next: "+OneLine(check.Remedy), PageWidth-resultWidth-nameWidth, "")
		}
		first, rest, _ := strings.Cut(text, "\n")
		rows = append(rows, []string{check.Result, check.Name, first})
		for line := range strings.Lines(rest) {
			rows = append(rows, []string{"", "", strings.TrimSpace(line)})
		}
	}
	for _, row := range rows {
		if _, err := fmt.Fprintf(w, "%-*s%-*s%s\n", resultWidth, row[0], nameWidth, row[1], row[2]); err != nil {
			return err
		}
	}
	return nil
}
