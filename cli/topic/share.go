package topic

import (
	"cmp"
	"context"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
)

func withVHostFlag() cli.Flag {
	return &cli.StringFlag{Name: "with-vhost", Usage: "the virtual host `VHOST` that reads the topic"}
}

func fromVHostFlag() cli.Flag {
	return &cli.StringFlag{Name: "from-vhost", Usage: "the virtual host `VHOST` that owns the topic"}
}

func topicShareCommand() *cli.Command {
	return &cli.Command{
		Name: "share", Usage: "offer a topic or stream to another virtual host, for reading", ArgsUsage: "NAME",
		Description: `The other side accepts the offer with balsa topic take. It then reads the one stored copy,
with its own groups and ACLs. An administrator of both sides can do both steps with --as.

Examples:
  balsa topic share clicks --with-vhost shop
  balsa topic share clicks --vhost web --with-vhost shop --as web-clicks`,
		Flags: base.APIFlags(
			base.VHostFlag(), withVHostFlag(), base.DryRunFlag(), base.OutputFlag(),
			&cli.StringFlag{Name: "as", Usage: "also take the offer, under this `NAME`"},
		),
		Action: func(c *cli.Context) error {
			share, err := shareOf(c)
			if err != nil {
				return err
			}
			return changeShare(c, share, api.OfferShare)
		},
	}
}

func topicTakeCommand() *cli.Command {
	return &cli.Command{
		Name: "take", Usage: "accept a topic or stream that another virtual host offers", ArgsUsage: "NAME",
		Description: `Examples:
  balsa topic take clicks --from-vhost web --as web-clicks`,
		Flags: base.APIFlags(
			base.VHostFlag(), fromVHostFlag(), base.DryRunFlag(), base.OutputFlag(),
			&cli.StringFlag{Name: "as", Usage: "the `NAME` of the topic on this side", DefaultText: "the owner's name"},
		),
		Action: func(c *cli.Context) error {
			share, err := shareOf(c)
			if err != nil {
				return err
			}
			share.As = cmp.Or(share.As, share.Topic)
			return changeShare(c, share, api.TakeShare)
		},
	}
}

func topicUnshareCommand() *cli.Command {
	return &cli.Command{
		Name: "unshare", Usage: "end the share of a topic or stream, from either side", ArgsUsage: "NAME",
		Description: `NAME is the owner's name for the topic. The reader's consumers stop, and no record is deleted.

Examples:
  balsa topic unshare clicks --with-vhost shop    # as the owner
  balsa topic unshare clicks --from-vhost web     # as the reader`,
		Flags: base.APIFlags(base.RemovalFlags(base.VHostFlag(), withVHostFlag(), fromVHostFlag())...),
		Action: func(c *cli.Context) error {
			share, err := shareOf(c)
			if err != nil {
				return err
			}
			if base.ShouldPrompt(c) {
				question := fmt.Sprintf("topic %s of vhost %s would be unshared, which stops its consumers in vhost %s",
					share.Topic, share.Owner, share.Taker)
				if ok, err := base.ConfirmRemoval(c, []string{question}); !ok {
					return err
				}
			}
			return changeShare(c, share, api.EndShare)
		},
	}
}

func topicSharesCommand() *cli.Command {
	return &cli.Command{
		Name: "shares", Usage: "list the topics that virtual hosts share",
		Description: `Examples:
  balsa topic shares`,
		Flags: base.APIFlags(base.OutputFlag()),
		Action: func(c *cli.Context) error {
			all, err := base.CallAPI(c, func(client api.Client) ([]api.Share, error) {
				return client.Shares(c.Context)
			})
			if err != nil {
				return err
			}

			var rows [][]string
			for _, s := range all {
				rows = append(rows, []string{s.Owner, s.Topic, s.Taker, cmp.Or(s.As, "(not taken)")})
			}
			return base.Show(c, all, []string{"OWNER", "TOPIC", "SHARED WITH", "AS"}, rows)
		},
	}
}

// takenTopics returns the names that the command's virtual host has given to shared topics. It is empty for Apache
// Kafka, for an older broker, and without Describe on the virtual host.
func takenTopics(ctx context.Context, c *cli.Context, client api.Client) map[string]bool {
	shares, _ := client.Shares(ctx)
	if len(shares) == 0 {
		return nil
	}

	user, _ := client.WhoAmI(ctx)
	taken := map[string]bool{}
	for _, s := range shares {
		if s.Taker == cmp.Or(user.Home, base.EnteredVHost(c)) {
			taken[s.As] = true
		}
	}
	return taken
}

// shareOf returns the share that a command line names. One flag names the other side, and --vhost this one.
func shareOf(c *cli.Context) (api.Share, error) {
	with, from := c.String("with-vhost"), c.String("from-vhost")
	switch {
	case c.NArg() != 1:
		return api.Share{}, base.Usagef("name one topic")
	case (with == "") == (from == ""):
		return api.Share{}, base.Usagef("name the other side: --with-vhost for the reader, --from-vhost for the owner")
	}

	own := c.String("vhost")
	share := api.Share{Owner: cmp.Or(from, own), Topic: c.Args().First(), Taker: cmp.Or(with, own), As: c.String("as")}
	return share, nil
}

func changeShare(c *cli.Context, s api.Share, change api.ShareChange) error {
	dryRun := c.Bool("dry-run")
	err := base.WithAPI(c, func(client api.Client) error { return client.ChangeShare(c.Context, s, change, dryRun) })
	if err != nil {
		return err
	}

	status := "offered to " + s.Taker
	switch {
	case change == api.EndShare:
		status = "unshared"
	case change == api.TakeShare:
		status = "taken as " + s.As
	case s.As != "":
		status = fmt.Sprintf("shared with %s as %s", s.Taker, s.As)
	}
	if dryRun {
		status = "would be " + status
	}

	result := struct {
		api.Share
		Status string `json:"status"`
	}{s, status}
	return base.ShowLine(c, result, "%s: %s", s.Topic, status)
}
