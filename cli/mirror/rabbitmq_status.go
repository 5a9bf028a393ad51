package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/retry"
)

// movePoll is the time between two requests for the status, each of which lists the source's queues and clients.
const movePoll = time.Second

func moveStatus(c *cli.Context) error {
	if c.IsSet("group") || c.IsSet("partitions") {
		return base.Usagef("--group and --partitions do not apply to RabbitMQ")
	}
	return base.WithAPI(c, func(client api.Client) error {
		m, err := awaitMove(c, client, func(m *api.Move) bool { return !c.Bool("wait") || m.State == api.MoveComplete })
		if m == nil {
			return err
		}
		if err == nil && c.Bool("check") && m.State != api.MoveComplete {
			err = base.Errorf(base.ExitUnhealthy, "the mirror is not complete")
		}
		return errors.Join(base.ShowText(c, m, func(w io.Writer) error { return printMove(w, m) }), err)
	})
}

// hasNoBacklog reports whether each link has caught up, or waits for the consumers of its queue.
func hasNoBacklog(m *api.Move) bool {
	return !slices.ContainsFunc(m.Queues, func(q api.MoveQueue) bool {
		caughtUp := q.State == api.QueueMoving && q.Left != nil && float64(*q.Left) <= q.Arriving
		return !caughtUp && !slices.Contains([]string{api.QueueMoved, api.QueueWaiting, api.QueueNotMoved}, q.State)
	})
}

// awaitMove polls the status until it is finished, and shows the progress meanwhile. It returns the last status.
func awaitMove(c *cli.Context, client api.Client, finished func(*api.Move) bool) (last *api.Move, _ error) {
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	line := newProgressLine(c)
	defer line.clear()

	for {
		m, err := client.Move(ctx, c.Args().First())
		switch {
		case err == nil && finished(m):
			return m, nil
		case err == nil && m.State == api.MovePaused:
			return m, base.Errorf(base.ExitUnhealthy, "the mirror is paused; continue with %s", suggest(c, "resume"))
		case err == nil:
			last = m
			line.show(base.OneLine(operations.MoveProgress(m) + ". " + strings.Join(m.Waiting, " ")))
		case ctx.Err() == nil && (!c.Bool("wait") || !isTemporary(err)):
			return last, classify(err)
		}

		if retry.Sleep(ctx, movePoll) == nil {
			continue
		}
		if c.Context.Err() != nil {
			return last, fmt.Errorf("%w, but the brokers continue; see %s",
				context.Cause(c.Context), suggest(c, "status"))
		}
		return last, base.Errorf(base.ExitUnhealthy, "not finished after %s, but the brokers continue; see %s",
			c.Duration("timeout"), suggest(c, "status"))
	}
}

func printMove(w io.Writer, m *api.Move) error {
	fmt.Fprintf(w, "%s: %s, source %s\n%s\n", m.Name, m.State, m.Source, operations.MoveProgress(m))
	for _, line := range append(m.Waiting, operations.MoveVerdict(m)) {
		if line != "" {
			fmt.Fprintln(w, base.OneLine(line))
		}
	}

	// The queues that need attention come first.
	var queues, clients [][]string
	isDone := func(q api.MoveQueue) bool { return q.State == api.QueueMoved && len(q.Consumers) == 0 }
	for _, done := range []bool{false, true} {
		for _, q := range m.Queues {
			if isDone(q) == done {
				queues = append(queues, queueRow(q))
			}
		}
	}
	for _, client := range m.Clients {
		clients = append(clients,
			[]string{client.Name, client.VHost, fmt.Sprint(client.Published), fmt.Sprint(client.Consumers)})
	}
	return errors.Join(
		printRows(w, []string{"QUEUE", "VHOST", "STATE", "MOVED", "LEFT", "ARRIVING", "CONSUMERS", "REASON"}, queues),
		printRows(w, []string{"CLIENT", "VHOST", "PUBLISHED", "CONSUMERS"}, clients))
}

func queueRow(q api.MoveQueue) []string {
	left := "-"
	if q.Left != nil {
		left = strconv.FormatInt(*q.Left, 10)
	}
	return []string{
		q.Name, q.VHost, q.State, strconv.FormatInt(q.Moved, 10), left, fmt.Sprintf("%.1f/s", q.Arriving),
		cmp.Or(humanize.List(q.Consumers, 2), "-"), cmp.Or(q.Reason, "-"),
	}
}
