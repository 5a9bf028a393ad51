// Package mirror implements balsa mirror, which copies another cluster into this one.
package mirror

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/units"
)

// Command returns balsa mirror.
func Command() *cli.Command {
	group := &cli.Command{
		Name: "mirror", Usage: "copy a Kafka or Balsa cluster with the same offsets, or move in from RabbitMQ",
		Description: `A mirror copies records, topic settings, group offsets and ACLs from a source cluster into the
cluster at --brokers. Its topics are read-only until they are promoted. To migrate, run check, create, verify and
promote in this order. For a standby cluster, leave the mirror running until you need failover or reverse.

A mirror of RabbitMQ moves the messages of its queues. Run check, create, status --wait and delete.
Cancel moves them back.`,
		Subcommands: []*cli.Command{
			checkCommand(), createCommand(), listCommand(), statusCommand(), verifyCommand(), promoteCommand(),
			cancelCommand(), failoverCommand(), reverseCommand(), resetCommand(), rescueCommand(), alterCommand(),
			pauseCommand(), resumeCommand(), deleteCommand(),
		},
	}

	ofRabbitMQ := map[string]cli.ActionFunc{
		"status": moveStatus, "cancel": moveBack, "delete": deleteMove,
		"pause": controlMove(api.PauseLinks, "paused"), "resume": controlMove(api.ResumeLinks, "resumed"),
	}
	for _, command := range group.Subcommands {
		if !slices.Contains([]string{"check", "create", "list"}, command.Name) {
			command.Action = byKind(command.Action, ofRabbitMQ[command.Name])
		}
	}
	return group
}

// sourceHelp is a paragraph in the help of the commands that name a source.
const sourceHelp = `If the source requires authentication, write its client properties, including bootstrap.servers,
into the file MIRROR.properties in the directory balsa.mirror.dir on every broker, and omit --from. The brokers connect
to the source; this command does not.`

// patternFlags maps the flags that take patterns to the settings that they stand for.
var patternFlags = []struct{ flag, setting, usage string }{
	{"topics", config.MirrorTopicsInclude, "copy only the topics that match a regular expression in `PATTERN,...`"},
	{"exclude-topics", config.MirrorTopicsExclude, "do not copy the topics that match `PATTERN,...`"},
	{"groups", config.MirrorGroupsInclude, "copy only the offsets of the groups that match `PATTERN,...`"},
	{"exclude-groups", config.MirrorGroupsExclude, "do not copy the offsets of the groups that match `PATTERN,...`"},
}

// renamingFlags maps the flags that decide about the names of a new mirror's copies to their settings.
var renamingFlags = []struct{ flag, setting, usage string }{
	{"into-vhost", config.MirrorVHost, "copy into the virtual host `VHOST`"},
	{"from-vhost", config.MirrorSourceVHost, "copy only what `VHOST` has in a Balsa or RabbitMQ source"},
	{"user-prefix", config.MirrorUserPrefix, "put `PREFIX` before the user names in the ACLs that a vhost receives"},
}

// creationFlags is settingFlags for the commands that describe a new mirror.
func creationFlags(own ...cli.Flag) []cli.Flag {
	var flags []cli.Flag
	for _, f := range renamingFlags {
		flags = append(flags, &cli.StringFlag{Name: f.flag, Usage: f.usage})
	}
	return settingFlags(slices.Concat(flags, moveFlags(), own)...)
}

// settingFlags returns the flags that settingsOf reads, followed by a command's own flags.
func settingFlags(own ...cli.Flag) []cli.Flag {
	flags := []cli.Flag{&cli.StringFlag{Name: "from", Usage: "brokers of the source: `HOST:PORT,...`"}}
	for _, p := range patternFlags {
		flags = append(flags, &cli.StringSliceFlag{Name: p.flag, Usage: p.usage})
	}
	flags = append(flags,
		&cli.IntFlag{
			Name: "replication-factor", Aliases: []string{"r"}, DefaultText: "that of this cluster",
			Usage: "`N` replicas for each new copy",
		},
		&cli.StringFlag{Name: "throttle", Usage: "limit each broker to `BYTES` per second, such as 50MB"},
		base.ConfigFlag("set `KEY=VALUE`, such as security.protocol=SSL"),
	)
	return base.APIFlags(append(append(flags, own...), base.OutputFlag())...)
}

// settingsOf returns the settings of a mirror that the flags give. A flag overrides --config.
func settingsOf(c *cli.Context) (map[string]string, error) {
	pairs, err := base.KeyValues("config", c.StringSlice("config"))
	if err != nil {
		return nil, err
	}
	settings := map[string]string{}
	for _, pair := range pairs {
		settings[pair[0]] = pair[1]
	}
	if c.IsSet("from") {
		settings[config.MirrorBootstrap] = c.String("from")
	}
	for _, p := range patternFlags {
		if c.IsSet(p.flag) {
			settings[p.setting] = strings.Join(c.StringSlice(p.flag), ",")
		}
	}
	for _, f := range renamingFlags {
		if c.IsSet(f.flag) {
			settings[f.setting] = c.String(f.flag)
		}
	}
	if c.IsSet("exclude-topics") { // The flag adds to the default, so that it never makes the mirror copy more.
		settings[config.MirrorTopicsExclude] += "," + defaultOf(config.MirrorTopicsExclude)
	}
	if c.IsSet("accept") {
		settings[config.MirrorAccepted] = strings.Join(c.StringSlice("accept"), ",")
	}
	if c.IsSet("replication-factor") {
		settings[config.MirrorFactor] = strconv.Itoa(c.Int("replication-factor"))
	}
	if c.IsSet("throttle") {
		rate, err := units.Size(c.String("throttle"))
		if err != nil {
			return nil, base.AsUsage("--throttle", err)
		}
		settings[config.MirrorThrottledRate] = strconv.FormatInt(rate, 10)
	}
	// An unknown setting may be known to a newer broker. A secret is refused before it is sent anywhere.
	for _, name := range base.SortedKeys(settings) {
		if err := config.ValidateMirror(map[string]string{name: settings[name]}); err != nil && !isUnknown(err) {
			return nil, base.Usagef("%v", err)
		}
	}
	return settings, nil
}

func defaultOf(name string) string {
	all := config.MirrorSettings()
	return all[slices.IndexFunc(all, func(s *config.Setting) bool { return s.Name == name })].Default
}

// topicsFlag returns --topics for a command that acts on some of a mirror's topics.
func topicsFlag() cli.Flag {
	return &cli.StringSliceFlag{
		Name:  "topics",
		Usage: "only the topics that match a regular expression in `PATTERN,...`",
		Action: func(c *cli.Context, _ []string) error {
			if strings.Trim(topicsOf(c), ", ") == "" {
				return base.Usagef("--topics is empty; check whether a shell variable is unset")
			}
			_, err := config.CompilePatterns(topicsOf(c))
			return base.AsUsage("--topics", err)
		},
	}
}

// topicsOf returns the patterns of --topics, or "" for all topics.
func topicsOf(c *cli.Context) string { return strings.Join(c.StringSlice("topics"), ",") }

// suggest returns the command line of a mirror command for the same mirror and cluster.
func suggest(c *cli.Context, verb string, flags ...string) string {
	return humanize.Command(formatter(c), "mirror "+verb, []string{c.Args().First()}, flags...)
}

// formatter is base.CommandFormatter, and also repeats --http.
func formatter(c *cli.Context) func(string) string {
	complete := base.CommandFormatter(c)
	if address := c.String("http"); address != "" {
		return func(command string) string { return complete(command) + " --http " + humanize.Shell(address) }
	}
	return complete
}

// change applies an action to the mirror that the command names.
func change(c *cli.Context, client api.Client, do api.MirrorAction, with api.MirrorChange) (*api.MirrorResult, error) {
	result, err := client.ChangeMirror(c.Context, c.Args().First(), do, with)
	return result, classify(err)
}

// topicsText returns a text such as "2 topics (orders, payments)".
func topicsText(topics []string) string {
	if len(topics) == 0 {
		return "no topic"
	}
	return fmt.Sprintf("%s (%s)", humanize.Plural(len(topics), "topic"), base.ShortList(topics))
}

// classify gives the refusal of a mirror route its exit code.
func classify(err error) error {
	switch {
	case api.HasStatus(err, http.StatusBadRequest):
		return base.WithCode(base.ExitUsage, err)
	case api.HasStatus(err, http.StatusNotFound): // base.WithAPI replaces the error of a broker without the route.
		return base.WithCode(base.ExitNotFound, err)
	case api.HasStatus(err, http.StatusServiceUnavailable):
		return base.WithCode(base.ExitUnreachable, err)
	}
	return err
}

// isTemporary reports whether a command that waits should repeat a failed request.
func isTemporary(err error) bool {
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		// A status request fails with 409 while the cluster has no controller.
		return refusal.Status >= http.StatusInternalServerError || refusal.Status == http.StatusConflict
	}
	return base.ExitCode(err) == base.ExitUnreachable
}

func isUnknown(err error) bool {
	invalid, ok := errors.AsType[*config.Error](err)
	return ok && invalid.Unknown
}
