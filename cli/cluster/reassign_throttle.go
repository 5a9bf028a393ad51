package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// throttleChange is the JSON output of a command that only changes the throttle.
type throttleChange struct {
	Rate    *int64  `json:"bytes_per_second"` // nil if the throttle is removed
	Topics  *int    `json:"topics,omitempty"` // the number of topics from which it is removed
	Brokers []int32 `json:"brokers"`
	DryRun  bool    `json:"dry_run"`
}

func (t throttleChange) show(c *cli.Context, line string) error {
	t.DryRun = c.Bool("dry-run")
	if t.DryRun {
		line = "the throttle would be " + line
	}
	return base.ShowText(c, t, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s brokers %s\n", line, humanize.Ints(t.Brokers))
		return err
	})
}

func removeThrottle(ctx context.Context, c *cli.Context, adm operations.Client) error {
	topics, brokers, err := operations.RemoveThrottle(ctx, adm, c.Bool("dry-run"))
	if err != nil {
		return err
	}
	change := throttleChange{Topics: &topics, Brokers: brokers}
	if err := change.show(c, "removed from "+humanize.Plural(topics, "topic")+" and"); err != nil {
		return err
	}
	if moving, _ := operations.Reassigning(ctx, adm); len(moving) > 0 {
		base.Notef(c, "a command that is still starting moves sets its throttle again; a higher --throttle stays")
	}
	return waitIfAsked(c, adm)
}

// changeThrottle sets the rate limit of the running reassignments.
func changeThrottle(ctx context.Context, c *cli.Context, adm operations.Client, rate int64) error {
	th, err := operations.ThrottleOfRunning(ctx, adm)
	if err != nil {
		return err
	}
	if len(th.Brokers) == 0 {
		return errors.New("no running reassignment is copying data")
	}
	throttler := &operations.Throttler{Rate: rate}
	err = throttler.Check(ctx, adm, th)
	if err == nil && !c.Bool("dry-run") {
		err = throttler.Set(ctx, adm, th)
	}
	if err == nil {
		err = throttleChange{Rate: &rate, Brokers: th.Brokers}.show(c, humanize.Bytes(rate)+"/s on")
	}
	if err == nil {
		err = waitIfAsked(c, adm)
	}
	return finishThrottle(c, adm, throttler, c.Duration("timeout"), err)
}
