package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const (
	watchInterval = time.Second
	// logInterval is the time between progress tables when the output is not a terminal.
	logInterval = 10 * time.Second
)

// moveWatch shows the progress of reassignments at an interval.
type moveWatch struct {
	c        *cli.Context
	adm      operations.Client
	live     *liveView       // nil unless the output is a terminal
	only     map[string]bool // the partitions to show; empty for all
	interval time.Duration
	next     time.Time
	meter    operations.ProgressMeter
}

// newMoveWatch returns a watch of the given moves, or of all moves if they are nil.
func newMoveWatch(c *cli.Context, adm operations.Client, moves []operations.Move) *moveWatch {
	w := &moveWatch{c: c, adm: adm, live: newLiveView(c), interval: logInterval, only: map[string]bool{}}
	if base.JSONOutput(c) || w.live != nil {
		w.interval = watchInterval
	}
	for _, m := range moves {
		w.only[m.Name()] = true
	}
	if moves != nil && w.live == nil {
		w.next = time.Now().Add(w.interval) // The plan has just been printed.
	}
	return w
}

func (w *moveWatch) report(ctx context.Context) error {
	if time.Now().Before(w.next) {
		return nil
	}
	w.next = time.Now().Add(w.interval)
	states, _ := operations.Reassigning(ctx, w.adm) // A failure only shortens this report.
	states = slices.DeleteFunc(states,
		func(s operations.PartitionState) bool { return len(w.only) > 0 && !w.only[s.Name()] })
	if len(states) == 0 {
		return nil
	}
	seen := w.meter.Update(states, time.Now())
	operations.AddThrottles(ctx, w.adm, seen)
	switch {
	case base.JSONOutput(w.c):
		return json.NewEncoder(w.c.App.Writer).Encode(seen)
	case w.live != nil:
		w.live.draw(movingText(seen) + "\n" + progressBars(seen))
		return nil
	}
	if err := printProgress(w.c.App.Writer, seen); err != nil {
		return err
	}
	_, err := fmt.Fprintln(w.c.App.Writer)
	return err
}

// movingText counts the moves, and names their throttles.
func movingText(all []operations.Progress) string {
	limits := map[string]bool{}
	for _, p := range all {
		limits[p.ThrottleText()] = true
	}
	return humanize.Plural(len(all), "partition") + " moving; throttle: " + base.ShortList(base.SortedKeys(limits))
}

// progressBars returns a line for each move that fits a narrow terminal.
func progressBars(all []operations.Progress) string {
	const longestName = 20
	var rows [][]string
	for _, p := range all {
		name, state := p.Name(), p.State
		if len(name) > longestName {
			name = "..." + name[len(name)-longestName+3:]
		}
		if rate, eta := paceOf(p); p.State == operations.StepCopying && p.Known {
			state = p.LeftText() + " left  " + strings.TrimSpace(eta+"  "+rate)
		}
		rows = append(rows, []string{name, p.BarText(), state})
	}
	var b strings.Builder
	_ = base.PrintTable(&b, nil, rows) // A builder cannot fail.
	return b.String()
}

// paceOf returns the rate and the remaining time of a move. Each is empty if it is unknown.
func paceOf(p operations.Progress) (rate, eta string) {
	if p.PerSecond != nil {
		rate = humanize.Bytes(int64(*p.PerSecond)) + "/s"
	}
	if p.ETA != nil && *p.ETA < 1e9 {
		eta = (time.Duration(math.Ceil(*p.ETA)) * time.Second).String()
	}
	return rate, eta
}

// printProgress prints a line for each reassignment, with its progress, rate and remaining time.
func printProgress(w io.Writer, all []operations.Progress) error {
	var rows [][]string
	for _, p := range all {
		rate, eta := paceOf(p)
		rows = append(rows, []string{
			p.Topic, strconv.Itoa(int(p.Partition)), humanize.Ints(p.Adding), humanize.Ints(p.Removing),
			p.BarText(), p.LeftText(), cmp.Or(rate, "-"), cmp.Or(eta, "-"), p.ThrottleText(), p.State,
		})
	}
	header := []string{
		"TOPIC", "PARTITION", "ADDING", "REMOVING", "PROGRESS", "LEFT", "RATE", "ETA", "THROTTLE", "STATE",
	}
	return base.PrintTable(w, header, rows)
}

// newRebalancer returns a Rebalancer that shows its progress. It takes over the plan's throttle.
func newRebalancer(c *cli.Context, adm operations.Client, p *operations.MovePlan) *operations.Rebalancer {
	r := &operations.Rebalancer{
		Adm: adm, Out: c.App.Writer, Warnings: c.App.ErrWriter, Limit: c.Int("max-moves"),
		Throttler: p.Throttler, Timeout: c.Duration("timeout"),
	}
	if base.JSONOutput(c) {
		r.Out = io.Discard
	}
	if live := newLiveView(c); live != nil {
		var meter operations.ProgressMeter
		r.Out = live
		r.Draw = func(total string, moving []operations.PartitionState) {
			width, _ := live.size()
			live.draw(base.WrapText(total, width-1, "") + "\n" + progressBars(meter.Update(moving, time.Now())))
		}
	}
	return r
}
