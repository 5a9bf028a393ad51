package schema

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/twmb/franz-go/pkg/sr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/service/auth/clientconf"
	"github.com/balsa-broker/balsa/service/schema/serde"
)

// archiveFormat is the version of the format of exports.
const archiveFormat = 1

// globalContext holds the settings that all contexts inherit.
const globalContext = ":.__GLOBAL:"

// archive is the content of a registry.
type archive struct {
	Format   int        `json:"balsa_schema_export"`
	Settings []settings `json:"settings"`
	Versions []version  `json:"versions"`
}

// readArchive reads a whole registry. It uses only the oldest routes of the API, which all registries have. No route
// lists the subjects that have settings but no versions, so the caller may name some.
func readArchive(ctx context.Context, registry *sr.Client, scopes ...string) (*archive, error) {
	subjects, err := readSubjects(ctx, registry, true)
	if err != nil {
		return nil, err
	}
	a := &archive{Format: archiveFormat}
	a.Versions, err = collect(ctx, subjects, func(ctx context.Context, subject string) ([]version, error) {
		versions, err := selection{deleted: true}.read(ctx, registry, subject)
		if len(versions) > 0 && versions[0].Subject != subject {
			err = fmt.Errorf("%s cannot be read while it is an alias of %s", subject, versions[0].Subject)
		}
		return versions, err
	})
	if err != nil {
		return nil, err
	}
	return a, a.readSettings(ctx, registry, slices.Concat(scopes, subjects))
}

// readOwnArchive is readArchive for Balsa's registry, which usually needs no request for each subject.
func readOwnArchive(ctx context.Context, registry *sr.Client, scopes ...string) (*archive, error) {
	versions, err := readAll(ctx, registry, sr.ShowDeleted)
	if err != nil {
		return readArchive(ctx, registry, scopes...)
	}

	// An older broker ignores the parameter withSettingsOnly, and lists all subjects.
	withSettingsOnly := sr.RawParams(url.Values{"withSettingsOnly": {"true"}})
	configured, err := registry.Subjects(sr.WithParams(ctx, sr.ShowDeleted, allContexts, withSettingsOnly))
	if err != nil {
		return nil, err
	}
	listed := map[string]bool{}
	for _, v := range versions {
		listed[v.Subject] = true
	}
	unlisted := slices.DeleteFunc(slices.Clone(scopes), func(scope string) bool { return listed[scope] })
	a := &archive{Format: archiveFormat, Versions: versions}
	if err := a.readSettings(ctx, registry, slices.Concat(unlisted, configured)); err != nil {
		return nil, err
	}

	// An alias hides its own versions from other requests, which readArchive reports.
	if slices.ContainsFunc(a.Settings, func(s settings) bool { return listed[s.Subject] && s.Config["alias"] != nil }) {
		return readArchive(ctx, registry, scopes...)
	}
	return a, nil
}

// readSettings adds the settings of the scopes, of the contexts of the archive's versions, and of the registry.
func (a *archive) readSettings(ctx context.Context, registry *sr.Client, scopes []string) (err error) {
	scopes = append(scopes, "")
	for _, v := range a.Versions {
		if prefix := serde.ContextOf(v.Subject); prefix != "" {
			scopes = append(scopes, prefix, globalContext)
		}
	}
	slices.Sort(scopes)
	a.Settings, err = collect(ctx, slices.Compact(scopes), func(ctx context.Context, scope string) ([]settings, error) {
		s, err := readSettings(ctx, registry, scope)
		if len(s.Config) == 0 && s.Mode == "" {
			return nil, err
		}
		return []settings{s}, err
	})
	return err
}

func exportCommand() *cli.Command {
	return &cli.Command{
		Name: "export", Usage: "print all schemas and their settings as JSON, for balsa schema import",
		Description: `The export has the IDs, versions, references and metadata of all subjects that you may read, in
all contexts and including soft-deleted versions. It lacks the settings of subjects that have no versions.

--from reads any registry with Confluent's API. The credentials for the brokers are never sent to it.

Examples:
  balsa schema export > schemas.json
  balsa schema export --from http://registry:8081 | balsa schema import -
  balsa schema export --from https://apicurio/apis/ccompat/v7 --from-user ann > schemas.json`,
		Flags: flags(
			&cli.StringFlag{Name: "from", Usage: "export the registry at this `URL` instead of Balsa's"},
			&cli.StringFlag{Name: "from-user", Usage: "`LOGIN` or API key for --from"},
			&cli.StringFlag{
				Name: "from-password-file", Usage: "`FILE` with its password; without it, the command prompts for one",
			},
			&cli.StringFlag{Name: "from-token-file", Usage: "`FILE` with a bearer token for --from"},
			&cli.StringFlag{Name: "from-ca-file", Usage: "PEM `FILE` with the CA that signed the certificate of --from"},
		),
		Action: export,
	}
}

func export(c *cli.Context) error {
	if c.IsSet("from") {
		return exportFrom(c)
	}
	for _, flag := range []string{"from-user", "from-password-file", "from-token-file", "from-ca-file"} {
		if c.IsSet(flag) {
			return base.Usagef("--%s needs --from", flag)
		}
	}
	return base.WithRegistry(c, func(registry *sr.Client) error {
		err := printArchive(c, registry)
		if err == nil {
			warnAboutTopic(c, registry)
		}
		return err
	})
}

func printArchive(c *cli.Context, registry *sr.Client) error {
	read := readOwnArchive
	if c.IsSet("from") {
		read = readArchive
	}
	a, err := read(c.Context, registry)
	if err != nil {
		return err
	}
	if err := base.PrintJSON(c.App.Writer, a); err != nil {
		return err
	}
	fmt.Fprintf(c.App.ErrWriter, "%s exported\n", humanize.Plural(len(a.Versions), "version"))
	return nil
}

func exportFrom(c *cli.Context) error {
	from, err := url.Parse(c.String("from"))
	if err != nil || from.Host == "" || (from.Scheme != "http" && from.Scheme != "https") {
		return base.Usagef("--from must be a URL such as https://registry:8081") // The value may hold a password.
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	defer transport.CloseIdleConnections()
	transport.MaxIdleConnsPerHost = parallelRequests
	var conf clientconf.Config
	if c.IsSet("from-ca-file") {
		conf.CA = clientconf.PEM{Setting: "--from-ca-file", Path: c.String("from-ca-file")}
	}
	if transport.TLSClientConfig, err = conf.ForcedTLS(); err != nil {
		return base.Usagef("%v", err)
	}
	login, err := loginOptions(c, from.User)
	if err != nil {
		return err
	}
	if len(login) > 0 && from.Scheme == "http" {
		base.Notef(c, "warning: the credentials for --from are sent without encryption")
	}
	from.User = nil
	err = base.RegistryError(printArchive(c, serde.NewClient(transport, from.String(), c.Duration("timeout"), login...)))
	switch _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); {
	case untrusted:
		return base.Errorf(base.ExitRefused, "%s: %w; --from-ca-file names the CA", from, err)
	case errors.Is(err, base.ErrNoRegistry):
		return fmt.Errorf("there is no schema registry at %s; Balsa's path is /registry, and Apicurio's is "+
			"/apis/ccompat/v7", from)
	case base.ExitCode(err) == base.ExitRefused && len(login) == 0:
		return fmt.Errorf("%s: %w; use --from-user or --from-token-file", from, err)
	case err != nil:
		return fmt.Errorf("%s: %w", from, err)
	}
	return nil
}

// loginOptions returns the credentials for --from. The flags override those in the URL.
func loginOptions(c *cli.Context, inURL *url.Userinfo) (_ []sr.ClientOpt, err error) {
	if c.IsSet("from-user") {
		inURL = url.User(c.String("from-user"))
	}
	user := inURL.Username()
	password, known := inURL.Password()
	switch {
	case user == "" && c.IsSet("from-password-file"):
		return nil, base.Usagef("--from-password-file needs --from-user")
	case user != "" && c.IsSet("from-token-file"):
		return nil, base.Usagef("--from-token-file cannot be combined with a user")
	case c.IsSet("from-token-file"):
		token, err := clientconf.Secret(c.String("from-token-file"))
		return []sr.ClientOpt{sr.BearerToken(token)}, base.AsUsage("--from-token-file", err)
	case user == "":
		return nil, nil
	case c.IsSet("from-password-file"):
		password, err = clientconf.Secret(c.String("from-password-file"))
		err = base.AsUsage("--from-password-file", err)
	case !known:
		password, err = base.AskSecret(c, "Password for "+user, "the password is missing; use --from-password-file")
	}
	return []sr.ClientOpt{sr.BasicAuth(user, password)}, err
}
