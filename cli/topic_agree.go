package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/operations"
)

func yesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do it without a question"}
}

// agreed asks a person for consent. Without a terminal it fails unless --yes is given.
func agreed(c *cli.Context, what string) (bool, error) {
	if c.Bool("yes") {
		return true, nil
	}
	if !isTerminal(c.App.Reader) {
		return false, usagef("%s; --yes does it, as nobody can be asked here. Nothing was changed", what)
	}
	return askToRemove(c, []string{what})
}

// chosenTopics returns the topics that the arguments name. It asks for consent if a pattern selected them, except in a dry run. Without consent it returns
// none.
func chosenTopics(c *cli.Context, args []string, what string) (topics []string, err error) {
	names, err := newTopicNames(args, c.Bool("regex"))
	if err != nil || !names.hasPatterns() {
		return args, err
	}
	err = withBoth(c, func(ctx context.Context, adm adminClient) error {
		topics, err = names.resolve(ctx, adm.Kafka)
		return err
	})
	if err != nil || c.Bool("dry-run") {
		return topics, err
	}
	ok, err := agreed(c, selectedTopicsText(topics, what))
	if !ok {
		return nil, err
	}
	return topics, err
}

func selectedTopicsText(topics []string, what string) string {
	return fmt.Sprintf("%s %s: %s", plural(len(topics), "topic"), what, strings.Join(topics, " "))
}

// warnOfTwoReplicas warns that a partition with two replicas needs both, since they elect a leader by majority. In Kafka one is enough.
func warnOfTwoReplicas(ctx context.Context, c *cli.Context, adm adminClient, what string) {
	v, err := operations.ViewNodes(ctx, adm)
	if err != nil || !slices.ContainsFunc(v.Nodes, func(n operations.Node) bool { return n.Version != "" }) {
		return // only Balsa's brokers report a version
	}
	fmt.Fprintf(c.App.ErrWriter, "balsa: warning: with two replicas, %s stops when one of their brokers fails, because a majority must agree; three survive that\n", what)
}
