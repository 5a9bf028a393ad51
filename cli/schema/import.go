package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/schema/store"
)

func importCommand() *cli.Command {
	return &cli.Command{
		Name: "import", Usage: "add the schemas of an export, with their IDs and versions", ArgsUsage: "FILE",
		Description: `FILE is the output of balsa schema export, or - for standard input. If an ID or a version already
has another schema, or a subject is read-only and the file sets no mode for it, nothing is imported.
The settings, modes and soft deletions in the file apply to existing subjects
too. Afterwards, the command reads the registry and compares it with the file.

During the import, its subjects are in the mode IMPORT and refuse other new versions. If the command is interrupted, run
it again.

Examples:
  balsa schema import schemas.json --dry-run
  balsa schema import schemas.json`,
		Flags: flags(base.RemovalFlags()...),
		Action: func(c *cli.Context) error {
			wanted, err := loadArchive(c)
			if errors.Is(err, base.ErrInterrupted) {
				return err
			}
			if err != nil {
				return base.Usagef("%s: %v", fileName(c.Args().First()), err)
			}
			return base.WithRegistry(c, func(registry *sr.Client) error {
				return (&importer{c: c, registry: registry, wanted: wanted}).run()
			})
		},
	}
}

// configMembers lists the settings that the registry stores or refuses. It silently ignores any other.
var configMembers = []string{
	levelKey, policyKey, normalizeKey, "alias", "compatibilityGroup", "defaultMetadata", "overrideMetadata",
	"defaultRuleSet", "overrideRuleSet",
}

func loadArchive(c *cli.Context) (*archive, error) {
	content, err := base.ReadDocument(c, c.Args().First())
	if err != nil {
		return nil, err
	}
	var a archive
	if err := base.DecodeDocument(content, &a); err != nil {
		return nil, fmt.Errorf("this is not the output of balsa schema export: %w", err)
	}
	ignored := map[string]bool{}
	for _, s := range a.Settings {
		for name := range s.Config {
			if !slices.Contains(configMembers, name) {
				ignored[name] = true
				delete(s.Config, name)
			}
		}
	}
	if len(ignored) > 0 {
		base.Notef(c, "warning: Balsa lacks these settings, which are skipped: %s",
			base.ShortList(base.SortedKeys(ignored)))
	}
	return &a, a.prepare()
}

// importer makes a registry contain an archive. It keeps no state between runs: each plans from what it finds.
type importer struct {
	c        *cli.Context
	registry *sr.Client
	wanted   *archive
}

func (m *importer) plan() (*plan, error) {
	var scopes []string
	for _, s := range m.wanted.Settings {
		scopes = append(scopes, s.Subject)
	}
	for _, v := range m.wanted.Versions {
		scopes = append(scopes, v.Subject)
	}
	present, err := readOwnArchive(m.c.Context, m.registry, scopes...)
	if err != nil {
		return nil, err
	}
	return newPlan(m.wanted, present), nil
}

func (m *importer) run() error {
	p, err := m.plan()
	if err != nil {
		return err
	}
	if len(p.conflicts) > 0 {
		return fmt.Errorf("nothing was imported: %s", base.ShortList(p.conflicts))
	}
	if ok, err := base.ConfirmEffects(m.c, p.effects...); !ok {
		return err
	}
	outcome := "would be imported"
	if !m.c.Bool("dry-run") {
		outcome = "imported"
		if err := m.apply(p); err != nil {
			return err
		}
	}
	imported, changed := len(m.wanted.Versions)-p.unchanged, len(p.configs)+len(p.modes)
	result := map[string]any{
		"versions": imported, "unchanged": p.unchanged, "settings": changed, "dry_run": m.c.Bool("dry-run"),
	}
	return base.ShowLine(m.c, result, "%s and %s %s; %s already present",
		humanize.Plural(imported, "version"), humanize.Plural(changed, "setting"), outcome,
		humanize.Plural(p.unchanged, "version"))
}

// apply executes a plan, and verifies the result.
func (m *importer) apply(p *plan) error {
	if err := m.reserveIDs(p); err != nil {
		return m.stopped(err)
	}
	opened := map[string]bool{}
	err := m.write(p, opened)
	// Subjects must not stay in the mode IMPORT after a failure or an interruption.
	if err = cmp.Or(err, m.restoreModes(p, opened)); err != nil {
		return m.stopped(err)
	}
	for _, subject := range slices.Backward(base.SortedKeys(p.modes)) { // The global mode comes last.
		err := writeMode(m.c.Context, m.registry, subject, p.modes[subject])
		if err = m.skipRefusal(settings{Subject: subject}, err); err != nil {
			return m.stopped(err)
		}
	}
	left, err := m.plan()
	if err != nil {
		return m.stopped(err)
	}
	if len(left.newGUIDs) > 0 {
		base.Notef(m.c, "warning: records that name these versions by GUID cannot be decoded, because their GUIDs "+
			"have changed: %s", base.ShortList(left.newGUIDs))
	}
	if differences := left.differences(); len(differences) > 0 {
		return fmt.Errorf("the import is incomplete: %s", base.ShortList(differences))
	}
	return nil
}

// reserveIDs keeps the producers of other subjects from receiving an ID that the import has not reached yet.
func (m *importer) reserveIDs(p *plan) error {
	highest := map[string]int{}
	for _, v := range p.add {
		context := cmp.Or(store.ParseSubject(v.Subject, "").Context, ".")
		highest[context] = max(highest[context], v.ID)
	}
	for context, id := range highest {
		path := pathOf("/contexts", ":"+context+":") + "/balsa/highest-id"
		if err := m.registry.Do(m.c.Context, http.MethodPut, path, map[string]int{"id": id}, nil); err != nil {
			return err
		}
	}
	return nil
}

func (m *importer) stopped(err error) error {
	err = cmp.Or(context.Cause(m.c.Context), base.RegistryError(err))
	return base.Errorf(base.ExitCode(err), "the import has stopped, and can be repeated: %w", err)
}

// write adds and deletes the versions, and sets the configs. It notes in opened which subjects it has set to IMPORT.
func (m *importer) write(p *plan, opened map[string]bool) error {
	ctx := m.c.Context
	open := func(subject string) error {
		if opened[subject] {
			return nil
		}
		opened[subject] = true // Even a request that fails may take effect.
		return writeMode(ctx, m.registry, subject, modeImport)
	}
	change := func(v version, method, path string, body any) error {
		if err := open(v.Subject); err != nil {
			return err
		}
		return m.skipRefusal(v, m.registry.Do(ctx, method, path, body, nil))
	}
	for i, v := range p.add {
		if i > 0 && i%1000 == 0 {
			base.Notef(m.c, "%d of %d versions sent", i, len(p.add))
		}
		v.GUID, v.Deleted = "", false
		if err := change(v, http.MethodPost, pathOf("/subjects", v.Subject)+"/versions", v); err != nil {
			return err
		}
	}
	for _, v := range slices.Backward(p.remove) { // Referrers come first.
		if err := optional(change(v, http.MethodDelete, versionPath(v.Subject, v.Version), nil)); err != nil {
			return err
		}
	}
	// Configs come last, so that normalization and default metadata cannot change the imported schemas.
	for _, s := range p.configs {
		if mode := p.oldModes[s.Subject]; mode != "" && mode != modeReadWrite {
			if err := open(s.Subject); err != nil {
				return err
			}
		}
		if err := m.skipRefusal(s, s.writeConfig(ctx, m.registry)); err != nil {
			return err
		}
	}
	return nil
}

// skipRefusal prints why the registry refuses one entry, so that the others are still imported. The verification then
// fails.
func (m *importer) skipRefusal(entry fmt.Stringer, err error) error {
	if !hasStatus(err, http.StatusConflict, http.StatusUnprocessableEntity, http.StatusRequestEntityTooLarge) {
		return err
	}
	base.Notef(m.c, "%s", base.OneLine(fmt.Sprintf("%s: %v", entry, err)))
	return nil
}

func (m *importer) restoreModes(p *plan, opened map[string]bool) error {
	for _, subject := range base.SortedKeys(opened) {
		if err := writeMode(context.WithoutCancel(m.c.Context), m.registry, subject, p.oldModes[subject]); err != nil {
			return err
		}
	}
	return nil
}
