package queue

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

func vhostDescribeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe", Usage: "list what a virtual host has", ArgsUsage: "[VHOST]",
		Description: `Without VHOST, describes the virtual host that you belong to.

Examples:
  balsa vhost describe shop
  balsa vhost describe shop -o json | jq -r '.topics[]'`,
		Flags: base.APIFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			name := cmp.Or(c.Args().First(), meta.DefaultVHost)
			all, err := readVHost(c, name)
			if err != nil {
				return base.ReplaceNotFound(err, noVHost(name))
			}
			return base.ShowText(c, all, func(w io.Writer) error { return printVHost(w, all) })
		},
	}
}

func readVHost(c *cli.Context, name string) (api.VHostContents, error) {
	return base.CallAPI(c, func(client api.Client) (api.VHostContents, error) {
		return client.VHostContents(c.Context, name)
	})
}

// hasOwnNames reports whether a virtual host has more than AMQP's objects.
func hasOwnNames(v api.VHostContents) bool { return len(v.Topics)+len(v.Users)+len(v.Groups) > 0 }

func printVHost(w io.Writer, v api.VHostContents) error {
	state := "virtual host " + v.Name
	if v.Suspended {
		state += "; suspended"
	}
	if v.Protected {
		state += "; protected from deletion"
	}
	fmt.Fprintf(w, "%s\n\n", state)

	const listed = 10 // -o json has all
	var rows [][]string
	for _, part := range operations.VHostParts(v) {
		names := cmp.Or(humanize.List(part.Names, listed), "-")
		rows = append(rows, []string{part.Kinds, strconv.Itoa(len(part.Names)), names})
	}
	return base.PrintTable(w, []string{"KIND", "COUNT", "NAMES"}, rows)
}

// inspectVHost returns what the deletion of a virtual host would remove, and the reason why the broker would refuse it.
func inspectVHost(c *cli.Context, name string) (base.Contents, error) {
	n, err := vhostContents(c, name)
	if err != nil {
		return n, err
	}
	kind := api.DeletableVHost
	if c.Bool("everything") {
		kind = api.DeletableTeam
	}
	return n, base.WithAPI(c, func(client api.Client) error { return client.CheckDeletion(c.Context, kind, "", name) })
}

// vhostLosses names every object that the deletion of a team removes. For other virtual hosts, the counts are enough.
func vhostLosses(c *cli.Context) (p base.Preview) {
	for _, name := range c.Args().Slice() {
		all, err := readVHost(c, name)
		if api.HasStatus(err, http.StatusServiceUnavailable) {
			p.Lines = append(p.Lines, fmt.Sprintf("what %s has cannot be listed: %v", name, err))
		}
		if err != nil || !hasOwnNames(all) { // The deletion reports any other error.
			continue
		}
		for _, part := range operations.VHostParts(all) {
			if len(part.Names) > 0 {
				list := strings.Join(part.Names, ", ")
				p.Lines = append(p.Lines, fmt.Sprintf("deleting %s removes these %s: %s", name, part.Kinds, list))
				p.Depends(name, part.Kinds, list)
			}
		}
	}
	return p
}

func vhostSuspendCommand() *cli.Command {
	return &cli.Command{
		Name: "suspend", Usage: "lock out the users of virtual hosts", ArgsUsage: "VHOST...",
		Description: `Disconnects the users who belong to the virtual host, and refuses their logins in all protocols.
Nothing is deleted, but retention and expiry continue. Users of the virtual host / keep their access.

Examples:
  balsa vhost suspend shop`,
		Flags: base.APIFlags(base.RemovalFlags()...),
		Action: func(c *cli.Context) error {
			return removal{
				noun: "virtual host", done: "suspended",
				inspect: func(name string) (base.Contents, error) {
					all, err := readVHost(c, name)
					return base.Contents{Users: base.CountOf(all.Users)}, base.ReplaceNotFound(err, noVHost(name))
				},
				remove: func(name string) (base.Contents, error) {
					err := base.WithAPI(c, func(client api.Client) error {
						return client.SuspendVHost(c.Context, name)
					})
					return base.Contents{}, base.ReplaceNotFound(err, noVHost(name))
				},
			}.run(c)
		},
	}
}

func vhostResumeCommand() *cli.Command {
	return &cli.Command{
		Name: "resume", Usage: "admit the users of suspended virtual hosts again", ArgsUsage: "VHOST...",
		Description: `Examples:
  balsa vhost resume shop`,
		Flags: base.APIFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			return eachNamed(c, func(name string) (string, error) {
				err := base.WithAPI(c, func(client api.Client) error { return client.ResumeVHost(c.Context, name) })
				return "resumed", base.ReplaceNotFound(err, noVHost(name))
			})
		},
	}
}
