package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func clusterStatusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", Usage: "say what is wrong and what to do next; list brokers and partitions in trouble",
		Description: "Any broker answers, also when most of the others are gone. --check is for rolling restarts: it exits with 6 while it is " +
			"not safe to stop another broker. That is while a partition has no leader or a replica that is not in sync, while a broker " +
			"that votes for the controller is down, or while a disk is full.\n\n" +
			"Examples:\n" +
			"  balsa cluster status\n" +
			"  balsa cluster status --watch                     again every second\n" +
			"  balsa cluster status --check --wait              returns when the next broker may be restarted\n" +
			"  balsa cluster status --check --wait --timeout 10m\n" +
			"  balsa cluster status -o json | jq -r '.diagnosis[].says'",
		Flags: clientFlags(
			&cli.BoolFlag{Name: "check", Usage: "exit with 6 while it is not safe to stop another broker"},
			&cli.BoolFlag{Name: "wait", Usage: "with --check: wait until it is safe, or until --timeout if that is given"},
			watchFlag(),
			httpFlag(),
			outputFlag(),
		),
		Action: func(c *cli.Context) error {
			if _, err := arguments(c, 0, 0, ""); err != nil {
				return err
			}
			switch {
			case c.Bool("watch") && c.Bool("check"):
				return usagef("--check looks once, --watch goes on")
			case c.Bool("wait") && !c.Bool("check"):
				return usagef("--wait needs --check")
			case c.Bool("wait"):
				return awaitCluster(c)
			}
			return showOrWatch(c, func(ctx context.Context) error {
				r, err := readStatus(ctx, c)
				if err != nil {
					return err
				}
				return errors.Join(printStatus(c, r), checkError(c, r))
			})
		},
	}
}

// checkError is the error of --check.
func checkError(c *cli.Context, r *operations.Status) error {
	if r.Healthy || !c.Bool("check") {
		return nil
	}
	return errorf(exitUnhealthy, "%s under-replicated, %d leaderless, %d damaged. %s",
		words.Plural(len(r.UnderReplicated), "partition"), len(r.Leaderless), len(r.Damaged), r.Diagnosis[0].Says) // the first one is a trouble, see diagnose
}

// awaitCluster returns when --check says yes. It shows what it waits for whenever that changes, and the whole status at the end.
func awaitCluster(c *cli.Context) error {
	ctx := c.Context
	if c.IsSet("timeout") {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.Duration("timeout"))
		defer cancel()
	}
	shown := ""
	var last *operations.Status
	for {
		r, err := readStatus(ctx, c)
		if _, wrong := errors.AsType[usageError](err); wrong {
			return err
		}
		waits := ""
		switch {
		case err == nil && r.Healthy:
			return printStatus(c, r)
		case err == nil:
			last = r
			waits = r.Diagnosis[0].Says
		case ctx.Err() == nil:
			waits = err.Error()
		}
		if waits != "" && waits != shown && !jsonOutput(c) {
			fmt.Fprintf(c.App.Writer, "waiting: %s\n", waits)
			shown = waits
		}
		select {
		case <-c.Context.Done():
			return context.Cause(c.Context)
		case <-ctx.Done():
			if last == nil {
				return errorf(exitUnreachable, "no broker answered within %s", c.Duration("timeout"))
			}
			return errors.Join(printStatus(c, last), checkError(c, last))
		case <-time.After(watchInterval):
		}
	}
}
