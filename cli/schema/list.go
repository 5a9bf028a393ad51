package schema

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/schema/format"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

func deletedFlag() cli.Flag {
	return &cli.BoolFlag{Name: "deleted", Usage: "include soft-deleted versions"}
}

func listCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Usage: "list subjects, or the versions of subjects", ArgsUsage: "[SUBJECT...]",
		Description: `Without SUBJECT, the command shows the latest version of each subject in all contexts.

Examples:
  balsa schema list
  balsa schema list orders-value --deleted`,
		Flags: flags(deletedFlag(), base.OutputFlag()),
		Action: func(c *cli.Context) error {
			return base.WithRegistry(c, func(registry *sr.Client) error { return list(c, registry) })
		},
	}
}

// summary is a version without its schema.
type summary struct {
	Subject string      `json:"subject"`
	Version int         `json:"version"`
	ID      int         `json:"id"`
	Type    format.Type `json:"schemaType"`
	Deleted bool        `json:"deleted"`
}

func (v version) summary() summary { return summary{v.Subject, v.Version, v.ID, v.Type, v.Deleted} }

// readSummaries reads the versions that the command lists.
func readSummaries(c *cli.Context, registry *sr.Client) (all []summary, err error) {
	subjects, wanted := c.Args().Slice(), selection{deleted: c.Bool("deleted"), latestOnly: c.NArg() == 0}
	if wanted.latestOnly && !wanted.deleted {
		if latest, err := readAll(c.Context, registry, sr.LatestOnly); err == nil {
			all = make([]summary, len(latest))
			for i, v := range latest {
				all[i] = v.summary()
			}
			return all, nil
		}
	}

	if wanted.latestOnly {
		if subjects, err = readSubjects(c.Context, registry, wanted.deleted); err != nil {
			return nil, err
		}
	}
	return collect(c.Context, subjects, func(ctx context.Context, subject string) (out []summary, _ error) {
		versions, err := wanted.read(ctx, registry, subject)
		if wanted.latestOnly && serde.NotFound(err) {
			return nil, nil // It was deleted just now.
		}
		for _, v := range versions {
			out = append(out, v.summary())
		}
		return out, err
	})
}

func list(c *cli.Context, registry *sr.Client) error {
	all, err := readSummaries(c, registry)
	if err != nil {
		return err
	}
	warnAboutTopic(c, registry)
	var rows [][]string
	for _, s := range all {
		number := strconv.Itoa(s.Version)
		if s.Deleted {
			number += " (deleted)"
		}
		rows = append(rows, []string{s.Subject, number, strconv.Itoa(s.ID), string(s.Type)})
	}
	return base.Show(c, all, []string{"SUBJECT", "VERSION", "ID", "TYPE"}, rows)
}

// warnAboutTopic warns if the registry is read-only or incomplete. A user may lack the permission to learn that.
func warnAboutTopic(c *cli.Context, registry *sr.Client) {
	status, err := readStatus(c.Context, registry)
	if err != nil {
		return
	}
	switch status.State {
	case api.RegistryForeign:
		base.Notef(c, "warning: the schemas are read-only, because the topic %s belongs to another registry; see "+
			"balsa schema adopt --help", status.Topic)
	case api.RegistryMirrored:
		base.Notef(c, "warning: the schemas are read-only while the topic %s is mirrored", status.Topic)
	}
	if status.Unreadable > 0 {
		base.Notef(c, "warning: schemas may be missing, because the topic %s has %s",
			status.Topic, humanize.Plural(status.Unreadable, "unreadable record"))
	}
}

func getCommand() *cli.Command {
	return &cli.Command{
		Name: "get", Usage: "print a schema", ArgsUsage: "[SUBJECT[:VERSION]]",
		Description: `The default version is the latest. -o json adds the ID, the references and the metadata.

Examples:
  balsa schema get orders-value
  balsa schema get orders-value:2 > order.avsc
  balsa schema get --id 7 -o json
  balsa schema get :.eu: --id 7  # the ID in the context .eu`,
		Flags: flags(versionFlag("print this `VERSION`: a number or latest"),
			&cli.StringFlag{Name: "id", Usage: "print the schema with this `ID` or GUID"},
			deletedFlag(), base.OutputFlag()),
		Action: get,
	}
}

func versionFlag(usage string) cli.Flag { return &cli.StringFlag{Name: "version", Usage: usage} }

// versionOf returns the value of --version, or 0 if it is not given.
func versionOf(c *cli.Context) (int, error) {
	switch n, err := strconv.ParseUint(c.String("version"), 10, 31); {
	case !c.IsSet("version"):
		return 0, nil
	case c.String("version") == "latest":
		return serde.Latest, nil
	case err == nil && n > 0:
		return int(n), nil
	}
	return 0, base.Usagef("--version must be a number from 1, or latest, not %q", c.String("version"))
}

func get(c *cli.Context) error {
	subject := c.Args().First()
	number, err := versionOf(c)
	if err != nil {
		return err
	}
	ctx, path := withDeleted(c.Context, c.Bool("deleted")), ""
	id, notNumber := strconv.ParseUint(c.String("id"), 10, 31)
	switch guid, notGUID := uuid.Parse(c.String("id")); {
	case !c.IsSet("id") && subject == "":
		return base.Usagef("schema get: name a SUBJECT, or use --id")
	case !c.IsSet("id"):
		if number == 0 {
			subject, number, _ = serde.SplitVersion(subject)
		}
		path = versionPath(subject, number)
	case number != 0:
		return base.Usagef("--id and --version cannot be combined")
	case notNumber == nil:
		ctx, path = sr.WithParams(ctx, sr.Subject(subject)), fmt.Sprint("/schemas/ids/", id)
	case notGUID == nil:
		id, path = 0, "/schemas/guids/"+guid.String()
	default:
		return base.Usagef("--id must be a number or a GUID, not %q", c.String("id"))
	}
	v := version{ID: int(id)}
	err = base.WithRegistry(c, func(registry *sr.Client) error {
		return registry.Do(ctx, http.MethodGet, path, nil, &v)
	})
	if err != nil {
		return err
	}
	v.Type = cmp.Or(v.Type, format.Avro)
	return base.ShowText(c, v, func(w io.Writer) error {
		text := v.Schema
		if indented := new(bytes.Buffer); json.Indent(indented, []byte(text), "", "  ") == nil {
			text = indented.String()
		}
		_, err := fmt.Fprintln(base.DataWriter(w), strings.TrimRight(text, "\n"))
		return err
	})
}
