package mirror

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

// logInterval is the time between two lines of progress if standard error is not a terminal.
const logInterval = 10 * time.Second

// progressLine shows progress on standard error. On a terminal, each text replaces the previous one.
type progressLine struct {
	w     io.Writer
	shown time.Time // when a text was last printed, or when the command began
	open  bool      // the terminal's last line holds a text
}

func newProgressLine(c *cli.Context) *progressLine {
	return &progressLine{w: c.App.ErrWriter, shown: time.Now()}
}

func (p *progressLine) show(text string) {
	switch {
	case base.IsTerminal(p.w):
		p.clear()
		fmt.Fprint(p.w, text[:min(len(text), base.PageWidth-1)]) // A line that wraps could not be cleared.
		p.open = true
	case time.Since(p.shown) >= logInterval:
		fmt.Fprintln(p.w, text)
		p.shown = time.Now()
	}
}

func (p *progressLine) clear() {
	if p.open {
		fmt.Fprint(base.Unescaped(p.w), "\r\x1b[K")
		p.open = false
	}
}

// waitFlags returns --wait and --timeout. The argument until completes the sentence "wait until".
func waitFlags(until string) []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "wait", Usage: "wait until " + until + ", and show the progress"},
		&cli.DurationFlag{
			Name: "timeout", DefaultText: "no limit",
			Usage: "with --wait: exit with 6 after this time; the brokers continue",
			Action: func(c *cli.Context, _ time.Duration) error {
				if !c.Bool("wait") {
					return base.Usagef("--timeout needs --wait")
				}
				return nil
			},
		},
	}
}

// await polls the status of the command's mirror until the function finished returns true or an error. It returns the
// last status, which is nil if there was none. Meanwhile it prints the progress, and each new reason for waiting.
func await(c *cli.Context, client api.Client, finished func(*api.Mirror) (bool, error)) (last *api.Mirror, _ error) {
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	line := newProgressLine(c)
	defer line.clear()
	var reason string
	var explained time.Time
	for pause := (retry.Backoff{Min: 20 * time.Millisecond, Max: 500 * time.Millisecond}); ; {
		m, err := client.Mirror(ctx, c.Args().First(), c.Bool("partitions"))
		newReason := reason
		switch {
		case err == nil:
			last = m
			if done, err := finished(m); done || err != nil {
				return m, err
			}
			newReason = cmp.Or(m.Error, strings.Join(m.Waiting, " "))
		case ctx.Err() != nil:
		case isTemporary(err):
			newReason = err.Error()
		default:
			return last, classify(err)
		}
		// A reason may contain numbers that change with every poll.
		if newReason != "" && newReason != reason && time.Since(explained) >= logInterval/2 {
			line.clear()
			fmt.Fprintln(c.App.ErrWriter, "waiting: "+base.OneLine(newReason))
			reason, explained = newReason, time.Now()
		}
		if err == nil {
			line.show(progressText(m))
		}
		if pause.Wait(ctx) == nil {
			continue
		}
		if c.Context.Err() != nil {
			return last, fmt.Errorf("%w, but the brokers continue; see %s", context.Cause(c.Context), suggest(c, "status"))
		}
		return last, base.Errorf(base.ExitUnhealthy, "not finished after %s, but the brokers continue; see %s",
			c.Duration("timeout"), suggest(c, "status"))
	}
}

func progressText(m *api.Mirror) string {
	if !m.LagKnown() {
		return operations.MirrorProgress(m)
	}
	bar, _, _ := strings.Cut(operations.ProgressBar(max(0, m.Total-m.Lag), m.Total), " ")
	return bar + " " + operations.MirrorProgress(m)
}

// leftOutRounds is the number of rounds that may lack something before a wait fails. The source does not describe a
// topic at once after its creation.
const leftOutRounds = 3

// firstCopyDone returns a function for await that is satisfied when the mirror has finished its first copy.
func firstCopyDone(c *cli.Context) func(*api.Mirror) (bool, error) {
	incomplete := map[int64]bool{} // the beginnings of the rounds that lacked something
	groups := c.StringSlice("group")
	return func(m *api.Mirror) (bool, error) {
		leftOut := slices.IndexFunc(m.LeftOut, func(n api.MirrorNotice) bool {
			if len(groups) > 0 && n.IsGroup() { // other groups do not keep these from moving
				return n.IsMissing() && slices.Contains(groups, n.Name)
			}
			return n.IsMissing() && m.State != api.MirrorPromoted && (!n.IsTopic() || needs(m, groups, n.Name))
		})
		stopped, firstCopy := m.Stopped, m.FirstCopy
		for _, t := range m.Topics {
			if t.Stopped > 0 && !needs(m, groups, t.Name) {
				stopped, firstCopy = stopped-t.Stopped, firstCopy-t.FirstCopy
			}
		}
		switch {
		case m.State == api.MirrorPaused:
			return false, base.Errorf(base.ExitUnhealthy, "the mirror is paused; continue with %s",
				suggest(c, "resume"))
		case stopped > 0:
			return false, base.Errorf(base.ExitUnhealthy,
				"the copy cannot become complete, because partitions have stopped")
		case leftOut >= 0:
			if incomplete[m.Observed.UnixNano()] = true; len(incomplete) < leftOutRounds {
				return false, nil
			}
			return false, base.Errorf(base.ExitUnhealthy, "the copy cannot become complete without the %s %s: %s",
				m.LeftOut[leftOut].Kind, humanize.Name(m.LeftOut[leftOut].Name), m.LeftOut[leftOut].Reason)
		}
		return m.AllPromoted() || (!reached(m, groups).IsZero() && firstCopy == 0), nil
	}
}

// needs reports whether a topic matters to a wait for the given groups. Without groups, all topics do.
func needs(m *api.Mirror, groups []string, topic string) bool {
	return len(groups) == 0 || slices.ContainsFunc(m.Groups, func(g api.MirrorGroup) bool {
		return slices.Contains(groups, g.Name) && (g.Topics == nil || slices.Contains(g.Topics, topic))
	})
}

// reached returns the time up to which a wait is satisfied. Where the time of completeness may stand still, the last
// round counts, to which the state of a group refers.
func reached(m *api.Mirror, groups []string) time.Time {
	if m.AllPromoted() || (len(groups) > 0 && operations.LacksTopic(m)) {
		return m.Observed
	}
	return m.CompleteUpTo
}

// upToDate returns a function for await that is satisfied when the mirror has everything that the source had at the
// first call. It compares only times of the brokers' clock. The next round that they report may have begun before that
// call, so the copy must be complete up to a later one.
func upToDate(c *cli.Context) func(*api.Mirror) (bool, error) {
	copied := firstCopyDone(c)
	var rounds []time.Time // the beginnings of the first two rounds that were reported
	return func(m *api.Mirror) (bool, error) {
		if len(rounds) == 0 || (len(rounds) == 1 && m.Observed.After(rounds[0])) {
			rounds = append(rounds, m.Observed)
		}
		done, err := copied(m)
		if m.State == api.MirrorPromoted && (!c.IsSet("group") || time.Now().After(m.WatchedUntil)) {
			return done, err
		}
		return done && len(rounds) == 2 && reached(m, c.StringSlice("group")).After(rounds[1]), err
	}
}
