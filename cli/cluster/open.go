package cluster

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
)

func clusterOpenCommand() *cli.Command {
	return &cli.Command{
		Name: "open", Usage: "let a closed cluster run without logins",
		Description: `Undoes balsa cluster close, and permits brokers to start without their security settings. Users
and ACLs stay, and so do the credentials between brokers. A broker whose settings require a login keeps requiring it,
and closes the cluster again when it restarts with them.

Listeners keep accepting logins and TLS until you run the command a second time. In a script, it needs --yes.

Examples:
  balsa cluster open --dry-run
  balsa cluster open`,
		Flags:  base.ClientFlags(base.RemovalFlags()...),
		Action: openCluster,
	}
}

func openCluster(c *cli.Context) error {
	var state *operations.Closure
	err := base.WithAdmin(c, func(ctx context.Context, adm operations.Client) (err error) {
		state, err = operations.ReadClosure(ctx, adm)
		return err
	})
	if err != nil {
		return err
	}
	result := struct {
		DryRun   bool    `json:"dry_run"`
		Opened   bool    `json:"opened"`
		OwnLogin []int32 `json:"brokers_with_own_login,omitempty"`
	}{DryRun: c.Bool("dry-run"), OwnLogin: state.OwnLogin}
	show := func(lines ...string) error {
		return base.ShowText(c, result, func(w io.Writer) error {
			_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
			return err
		})
	}

	// Opening exposes all data, so it needs consent even in a script.
	effect := "anybody who reaches a port without its own login could read, write and delete everything that " +
		"no rule denies"
	if !state.Closed {
		effect = "clients could no longer use a login or TLS on the listeners that are configured without them"
	}
	switch {
	case !state.Closed && state.Logins == "":
		return show("The cluster is open already.")
	case result.DryRun:
		return show(effect)
	case !c.Bool("yes"):
		if ok, err := base.ConfirmRemoval(c, []string{effect}); !ok {
			return err
		}
	}

	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		return adm.API().ChangeClosure(ctx, api.ClosureChange{Action: api.OpenCluster})
	})
	if err != nil {
		return err
	}
	result.Opened = true
	if len(state.OwnLogin) == 0 {
		return show("The cluster is open.")
	}
	return show(fmt.Sprintf("The cluster may run without logins. Restart %s without the security settings.",
		operations.BrokersText(state.OwnLogin)))
}
