package schema

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// Levels lists the compatibility levels.
var Levels = []string{
	"BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE",
}

const (
	modeReadWrite = "READWRITE"
	modeImport    = "IMPORT"

	levelKey     = "compatibilityLevel"
	policyKey    = "compatibilityPolicy"
	normalizeKey = "normalize"
)

// settings holds what is set for a subject, for a context such as ":.eu:", or globally if Subject is empty.
type settings struct {
	Subject string         `json:"subject,omitempty"`
	Config  map[string]any `json:"config,omitempty"` // as GET /config returns it
	Mode    string         `json:"mode,omitempty"`
}

func (s settings) String() string { return cmp.Or(s.Subject, "the registry") }

func readSettings(ctx context.Context, registry *sr.Client, subject string) (settings, error) {
	s := settings{Subject: subject}
	if err := optional(registry.Do(ctx, http.MethodGet, pathOf("/config", subject), nil, &s.Config)); err != nil {
		return s, err
	}
	maps.DeleteFunc(s.Config, func(_ string, value any) bool { return value == nil })
	err := registry.Do(ctx, http.MethodGet, pathOf("/mode", subject), nil, &s)
	return s, optional(err)
}

// writeConfig sets the members of s.Config, and keeps the others.
func (s settings) writeConfig(ctx context.Context, registry *sr.Client) error {
	if len(s.Config) == 0 {
		return nil
	}
	body := maps.Clone(s.Config)
	if level, ok := body[levelKey]; ok {
		body["compatibility"] = level
		delete(body, levelKey)
	}
	return registry.Do(ctx, http.MethodPut, pathOf("/config", s.Subject), body, nil)
}

// writeMode sets a mode, or removes it if it is empty. Without force, IMPORT would remove soft-deleted versions.
func writeMode(ctx context.Context, registry *sr.Client, subject, mode string) error {
	path := pathOf("/mode", subject)
	if mode == "" && subject != "" {
		return optional(registry.Do(ctx, http.MethodDelete, path, nil, nil))
	}
	body := settings{Mode: cmp.Or(mode, modeReadWrite)}
	return registry.Do(sr.WithParams(ctx, sr.Force), http.MethodPut, path, body, nil)
}

func configCommand() *cli.Command {
	return &cli.Command{
		Name: "config", Usage: "show or change the compatibility level and the mode", ArgsUsage: "[SUBJECT]",
		Description: `Without SUBJECT, the command applies to the defaults for subjects without a context. A SUBJECT
such as :.eu: stands for a context.

With BACKWARD, a new schema must be able to read the data of the previous version, so upgrade consumers first. FORWARD
is the reverse, FULL requires both, and NONE checks nothing. BACKWARD_TRANSITIVE, FORWARD_TRANSITIVE and FULL_TRANSITIVE
compare with all earlier versions.

Examples:
  balsa schema config orders-value
  balsa schema config orders-value --compatibility FULL
  balsa schema config notes-value --policy LENIENT
  balsa schema config --mode READONLY
  balsa schema config orders-value --reset`,
		Flags: flags(
			&cli.StringFlag{Name: "compatibility", Usage: "set the `COMPATIBILITY` level"},
			&cli.BoolFlag{
				Name: "normalize", Usage: "normalize all schemas on registration; --normalize=false turns this off",
			},
			&cli.StringFlag{
				Name:  "policy",
				Usage: "`STRICT|LENIENT`; LENIENT lets JSON schemas add optional properties to open objects",
			},
			&cli.StringFlag{
				Name: "mode", Usage: "set the `MODE`: READWRITE, READONLY, READONLY_OVERRIDE or IMPORT",
			},
			&cli.BoolFlag{Name: "reset", Usage: "remove all settings and the mode, so that the defaults apply"},
			base.OutputFlag(),
		),
		Action: config,
	}
}

// settingsOf returns the changes that the flags describe.
func settingsOf(c *cli.Context) (settings, error) {
	level, levelErr := choice(c, "compatibility", Levels...)
	policy, policyErr := choice(c, "policy", string(format.Strict), string(format.Lenient))
	mode, modeErr := choice(c, "mode", modeReadWrite, "READONLY", "READONLY_OVERRIDE", modeImport)
	s := settings{c.Args().First(), map[string]any{levelKey: level, policyKey: policy}, mode}
	maps.DeleteFunc(s.Config, func(_ string, value any) bool { return value == "" })
	if c.IsSet("normalize") {
		s.Config[normalizeKey] = c.Bool("normalize")
	}
	if c.Bool("reset") && (len(s.Config) > 0 || mode != "") {
		return s, base.Usagef("--reset cannot be combined with new settings")
	}
	return s, cmp.Or(levelErr, policyErr, modeErr)
}

func config(c *cli.Context) error {
	wanted, err := settingsOf(c)
	if err != nil {
		return err
	}
	return base.WithRegistry(c, func(registry *sr.Client) error {
		change := wanted.write
		if c.Bool("reset") {
			change = wanted.reset
		}
		if err := change(c.Context, registry); err != nil {
			return err
		}
		if wanted.Subject != serde.ContextOf(wanted.Subject) {
			warnIfEmpty(c, registry, wanted.Subject)
		}
		return showSettings(c, registry, wanted.Subject)
	})
}

// write sets a read-only mode last and any other mode first, because a read-only mode also protects the config.
func (s settings) write(ctx context.Context, registry *sr.Client) error {
	readOnly := strings.HasPrefix(s.Mode, "READONLY")
	if s.Mode != "" && !readOnly {
		if err := writeMode(ctx, registry, s.Subject, s.Mode); err != nil {
			return err
		}
	}
	if err := s.writeConfig(ctx, registry); err != nil || !readOnly {
		return err
	}
	return writeMode(ctx, registry, s.Subject, s.Mode)
}

func (s settings) reset(ctx context.Context, registry *sr.Client) error {
	if err := writeMode(ctx, registry, s.Subject, ""); err != nil {
		return err
	}
	return optional(registry.Do(ctx, http.MethodDelete, pathOf("/config", s.Subject), nil, nil))
}

// showSettings prints the settings that are in effect.
func showSettings(c *cli.Context, registry *sr.Client, subject string) error {
	s, err := readSettings(sr.WithParams(c.Context, sr.DefaultToGlobal), registry, subject)
	switch {
	case err != nil:
		return err
	case s.Mode == "":
		return base.ErrNoRegistry
	}
	result := map[string]any{
		"subject": subject, "compatibility": s.Config[levelKey], "normalize": s.Config[normalizeKey] == true,
		"policy": cmp.Or[any](s.Config[policyKey], format.Strict), "mode": s.Mode,
	}
	header, row := []string{"SUBJECT"}, []string{cmp.Or(subject, "(default)")}
	for _, name := range []string{"compatibility", "normalize", "policy", "mode"} {
		header, row = append(header, strings.ToUpper(name)), append(row, fmt.Sprint(result[name]))
	}
	return base.Show(c, result, header, [][]string{row})
}
