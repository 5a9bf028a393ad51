package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file has what partition reassign, cluster rebalance and cluster decommission do with their plans.

// moveFlags appends the flags of every command that executes a plan.
func moveFlags(own ...cli.Flag) []cli.Flag {
	return append(own,
		&cli.StringFlag{
			Name: "throttle", Usage: "limit copying to `BYTES` per second to and from each broker, such as 50MB",
		},
		&cli.BoolFlag{Name: "dry-run", Usage: "validate and show the plan without changing the cluster"},
		outFlag(),
		&cli.StringFlag{Name: "save-rollback", Usage: "first write the plan that undoes this one to a new `FILE`"},
		base.YesFlag(),
	)
}

func outFlag() cli.Flag {
	return &cli.StringFlag{Name: "out", Usage: "also write the plan to `FILE`, in Kafka's format"}
}

// throttleRate returns --throttle in bytes per second, or 0.
func throttleRate(c *cli.Context) (int64, error) {
	if text := c.String("throttle"); text != "" {
		return operations.ParseRate(text)
	}
	return 0, nil
}

func checkMaxMoves(c *cli.Context) error {
	if n := c.Int("max-moves"); c.IsSet("max-moves") && (n < 1 || n > operations.MaxMoves) {
		return base.Usagef("--max-moves must be 1 to %d, not %d", operations.MaxMoves, n)
	}
	return nil
}

// firstGiven returns the first of the flags that has a value, or "". An empty text and false count as no value.
func firstGiven(c *cli.Context, flags ...string) string {
	for _, name := range flags {
		if value := c.Value(name); c.IsSet(name) && value != "" && value != false {
			return name
		}
	}
	return ""
}

// refuseWith returns a usage error if any of the other flags is given.
func refuseWith(c *cli.Context, flag string, others ...string) error {
	if other := firstGiven(c, others...); other != "" {
		return base.Usagef("--%s and --%s cannot be combined", other, flag)
	}
	return nil
}

// presentPlan saves a plan's files, prints up to limit moves unless the output is JSON, and prints the warnings.
func presentPlan(c *cli.Context, p *operations.MovePlan, limit int, table, summary io.Writer) error {
	if err := savePlan(c, p); err != nil {
		return err
	}
	if c.String("save-rollback") != "" {
		p.WarnOfRollback()
	}
	if !base.JSONOutput(c) && len(p.Moves) > 0 {
		if err := printMoves(table, p, limit); err != nil {
			return err
		}
		fmt.Fprintf(summary, "\n%s\n", p.Summary())
	}
	printPlanWarnings(c, p.Warnings)
	return nil
}

func printPlanWarnings(c *cli.Context, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(c.App.ErrWriter, "balsa: warning: "+base.OneLine(warning))
	}
}

// listedMoves returns how many moves of a generated plan to print. A dry run prints all.
func listedMoves(c *cli.Context, p *operations.MovePlan) int {
	if c.Bool("dry-run") {
		return len(p.Moves)
	}
	return maxListed
}

func printMoves(w io.Writer, p *operations.MovePlan, limit int) error {
	header := []string{"TOPIC", "PARTITION", "FROM", "TO", "COPIES", "FACTOR", "RACKS", ""}
	var rows [][]string
	for _, m := range p.Moves[:min(limit, len(p.Moves))] {
		var why []string
		for _, reason := range m.Reasons {
			why = append(why, string(reason))
			header[len(header)-1] = "WHY"
		}
		rows = append(rows, []string{
			m.Topic, strconv.Itoa(int(m.Partition)), humanize.Ints(m.From), m.ToText(),
			m.BytesText(), m.FactorText(), m.RacksText(), strings.Join(why, ", "),
		})
	}
	if err := base.PrintTable(w, header, rows); err != nil {
		return err
	}
	if rest := len(p.Moves) - limit; rest > 0 {
		fmt.Fprintf(w, "... and %d more; --dry-run lists all\n", rest)
	}
	return nil
}

// finishThrottle ends the throttle if --wait has seen the moves end, and otherwise says that it remains. It returns
// outcome, which is the result of the moves, with any error of its own.
func finishThrottle(
	c *cli.Context, adm operations.Client, t *operations.Throttler, timeout time.Duration, outcome error,
) error {
	if t.Rate == 0 && outcome == nil && (c.Bool("wait") || c.Bool("cancel")) && !c.Bool("dry-run") {
		noteThrottle(c, adm) // An earlier command may have throttled these moves.
	}
	if c.Bool("wait") && (outcome == nil || errors.Is(outcome, operations.ErrOffTarget)) {
		ctx, cancel := context.WithTimeout(c.Context, timeout)
		defer cancel()
		outcome = errors.Join(outcome, t.End(ctx, adm, c.App.ErrWriter))
	}
	if note := t.Remaining(); note != "" {
		fmt.Fprintln(c.App.ErrWriter, note)
	}
	return outcome
}

// noteThrottle names the brokers on which a throttle rate remains.
func noteThrottle(c *cli.Context, adm operations.Client) {
	if note := operations.RemainingThrottle(c.Context, adm); note != "" {
		fmt.Fprintln(c.App.ErrWriter, note)
	}
}
