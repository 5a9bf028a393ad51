package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

const (
	watchInterval = time.Second
	// logInterval is the time between two tables in a file, where nobody watches.
	logInterval = 10 * time.Second
)

// metadataLag is how long a broker may still answer with the replicas from before.
const metadataLag = 5 * time.Second

// watchReassignments shows the progress until all reassignments of the plan are done; a nil plan means every reassignment. It returns an error if a
// partition ended on other brokers, because somebody cancelled its move or moved it again.
func watchReassignments(c *cli.Context, adm operations.Client, plan []operations.Move) error {
	of := map[string]bool{}
	for _, m := range plan {
		of[m.Name()] = true
	}
	var meter operations.ProgressMeter
	var ended, shown time.Time
	for {
		ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
		states, err := operations.Reassigning(ctx, adm)
		if plan != nil {
			states = slices.DeleteFunc(states, func(s operations.PartitionState) bool { return !of[s.Name()] })
		}
		var elsewhere error
		if err == nil && len(states) == 0 {
			elsewhere, err = verifyMoves(ctx, adm, plan)
		}
		cancel()
		var ke *kerr.Error
		if err != nil && (errors.As(err, &ke) && !ke.Retriable || c.Context.Err() != nil) {
			return err
		}
		if len(states) > 0 {
			ended = time.Time{}
		}
		if elsewhere != nil {
			if ended.IsZero() {
				ended = time.Now()
			}
			if time.Since(ended) > metadataLag {
				return elsewhere
			}
			err = elsewhere // asked again
		}
		if err == nil {
			seen := meter.Look(states, time.Now())
			switch {
			case jsonOutput(c):
				err = json.NewEncoder(c.App.Writer).Encode(seen)
			case len(states) == 0:
				_, err = fmt.Fprintln(c.App.Writer, "all reassignments are done")
			case isTerminal(c.App.Writer) || time.Since(shown) >= logInterval:
				shown = time.Now()
				if err = printProgress(c, seen); err == nil {
					_, err = fmt.Fprintln(c.App.Writer)
				}
			}
			if err != nil || len(states) == 0 {
				return err
			}
		}
		select {
		case <-c.Context.Done():
			return context.Cause(c.Context)
		case <-time.After(watchInterval):
		}
	}
}

// verifyMoves returns an error that names the partitions whose replicas are not on the planned brokers.
func verifyMoves(ctx context.Context, adm operations.Client, plan []operations.Move) (elsewhere, err error) {
	if len(plan) == 0 {
		return nil, nil
	}
	var names []string
	for _, m := range plan {
		names = append(names, m.Topic)
	}
	slices.Sort(names)
	details, err := adm.ListTopicsWithInternal(ctx, slices.Compact(names)...)
	if err != nil {
		return nil, err
	}
	var all []error
	for _, m := range plan {
		// Replicas that are about to be removed may still follow the wanted ones.
		if p, ok := details[m.Topic].Partitions[m.Partition]; m.To != nil && ok && !slices.Equal(p.Replicas[:min(len(p.Replicas), len(m.To))], m.To) {
			all = append(all, fmt.Errorf("%s is on brokers %s, not %s: its move was cancelled, or followed by another", m.Name(), words.Ints(p.Replicas), words.Ints(m.To)))
		}
	}
	return errors.Join(all...), nil
}

// printProgress prints a line for each reassignment, with its progress, rate and remaining time.
func printProgress(c *cli.Context, all []operations.Progress) error {
	var rows [][]string
	for _, p := range all {
		rate, eta := "-", "-"
		if p.PerSecond != nil {
			rate = words.Bytes(int64(*p.PerSecond)) + "/s"
		}
		if p.ETA != nil && *p.ETA < 1e9 {
			eta = (time.Duration(math.Ceil(*p.ETA)) * time.Second).String()
		}
		rows = append(rows, []string{
			p.Topic, strconv.Itoa(int(p.Partition)), words.Ints(p.Adding), words.Ints(p.Removing),
			operations.ProgressBar(p.Copied, p.Copied+p.Left), words.Bytes(p.Left), rate, eta, p.State,
		})
	}
	return printTable(c.App.Writer, []string{"TOPIC", "PARTITION", "ADDING", "REMOVING", "PROGRESS", "LEFT", "RATE", "ETA", "STATE"}, rows)
}
