package base

import (
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// RemovalHelp is a paragraph in the help of commands that use RemovalFlags.
const RemovalHelp = "On a terminal, the command shows what would be removed and asks for confirmation, unless --yes " +
	"is given. In a script it does not ask."

// RemovalFlags appends the common flags of commands that delete objects by name.
func RemovalFlags(own ...cli.Flag) []cli.Flag {
	return append(own, YesFlag(), DryRunFlag(), OutputFlag())
}

// ShouldPrompt reports whether a command that deletes objects by name must ask first. It asks only if a person can see
// the question and answer it.
func ShouldPrompt(c *cli.Context) bool {
	return !c.Bool("yes") && !c.Bool("dry-run") && IsTerminal(c.App.Reader) && IsTerminal(c.App.ErrWriter)
}

// ConfirmRemoval lists what would be removed and asks for confirmation. If the list is empty, it returns true without
// asking, so that the command continues and reports which objects do not exist.
func ConfirmRemoval(c *cli.Context, lines []string) (bool, error) {
	if len(lines) == 0 {
		return true, nil
	}
	for _, line := range lines {
		fmt.Fprintln(c.App.ErrWriter, OneLine(line))
	}
	return ConfirmOn(c, c.App.ErrWriter, "Continue?")
}

// Contents counts what an object holds. Counts that do not apply, or that are not known, are nil.
type Contents struct {
	// ID tells the object from an earlier one of the same name, if it has one.
	ID string `json:"-"`

	Topics    *int64 `json:"topics,omitempty"`
	Users     *int64 `json:"users,omitempty"`
	Groups    *int64 `json:"groups,omitempty"`
	Queues    *int64 `json:"queues,omitempty"`
	Exchanges *int64 `json:"exchanges,omitempty"`
	Messages  *int64 `json:"messages,omitempty"`
	Records   *int64 `json:"records,omitempty"`
	Consumers *int64 `json:"consumers,omitempty"`
	Bindings  *int64 `json:"bindings,omitempty"`
	Offsets   *int64 `json:"offsets,omitempty"`
	// Affected names the queues to which a policy applies. They lose its settings, but are not removed.
	Affected []string `json:"applies_to,omitempty"`
	// Shares end with the object.
	Shares []api.Share `json:"shares,omitempty"`
}

// Text formats the counts as " (3 messages, 1 consumer)". It returns "" if no count is known.
func (n Contents) Text() string {
	var parts []string
	for _, part := range []struct {
		count *int64
		noun  string
	}{
		{n.Topics, "topic"},
		{n.Users, "user"},
		{n.Groups, "group"},
		{n.Queues, "queue"},
		{n.Exchanges, "exchange"},
		{n.Messages, "message"},
		{n.Records, "record"},
		{n.Consumers, "consumer"},
		{n.Bindings, "binding"},
		{n.Offsets, "offset"},
	} {
		if part.count != nil {
			parts = append(parts, humanize.Plural(int(*part.count), part.noun))
		}
	}
	if len(n.Affected) > 0 {
		parts = append(parts, "it applies to "+humanize.Plural(len(n.Affected), "queue")+": "+ShortList(n.Affected))
	}
	if len(n.Shares) > 0 {
		var shares []string
		for _, s := range n.Shares {
			shares = append(shares, operations.ShareText(s))
		}
		parts = append(parts, "ending "+humanize.Plural(len(shares), "share")+": "+ShortList(shares))
	}
	if len(parts) == 0 {
		return ""
	}
	return " (" + strings.Join(parts, ", ") + ")"
}

func CountOf[T any](list []T) *int64 { return new(int64(len(list))) }
