package backup

import (
	"context"
	"fmt"
	"io"
	"net/http"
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
				return undoTakeOver(c, c.Args().First())
			}
			return takeOver(c, c.Args().First(), c.Bool("force"))
		},
	}
}

func takeOver(c *cli.Context, other string, force bool) error {
	preview := struct {
		Effect string `json:"effect"`
		*api.TakeOverPlan
	}{Effect: fmt.Sprintf("this lets the cluster delete the expired backups of cluster %s, by this cluster's "+
		"retention and including the newest, and so all its topics and queues that were not restored",
		humanize.Name(other))}
	if c.Bool("dry-run") || base.ShouldPrompt(c) {
		plan, err := callIfKnown(c, func(client api.Client) (*api.TakeOverPlan, error) {
			return client.PlanTakeOver(c.Context, other, force)
		})
		if err != nil {
			return err
		}
		preview.TakeOverPlan = plan
		preview.Effect += " (" + takeOverText(plan) + ")"
	}
	if c.Bool("dry-run") {
		return showLine(c, preview, "nothing was changed; without --dry-run, %s", preview.Effect)
	}
	if agreed, err := base.RequireConsent(c, preview.Effect); !agreed {
		return err
	}
	owner, err := base.CallAPI(c, func(client api.Client) (*api.RemoteOwner, error) {
		return client.TakeOver(c.Context, other, force)
	})
	if err != nil {
		return err
	}
	return showLine(c, owner, "cluster %s now manages the objects of cluster %s", owner.Cluster, other)
}

// callIfKnown returns nil without an error if the broker is too old to have the route.
func callIfKnown[T any](c *cli.Context, call func(api.Client) (*T, error)) (*T, error) {
	return base.CallAPI(c, func(client api.Client) (*T, error) {
		result, err := call(client)
		if api.HasStatus(err, http.StatusNotFound) || api.HasStatus(err, http.StatusMethodNotAllowed) {
			return nil, nil
		}
		return result, err
	})
}

func takeOverText(p *api.TakeOverPlan) string {
	if p == nil {
		return "the broker is too old to check the request in advance"
	}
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

func undoTakeOver(c *cli.Context, cluster string) error {
	owner, err := checkAndChange(c, api.Client.UndoTakeOver, cluster, func(*api.RemoteOwner) string {
		return fmt.Sprintf("this lets cluster %s delete its objects again, except those that other clusters have "+
			"claimed; objects that were deleted since the take-over do not return", humanize.Name(cluster))
	})
	if owner == nil {
		return err
	}
	return showLine(c, owner, "the take-over of cluster %s is undone", cluster)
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
		Action: func(c *cli.Context) error {
			cluster := c.Args().First()
			released, err := checkAndChange(c, api.Client.ReleaseClaims, cluster, func(r *api.RemoteClaims) string {
				var objects int64
				for _, claim := range r.Claims {
					objects += claim.Objects
				}
				return fmt.Sprintf("this lets the cluster delete %s that cluster %s and its backups need",
					humanize.Plural(objects, "object"), humanize.Name(cluster))
			})
			if released == nil {
				return err
			}
			return showLine(c, released, "released the claims of cluster %s", cluster)
		},
	}
}

// checkAndChange makes a request as a dry run, confirms its effect, and repeats it. It returns nil unless the change
// was made.
func checkAndChange[T any](
	c *cli.Context, request func(api.Client, context.Context, string, bool) (*T, error), cluster string,
	effect func(*T) string,
) (*T, error) {
	call := func(dryRun bool) (*T, error) {
		return base.CallAPI(c, func(client api.Client) (*T, error) { return request(client, c.Context, cluster, dryRun) })
	}
	plan, err := call(true)
	if err != nil {
		return nil, err
	}
	if agreed, err := consent(c, effect(plan)); !agreed {
		return nil, err
	}
	return call(false)
}

// storeStatus is the output of balsa remote status.
type storeStatus struct {
	*api.RemoteStatus
	*api.RemoteClaims        // nil if they are unknown
	ClaimsError       string `json:"claims_error,omitempty"`
}

// withClaims adds the claims to a status, unless the store is known to fail.
func withClaims(c *cli.Context, s *api.RemoteStatus) storeStatus {
	if !s.Works() {
		return storeStatus{RemoteStatus: s}
	}
	ctx, cancel := context.WithTimeout(c.Context, claimsTimeout)
	defer cancel()
	claims, err := callIfKnown(c, func(client api.Client) (*api.RemoteClaims, error) { return client.RemoteClaims(ctx) })
	if err != nil {
		return storeStatus{RemoteStatus: s, ClaimsError: err.Error()}
	}
	return storeStatus{RemoteStatus: s, RemoteClaims: claims}
}

func (s storeStatus) printClaims(w io.Writer) {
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
	for _, claim := range s.Claims {
		fmt.Fprintf(w, "%s claims %s of %s", name(claim.Claimant), humanize.Plural(claim.Objects, "object"), name(claim.Owner))
		if claim.Claimant != s.Cluster && !claim.LastSeen.IsZero() {
			fmt.Fprint(w, ", and was last seen "+timeText(claim.LastSeen))
		}
		fmt.Fprintln(w)
	}
}
