package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

func yesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do it without a question"}
}

// requireConsent asks a person for consent. Without a terminal it fails unless --yes is given.
func requireConsent(c *cli.Context, what string) (bool, error) {
	if c.Bool("yes") {
		return true, nil
	}
	if !isTerminal(c.App.Reader) {
		return false, usagef("%s; --yes does it, as nobody can be asked here. Nothing was changed", what)
	}
	return confirmRemoval(c, []string{what})
}

// selectTopics returns the topics that the arguments name. It asks for consent if a pattern selected them, except in a dry run. Without consent it returns
// none.
func selectTopics(c *cli.Context, args []string, what string) (topics []string, err error) {
	names, err := newTopicSelector(args, c.Bool("regex"))
	if err != nil || !names.hasPatterns() {
		return args, err
	}
	err = withAdmin(c, func(ctx context.Context, adm operations.Client) error {
		topics, err = names.resolve(ctx, adm.Kafka)
		return err
	})
	if err != nil || c.Bool("dry-run") {
		return topics, err
	}
	ok, err := requireConsent(c, selectedTopicsText(topics, what))
	if !ok {
		return nil, err
	}
	return topics, err
}

func selectedTopicsText(topics []string, what string) string {
	return fmt.Sprintf("%s %s: %s", words.Plural(len(topics), "topic"), what, strings.Join(topics, " "))
}

// warnTwoReplicas warns that a partition with two replicas needs both, since they elect a leader by majority. In Kafka one is enough.
func warnTwoReplicas(ctx context.Context, c *cli.Context, adm operations.Client, what string) {
	v, err := operations.ViewNodes(ctx, adm)
	if err != nil || !slices.ContainsFunc(v.Nodes, func(n operations.Node) bool { return n.Version != "" }) {
		return // only Balsa's brokers report a version
	}
	fmt.Fprintf(c.App.ErrWriter, "balsa: warning: with two replicas, %s stops when one of their brokers fails, because a majority must agree; three survive that\n", what)
}
