package schema

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

func registerCommand() *cli.Command {
	return &cli.Command{
		Name: "register", Usage: "add a schema as the next version of a subject", ArgsUsage: "SUBJECT [FILE]",
		Description: `For the values of a topic, SUBJECT is TOPIC-value, and for its keys TOPIC-key. FILE is an Avro
schema (.avsc), a Protobuf file (.proto) or a JSON schema. Without FILE, the command reads standard input.

The schema must be compatible with earlier versions; see balsa schema config. If the subject already has the schema,
nothing changes.

If the schema uses another file, register that file first, and add --reference. IMPORT is the full name of the Avro
type, the path in the Protobuf import, or the URL in $ref. The default version is the latest.

Examples:
  balsa schema register orders-value order.avsc
  echo '{"id":7}' | balsa produce orders --value-schema latest
  balsa consume orders --decode
  echo '"string"' | balsa schema register orders-key
  balsa schema register money shop/money.proto
  balsa schema register carts-value cart.proto -r shop/money.proto=money:1`,
		Flags:  fileFlags(base.OutputFlag()),
		Action: withSchema(register),
	}
}

// withSchema returns an action that reads the schema file, and then connects.
func withSchema(f func(context.Context, *cli.Context, *sr.Client, sr.Schema) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		s, err := readSchema(c)
		if err != nil {
			return err
		}
		ctx := c.Context
		if c.Bool("normalize") {
			ctx = sr.WithParams(ctx, sr.Normalize)
		}
		err = base.WithRegistry(c, func(registry *sr.Client) error { return f(ctx, c, registry, s) })
		if e, ok := errors.AsType[*sr.ResponseError](err); ok && e.ErrorCode == sr.ErrInvalidSchema.Code {
			return base.Usagef("%s: %v", fileName(c.Args().Get(1)), err)
		}
		for _, warning := range serde.Unchecked(s) {
			base.Notef(c, "warning: when Balsa encodes a value, %s", base.OneLine(warning))
		}
		return err
	}
}

func register(ctx context.Context, c *cli.Context, registry *sr.Client, s sr.Schema) error {
	subject := c.Args().First()
	before, err := registry.LookupSchema(ctx, subject, s)
	if err != nil && !serde.NotFound(err) {
		return err
	}
	v := version{Subject: subject}
	if err := registry.Do(ctx, http.MethodPost, pathOf("/subjects", subject)+"/versions", s, &v); err != nil {
		return err
	}
	created, outcome := before.ID != v.ID, "registered as"
	if !created {
		v.Version, outcome = before.Version, "already registered as"
	}
	result := map[string]any{
		"subject": subject, "version": v.Version, "id": v.ID, "schemaType": s.Type, "created": created,
	}
	return base.ShowLine(c, result, "%s: %s version %d, ID %d (%s)", subject, outcome, v.Version, v.ID, s.Type)
}

// warnIfEmpty points out a subject that may be mistyped, where the registry accepts any name.
func warnIfEmpty(c *cli.Context, registry *sr.Client, subject string) {
	if _, err := registry.SubjectVersions(c.Context, subject); serde.NotFound(err) {
		base.Notef(c, "warning: the subject %q has no versions", subject)
	}
}

func checkCommand() *cli.Command {
	return &cli.Command{
		Name: "check", Usage: "check whether a schema is compatible, without registering it",
		ArgsUsage: "SUBJECT [FILE]",
		Description: `The arguments are those of balsa schema register. The exit code is 6 if the schema is
incompatible, and 2 if it is invalid.

Examples:
  balsa schema check orders-value order.avsc
  balsa schema check orders-value order.avsc --version 1`,
		Flags:  fileFlags(versionFlag("compare only with this `VERSION`: a number or latest"), base.OutputFlag()),
		Action: withSchema(check),
	}
}

func check(ctx context.Context, c *cli.Context, registry *sr.Client, s sr.Schema) error {
	const asOnRegistration = -2 // the client's number for the versions that the compatibility level selects
	subject := c.Args().First()
	number, err := versionOf(c)
	if err != nil {
		return err
	}
	ctx = sr.WithParams(ctx, sr.Verbose)
	verdict, err := registry.CheckCompatibility(ctx, subject, cmp.Or(number, asOnRegistration), s)
	if err != nil {
		return err
	}
	warnIfEmpty(c, registry, subject)
	result := map[string]any{
		"subject": subject, "compatible": verdict.Is, "reasons": append([]string{}, verdict.Messages...),
	}
	if verdict.Is {
		return base.ShowLine(c, result, "%s: compatible", subject)
	}
	err = base.ShowText(c, result, func(w io.Writer) error {
		for _, reason := range verdict.Messages {
			fmt.Fprintln(w, base.OneLine(reason))
		}
		return nil
	})
	return cmp.Or(err, base.Errorf(base.ExitUnhealthy, "the schema is not compatible with %s", subject))
}
