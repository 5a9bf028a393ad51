package backup

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// claimsTimeout keeps a store that hangs from delaying the status for long.
const claimsTimeout = 10 * time.Second

func takeOverCommand() *cli.Command {
	return &cli.Command{
		Name: "take-over", Usage: "manage the objects of a cluster that this one has replaced", ArgsUsage: "CLUSTER-ID",
		Description: `A restored cluster reads the objects of the original cluster, but never deletes them. After
this command, it deletes that cluster's backups when they expire, and its other objects when no backup and no restored
cluster needs them. This includes what the original cluster had taken over. The original cluster can no longer write to
the store, and must have been stopped for an hour.

--undo returns the remaining objects to CLUSTER-ID. Run it on the cluster that took over. If that has been stopped for
an hour, you can run it on CLUSTER-ID itself.

balsa backup list shows the cluster IDs. Put -- before an ID that starts with a dash.

Examples:
   balsa remote take-over q1Sh-9_ISia_zwGINzRvyQ --dry-run
   balsa remote take-over q1Sh-9_ISia_zwGINzRvyQ`,
		Flags: base.APIFlags(base.RemovalFlags(
			&cli.BoolFlag{Name: "force", Usage: "accept a cluster from which nothing was restored, to delete its objects"},
			&cli.BoolFlag{Name: "undo", Usage: "undo the take-over of this cluster ID"},
		)...),
		Action: func(c *cli.Context) error {
			switch {
			case c.Bool("undo") && c.Bool("force"):
				return base.Usagef("--force does not apply to --undo")
			case c.Bool("undo"):
				return withAPI(undoTakeOver)(c)
			}
			return withAPI(takeOver)(c)
		},
	}
}

func takeOver(c *cli.Context, client api.Client) (err error) {
	other, force := c.Args().First(), c.Bool("force")
	var plan *api.TakeOverPlan
	effect := fmt.Sprintf("this lets the cluster delete the expired backups of cluster %s, by this cluster's retention "+
		"and including the newest, and so all its topics and queues that were not restored", humanize.Name(other))
	if c.Bool("dry-run") || base.ShouldPrompt(c) {
		if plan, err = client.PlanTakeOver(c.Context, other, force); err != nil {
			return err
		}
		effect += " (" + takeOverText(plan) + ")"
	}
	if agreed, err := consent(c, preview{effect, plan}); !agreed {
		return err
	}
	owner, err := client.TakeOver(c.Context, other, force)
	if err != nil {
		return err
	}
	return base.ShowLine(c, owner, "cluster %s now manages the objects of cluster %s", owner.Cluster, other)
}

func takeOverText(p *api.TakeOverPlan) string {
	objects := humanize.Plural(p.Objects, "tiered object")
	if p.Partial {
		objects = "at least " + objects
	}
	text := fmt.Sprintf("%s, and %s with %s", humanize.Plural(p.Backups, "backup"), objects, humanize.Bytes(p.Bytes))
	if len(p.Clusters) > 1 {
		text += ", including those of " + strings.Join(p.Clusters[1:], ", ")
	}
	return text
}

func undoTakeOver(c *cli.Context, client api.Client) error {
	return checkAndChange(c, client.UndoTakeOver, "the take-over of cluster %s is undone", func(*api.RemoteOwner) string {
		return fmt.Sprintf("this lets cluster %s delete its objects again, except those that other clusters have "+
			"claimed; objects that were deleted since the take-over do not return", humanize.Name(c.Args().First()))
	})
}

func releaseCommand() *cli.Command {
	return &cli.Command{
		Name: "release", Usage: "stop keeping objects for a restored cluster that no longer exists", ArgsUsage: "CLUSTER-ID",
		Description: `A cluster that was restored from this one claims the objects that it needs, and they are kept
even while it is switched off. This command deletes its claims. That cluster and its backups then lose their tiered
records as soon as this cluster no longer needs them. It must have been stopped for an hour.

balsa remote status shows the claims. To delete that cluster's own backups too, use balsa remote take-over --force
instead. Put -- before an ID that starts with a dash.

Examples:
   balsa remote release q1Sh-9_ISia_zwGINzRvyQ`,
		Flags: base.APIFlags(base.RemovalFlags()...),
		Action: withAPI(func(c *cli.Context, client api.Client) error {
			const done = "released the claims of cluster %s"
			return checkAndChange(c, client.ReleaseClaims, done, func(r *api.RemoteClaims) string {
				var objects int64
				for _, claim := range r.Claims {
					objects += claim.Objects
				}
				return fmt.Sprintf("this lets the cluster delete %s that cluster %s and its backups need",
					humanize.Plural(objects, "object"), humanize.Name(c.Args().First()))
			})
		}),
	}
}

// checkAndChange makes a request about the command's argument as a dry run, confirms its effect, and repeats it. It
// then prints the format done with that argument.
func checkAndChange[T any](
	c *cli.Context, request func(context.Context, string, bool) (*T, error), done string, effect func(*T) string,
) error {
	result, err := request(c.Context, c.Args().First(), true)
	if err != nil {
		return err
	}
	if agreed, err := consent(c, preview{Effect: effect(result)}); !agreed {
		return err
	}
	if result, err = request(c.Context, c.Args().First(), false); err != nil {
		return err
	}
	return base.ShowLine(c, result, done, c.Args().First())
}

// storeStatus is the output of balsa remote status.
type storeStatus struct {
	*api.RemoteStatus
	*api.RemoteClaims        // nil if they are unknown
	ClaimsError       string `json:"claims_error,omitempty"`
}

// withClaims adds the claims to a status, unless the store is known to fail.
func withClaims(c *cli.Context, client api.Client, s *api.RemoteStatus) storeStatus {
	if !s.Works() {
		return storeStatus{RemoteStatus: s}
	}
	ctx, cancel := context.WithTimeout(c.Context, claimsTimeout)
	defer cancel()
	claims, err := client.RemoteClaims(ctx)
	if err != nil {
		return storeStatus{RemoteStatus: s, ClaimsError: err.Error()}
	}
	return storeStatus{RemoteStatus: s, RemoteClaims: claims}
}

func (s storeStatus) printClaims(w io.Writer, command func(string) string) {
	if s.ClaimsError != "" {
		fmt.Fprintln(w, "the claims are unknown: "+base.OneLine(s.ClaimsError))
	}
	if s.RemoteClaims == nil {
		return
	}
	if len(s.TakenOver) > 0 {
		fmt.Fprintln(w, "also manages the objects of "+base.OneLine(strings.Join(s.TakenOver, ", ")))
	}
	name := func(id string) string {
		if id == s.Cluster {
			return "this cluster"
		}
		return "cluster " + humanize.Name(id)
	}
	for _, u := range s.Usage {
		has := " has "
		if u.Partial {
			has = " has at least "
		}
		fmt.Fprintf(w, "%s%s in %s, and %s of tiered records\n", name(u.Cluster)+has, humanize.Bytes(u.BackupBytes),
			humanize.Plural(u.Backups, "backup"), humanize.Bytes(u.TieredBytes))
		if u.Abandoned {
			fmt.Fprintf(w, "  stopped since %s; if it is gone for good, this lets its objects expire: %s -- %s\n",
				timeText(u.LastSeen), command("remote take-over --force"), u.Cluster)
		} else if u.Cluster == s.Cluster && u.Backups > 0 {
			fmt.Fprintln(w, "  the newest backup never expires, and keeps its tiered records; see balsa backup delete --help")
		}
	}
	for _, claim := range s.Claims {
		fmt.Fprintf(w, "%s claims %s of %s", name(claim.Claimant), humanize.Plural(claim.Objects, "object"), name(claim.Owner))
		if claim.Claimant != s.Cluster && !claim.LastSeen.IsZero() {
			fmt.Fprint(w, ", and was last seen "+timeText(claim.LastSeen))
		}
		fmt.Fprintln(w)
	}
}
