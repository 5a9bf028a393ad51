package schema

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

func deleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Usage: "delete a subject, or one of its versions", ArgsUsage: "SUBJECT",
		Description: `By default the deletion is soft: consumers can still read the schemas by their IDs. After
--permanent, records that use them cannot be decoded, unless another subject has the same schemas. A version that
another schema references cannot be deleted.

` + base.RemovalHelp + ` --permanent needs --yes even in a script.

Examples:
  balsa schema delete orders-value --version 3
  balsa schema delete test-value --permanent --yes`,
		Flags: flags(base.RemovalFlags(
			versionFlag("delete only this `VERSION`: a number or latest"),
			&cli.BoolFlag{Name: "permanent", Usage: "also remove the schemas and their IDs"},
			&cli.BoolFlag{Name: "if-exists", Usage: "succeed if there is nothing to delete"},
		)...),
		Action: func(c *cli.Context) error {
			number, err := versionOf(c)
			if err != nil {
				return err
			}
			d := &deletion{
				Subject: c.Args().First(), Versions: []int{}, Permanent: c.Bool("permanent"), DryRun: c.Bool("dry-run"),
				only: number,
			}
			return base.WithRegistry(c, func(registry *sr.Client) error { return d.run(c, registry) })
		},
	}
}

// deletion is the plan and the result of balsa schema delete.
type deletion struct {
	Subject   string `json:"subject"`
	Versions  []int  `json:"versions"`
	Permanent bool   `json:"permanent"`
	DryRun    bool   `json:"dry_run"`
	only      int    // the one version to delete, or 0
}

func (d *deletion) String() string {
	if len(d.Versions) == 1 {
		return fmt.Sprintf("version %d of %s", d.Versions[0], d.Subject)
	}
	return humanize.Plural(len(d.Versions), "version") + " of " + d.Subject
}

func (d *deletion) run(c *cli.Context, registry *sr.Client) error {
	err := base.RegistryError(d.plan(c.Context, registry))
	if base.ExitCode(err) == base.ExitNotFound && c.Bool("if-exists") {
		return base.ShowLine(c, d, "%s: nothing to delete", d.Subject)
	}
	if err != nil {
		return err
	}
	ok, how := true, "soft-deleted"
	if d.Permanent {
		how = "deleted permanently"
	}
	switch effect := fmt.Sprintf("%s would be %s", d, how); {
	case d.DryRun:
		return d.preview(c, registry, effect)
	case d.Permanent:
		ok, err = base.RequireConsent(c, effect+", so existing records may become unreadable")
	case base.ShouldPrompt(c):
		ok, err = base.ConfirmRemoval(c, []string{effect})
	}
	if !ok {
		return err
	}
	if err := d.send(c.Context, registry, sr.SoftDelete); err != nil {
		return err
	}
	if d.Permanent {
		if err := d.send(c.Context, registry, sr.HardDelete); err != nil {
			return fmt.Errorf("%s: soft-deleted, but the permanent deletion failed: %w", d, err)
		}
	}
	return base.ShowLine(c, d, "%s: %s", d, how)
}

// plan finds the versions. It replaces "latest" with a number, so that a repeated request deletes nothing else.
func (d *deletion) plan(ctx context.Context, registry *sr.Client) error {
	live, all, err := readNumbers(ctx, registry, d.Subject, d.Permanent)
	if _, _, found := serde.SplitVersion(d.Subject); found && serde.NotFound(err) {
		return base.Errorf(base.ExitNotFound, "there is no subject %q; --version selects a version", d.Subject)
	}
	if err != nil {
		return err
	}
	if d.only == serde.Latest {
		if len(live) == 0 {
			return base.Errorf(base.ExitNotFound, "%s has no latest version, because all are deleted", d.Subject)
		}
		d.only = live[len(live)-1]
	}
	if d.only != 0 {
		if !slices.Contains(all, d.only) {
			return base.Errorf(base.ExitNotFound, "%s has no version %d", d.Subject, d.only)
		}
		all = []int{d.only}
	}
	d.Versions = all
	return nil
}

// preview shows the effect of a dry run. The registry cannot validate a deletion, so it warns about references.
func (d *deletion) preview(c *cli.Context, registry *sr.Client, effect string) error {
	for _, n := range d.Versions {
		var ids []int
		err := registry.Do(c.Context, http.MethodGet, versionPath(d.Subject, n)+"/referencedby", nil, &ids)
		if err = optional(err); err != nil {
			return err
		}
		if len(ids) > 0 {
			base.Notef(c, "warning: version %d cannot be deleted while these schema IDs reference it: %s",
				n, humanize.Ints(ids))
		}
	}
	return base.ShowLine(c, d, "%s", effect)
}

// send deletes the versions. They may be deleted already, even by an earlier attempt whose response was lost.
func (d *deletion) send(ctx context.Context, registry *sr.Client, how sr.DeleteHow) (err error) {
	if d.only != 0 {
		err = registry.DeleteSchema(ctx, d.Subject, d.only, how)
	} else {
		_, err = registry.DeleteSubject(ctx, d.Subject, how)
	}
	if !serde.NotFound(err) {
		return err
	}
	left, readErr := registry.SubjectVersions(withDeleted(ctx, how == sr.HardDelete), d.Subject)
	if serde.NotFound(readErr) || (readErr == nil && d.only != 0 && !slices.Contains(left, d.only)) {
		return nil
	}
	return err
}
