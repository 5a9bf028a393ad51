package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"
)

func watchFlag() cli.Flag {
	return &cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "show it again every second, until interrupted"}
}

// clearScreen moves the cursor home and clears what is below.
const clearScreen = "\x1b[H\x1b[J"

// showOrWatch runs show once, or with --watch every second until it is interrupted. On a terminal each page replaces the last one. While no
// broker answers, it says so and goes on.
func showOrWatch(c *cli.Context, show func(ctx context.Context) error) error {
	if c.Bool("watch") && jsonOutput(c) {
		return usagef("--watch is for people; -o json shows it once")
	}
	once := func() error {
		ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
		defer cancel()
		return show(ctx)
	}
	if !c.Bool("watch") {
		return once()
	}
	w := c.App.Writer
	defer func() { c.App.Writer = w }()
	clean := ""
	if isTerminal(w) {
		clean = clearScreen
	}
	for {
		var page bytes.Buffer
		c.App.Writer = &page
		err := once()
		var ke *kerr.Error
		var wrong usageError
		switch {
		case c.Context.Err() != nil:
		case err == nil:
			fmt.Fprintf(unescaped(w), "%s%s\n%s", clean, time.Now().Format(time.DateTime), appendEscaped(nil, page.Bytes()))
		case errors.As(err, &ke) && !ke.Retriable, errors.As(err, &wrong):
			return err
		default:
			fmt.Fprintf(w, "%s  no answer: %v\n", time.Now().Format(time.DateTime), err)
		}
		select {
		case <-c.Context.Done():
			return context.Cause(c.Context)
		case <-time.After(watchInterval):
		}
	}
}
