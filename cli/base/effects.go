package base

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/client/operations"
)

// ReportsEffects reports whether ConfirmEffects would show effects. If not, the caller need not look them up.
func ReportsEffects(c *cli.Context) bool { return !c.Bool("yes") || c.Bool("dry-run") }

// ConfirmEffects reports whether a command with the given destructive effects may continue. It asks at a terminal, and
// warns in a script or a dry run. The answer can take longer than --timeout, so later requests need a new context.
func ConfirmEffects(c *cli.Context, effects ...string) (bool, error) {
	if ShouldPrompt(c) {
		return ConfirmRemoval(c, effects)
	}
	if ReportsEffects(c) {
		WarnOfEffects(c, effects)
	}
	return true, nil
}

// WarnOfEffects prints destructive effects as warnings.
func WarnOfEffects(c *cli.Context, effects []string) {
	for _, effect := range effects {
		fmt.Fprintln(c.App.ErrWriter, "balsa: warning: "+OneLine(effect))
	}
}

// PreviewOrConfirm is ConfirmEffects for a request that brokers cannot validate without executing it. In a dry run, it
// prints the effect and returns false.
func PreviewOrConfirm(c *cli.Context, effect string) (bool, error) {
	if !c.Bool("dry-run") {
		return ConfirmEffects(c, effect)
	}
	if !c.Bool("local") {
		if _, err := ConnectorOf(c); err != nil {
			return false, err
		}
	}
	result := map[string]any{"dry_run": true, "effect": effect, "validated": false}
	return false, ShowText(c, result, func(w io.Writer) error {
		_, err := fmt.Fprintf(w,
			"without --dry-run, %s\nnothing was changed; the broker has not validated the request\n", OneLine(effect))
		return err
	})
}

// ConfirmSettings is ConfirmEffects for those changes of settings that can delete records.
func ConfirmSettings(c *cli.Context, targets []operations.ConfigTarget, changes []operations.SettingChange,
) (bool, error) {
	if !ReportsEffects(c) || !slices.ContainsFunc(changes, operations.AffectsRetention) {
		return true, nil
	}
	return ConfirmPreviewedEffects(c, func() (Preview, error) { return previewSettings(c, targets, changes) })
}

// MaxCountedTopics limits the topics whose records a preview counts, because each needs its own requests.
const MaxCountedTopics = 100

func previewSettings(c *cli.Context, targets []operations.ConfigTarget, changes []operations.SettingChange,
) (p Preview, err error) {
	err = WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		// A user may be allowed to change settings without reading them. Their values are then unknown.
		described, err := operations.DescribeConfigs(ctx, adm, targets)
		known := map[operations.ConfigTarget]operations.Described{}
		for _, d := range described {
			known[d.ConfigTarget] = d
		}
		onlyMissing := operations.NotFound(err) && !operations.Refused(err)
		for _, target := range targets {
			if d, ok := known[target]; ok || !onlyMissing {
				d.ConfigTarget = target
				if len(targets) <= MaxCountedTopics {
					p.Lines = append(p.Lines, d.CountedLosses(ctx, adm, changes, &p.Scope)...)
				} else {
					p.Lines = append(p.Lines, d.RecordLosses(changes)...)
				}
			}
		}
		return nil
	})
	return p, err
}
