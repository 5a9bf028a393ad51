package serve

import (
	"log/slog"
	"maps"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/container"
	"github.com/balsa-broker/balsa/cluster/trust"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// settingFlags lists the flags that are shorthands for a setting. They take precedence over --set, the environment and
// the file.
var settingFlags = []struct{ flag, setting, usage string }{
	{"node-id", "node.id", "this broker's ID `N`, unique in the cluster and permanent"},
	{"data-dir", "log.dirs", "data directory `DIR`"},
	{"kafka-listen", "listeners", "`[NAME://]HOST:PORT,...` for Kafka clients"},
	{"kafka-advertise", "advertised.listeners", "`[NAME://]HOST:PORT,...` advertised to clients, one per listener"},
	{"cluster-listen", "balsa.cluster.listen", "`HOST:PORT` for the traffic between brokers"},
	{"cluster-advertise", "balsa.cluster.advertise", "`HOST:PORT` advertised to other brokers"},
	{"gossip-listen", "balsa.gossip.listen", "`HOST:PORT` for membership gossip, TCP and UDP"},
	{"gossip-advertise", "balsa.gossip.advertise", "`HOST:PORT` advertised to other brokers"},
	{"amqp-listen", "balsa.amqp.listen", "`HOST:PORT` for AMQP clients, which may also use the Kafka listeners"},
	{"rocketmq-listen", "balsa.rocketmq.listen", "`HOST:PORT` of the name server for RocketMQ clients"},
	{"zeromq-listen", config.ZeroMQListen, "`HOST:PORT-PORT` that balsa zeromq bind may open"},
	{"http-listen", "balsa.http.listen", "`HOST:PORT` for the console, HTTP API, health checks and metrics"},
	{"schema-listen", "balsa.schema.listen", "`HOST:PORT` for the schema registry alone; --http-listen has it at /registry"},
	{"join", "balsa.join", "gossip `HOST:PORT,...` of brokers to join; retried forever"},
	{"bootstrap-expect", "balsa.bootstrap.expect", "bootstrap a new cluster once `N` brokers have joined"},
	{"rack", "broker.rack", "`NAME` of the rack or zone; replicas are spread over racks"},
	{"log-level", "balsa.log.level", "debug, info, warn or error"},
	{"log-format", "balsa.log.format", "text or json, on standard error"},
}

// configFlags returns --config-file and --set.
func configFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{Name: "config-file", Usage: "`FILE` of settings, in YAML or as Java properties", EnvVars: []string{"BALSA_CONFIG_FILE"}},
		&cli.StringSliceFlag{Name: "set", Usage: "`NAME=VALUE` of a setting"},
	}
}

// settings is the static configuration of one broker, and where it came from.
type settings struct {
	*config.Broker
	spellings
	image container.Container // zero outside the image
}

// loadSettings adds the defaults of the container image to staticSettings, and checks the combination.
func loadSettings(c *cli.Context) (settings, error) {
	static, err := staticSettings(c)
	if err != nil {
		return settings{}, err
	}
	if c.Command.Name == "serve" {
		useLogFormat(c, static[logFormat])
	}
	s := settings{spellings: spellingsOf(c, static)}
	if container.Inside() {
		image, err := container.Inspect()
		if err == nil {
			// The other commands may run beside the broker, which then has the ports.
			free := func(address string) bool { return c.Command.Name != "serve" || portIsFree(address) }
			image.DropSecurity = c.String("previous-security") == "drop"
			err = image.Apply(static, free)
		}
		if err != nil {
			return settings{}, base.Usagef("%v", err)
		}
		maps.Copy(s.spellings, image.Variables)
		s.image = *image
	}
	useIssuedCertificate(static)
	if s.Broker, err = config.NewBroker(static); err != nil {
		for _, note := range s.image.Notes { // An ignored variable may be the cause.
			if note.Level >= slog.LevelWarn {
				base.Notef(c, "warning: %s", note.Text)
			}
		}
		return settings{}, s.explain(base.Usagef("%v", err))
	}
	if c.IsSet("kafka-listen") && !strings.Contains(c.String("kafka-listen"), "://") {
		s.Broker = s.WithUnnamedListener()
	}
	return s, nil
}

// staticSettings merges the file, the environment, --set and the shorthand flags. Later sources take precedence.
func staticSettings(c *cli.Context) (map[string]string, error) {
	var file []byte
	if name := c.String("config-file"); name != "" {
		var err error
		if file, err = os.ReadFile(name); err != nil {
			return nil, base.Usagef("%s: %v", flagOrVariable("config-file", name), err)
		}
		if file, err = textfile.Document(file); err != nil {
			return nil, base.Usagef("%s %s: %v", flagOrVariable("config-file", name), name, err)
		}
	}
	secured := ""
	if _, ok := base.FindFlag(c.Command.Flags, "secure").(*cli.StringFlag); ok {
		secured = c.String("secure")
	}
	var own []string
	if trust.KeepsListeners(secured) {
		own, secured = []string{config.ClusterSecretSetting + "=" + secured}, ""
	}
	for _, f := range settingFlags {
		if !c.IsSet(f.flag) {
			continue
		}
		value := c.String(f.flag)
		switch f.flag {
		case "kafka-listen", "kafka-advertise":
			name := defaultListener
			if secured != "" {
				name = SecureListener
			}
			var err error
			if value, err = nameListeners(f.flag, value, name, own); err != nil {
				return nil, err
			}
		case "join", "data-dir", "rack":
			value = strings.TrimSpace(value)
		}
		// The flag's own value is checked alone first, so that the error can name the flag.
		if _, err := config.Load(nil, nil, []string{f.setting + "=" + value}); err != nil {
			return nil, base.Usagef("--%s: %s", f.flag, strings.TrimPrefix(err.Error(), "--set: "))
		}
		own = append(own, f.setting+"="+value)
	}
	static, err := config.Load(file, os.Environ(), append(c.StringSlice("set"), own...))
	if err != nil {
		return nil, base.Usagef("%v", err)
	}
	if secured != "" {
		err = ApplySecureDefaults(secured, static)
	}
	return static, err
}

const defaultListener = "PLAINTEXT"

// nameListeners gives the default name to a single unnamed listener. If there are several listeners, each must have a
// name. An unnamed advertised address gets the name of the only listener.
func nameListeners(flag, value, name string, own []string) (string, error) {
	parts := config.SplitList(value)
	if flag == "kafka-advertise" {
		for _, kv := range own {
			if list, ok := strings.CutPrefix(kv, "listeners="); ok && !strings.Contains(list, ",") {
				name, _, _ = strings.Cut(list, "://")
			}
		}
	}
	for i, p := range parts {
		if strings.Contains(p, "://") {
			continue
		}
		if len(parts) > 1 {
			return "", base.Usagef("--%s: with several listeners, each needs a name, as in NAME://%s", flag, p)
		}
		parts[i] = name + "://" + p
	}
	return strings.Join(parts, ","), nil
}

// ConfigCommands returns the subcommands of balsa config that read a broker's configuration without starting it.
func ConfigCommands() []*cli.Command {
	return []*cli.Command{
		configCheckCommand(),
		{
			Name: "show", Usage: "print a broker's settings from its file, environment and flags",
			Description: `With --all, it also prints the settings that have their default value.

Examples:
  balsa config show --config-file balsa.yaml
  balsa config show --all -o json`,
			Flags: append(serveFlags(),
				&cli.BoolFlag{Name: "all", Aliases: []string{"a"}, Usage: "include settings with their default value"},
				base.OutputFlag(),
			),
			Action: configShow,
		},
	}
}

func configShow(c *cli.Context) error {
	s, err := loadSettings(c)
	if err != nil {
		return err
	}
	type row struct {
		Name    string  `json:"name"`
		Value   *string `json:"value"` // null if unset and without a default
		Type    string  `json:"type"`
		Default bool    `json:"is_default"`
		Doc     string  `json:"doc"`
	}
	rows, table := []row{}, [][]string{}
	for _, e := range config.DescribeBroker(s.Broker) {
		r := row{Name: e.Name, Value: &e.Value, Type: e.Type.String(), Default: e.Source == config.SourceDefault, Doc: e.Doc}
		if (r.Default && !c.Bool("all")) || !e.Listed() {
			continue
		}
		value := e.Value
		if e.Null {
			r.Value, value = nil, "-"
		}
		if e.Sensitive && !e.Null {
			hidden := "[hidden]"
			r.Value, value = &hidden, hidden
		}
		source := "set"
		if r.Default {
			source = "default"
		}
		rows = append(rows, r)
		table = append(table, []string{e.Name, value, source})
	}
	return base.Show(c, rows, []string{"SETTING", "VALUE", "FROM"}, table)
}
