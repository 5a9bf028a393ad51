package base

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/service/auth/clientconf"
)

// Connector holds the addresses, TLS configuration and credentials with which a command connects to brokers.
type Connector struct {
	seeds     []string
	noSeeds   error             // why seeds is empty; only --http works then
	byDefault bool              // the user gave no address
	routes    map[string]string // the local address for each one that a broker of this container advertises
	clientID  string
	entered   string // see EnterVHost
	conf      *clientconf.Config
	tls       *tls.Config // nil if connections are not encrypted

	warnings io.Writer // may be nil
	warned   sync.Once
	contacts contacts
	idle     idleClients
}

// connectFlag marks a flag from ConnectFlags. Some commands define their own flag with the same name and another
// meaning, such as --user of balsa quota.
type connectFlag struct{ *cli.StringFlag }

// ConnectFlags returns the flags for connecting to brokers.
func ConnectFlags() []cli.Flag {
	return []cli.Flag{
		brokersFlag(),
		&connectFlag{&cli.StringFlag{
			Name: "profile", Usage: "connect as saved in `PROFILE`; see balsa profile --help [$BALSA_PROFILE]",
		}},
		&connectFlag{&cli.StringFlag{
			Name:  "client-config",
			Usage: "`FILE` with properties of the Java client or librdkafka, as for TLS [$BALSA_CLIENT_CONFIG]",
		}},
		&cli.StringSliceFlag{
			Name: "client-property", Aliases: []string{"X"}, KeepSpace: true,
			Usage: "set `PROPERTY=VALUE`, as in the --client-config file",
		},
		&connectFlag{&cli.StringFlag{Name: "user", Usage: "authenticate as `USER`"}},
		&connectFlag{&cli.StringFlag{
			Name: "password-file", Usage: "`FILE` with the password; without it, the command prompts for one",
		}},
		&connectFlag{&cli.StringFlag{
			Name: "ca-file", Usage: "PEM `FILE` with the CA that signed the brokers' certificates",
		}},
	}
}

// WithConnectFlags appends ConnectFlags to a command's own flags, except those whose names the command already uses.
func WithConnectFlags(own []cli.Flag) []cli.Flag {
	out := own
	for i, f := range ConnectFlags() {
		if FindFlag(own, connectFlagNames()[i]) == nil {
			out = append(out, f)
		}
	}
	return out
}

// connectFlagNames returns the name of each of the ConnectFlags.
var connectFlagNames = sync.OnceValue(func() (names []string) {
	for _, f := range ConnectFlags() {
		names = append(names, f.Names()[0])
	}
	return names
})

// connectFlagValue returns the value of a connection flag, or "" if the command uses that name for another purpose.
func connectFlagValue(c *cli.Context, name string) string {
	if _, ours := FindFlag(c.Command.Flags, name).(*connectFlag); !ours {
		return ""
	}
	return c.String(name)
}

// GivenConnectFlags returns the names of the connection flags that are set, except those that the command uses for
// another purpose.
func GivenConnectFlags(c *cli.Context) (names []string) {
	for _, flag := range ConnectFlags() {
		name := flag.Names()[0]
		_, ambiguous := flag.(*connectFlag)
		if c.IsSet(name) && (!ambiguous || connectFlagValue(c, name) != "") {
			names = append(names, name)
		}
	}
	return names
}

// connectorCache holds the Connector of a running command, so that the command prompts for a password only once.
type connectorCache struct {
	once      sync.Once
	connector *Connector
	err       error
	entered   string // see EnterVHost

	targetOnce sync.Once
	target     Target
	targetErr  error
}

const connectorKey = "connector"

// NewMetadata returns the initial value for cli.App.Metadata. ConnectorOf caches its result there.
func NewMetadata() map[string]any { return map[string]any{connectorKey: &connectorCache{}} }

// ConnectorOf returns the Connector that the flags, the environment and the profile describe. The first call also
// sets the flags that client properties stand for.
func ConnectorOf(c *cli.Context) (*Connector, error) {
	o := c.App.Metadata[connectorKey].(*connectorCache)
	o.once.Do(func() {
		var target Target
		if target, o.err = targetOf(c); o.err != nil {
			return
		}
		target.announce(c)
		o.connector, o.err = NewConnector(target.ConnectorOptions)
		switch {
		case o.err == nil:
			o.connector.warnings = c.App.ErrWriter
			o.connector.ApplyProperties(c)
			if o.connector.byDefault && !target.OneBroker {
				o.connector.findContainerBrokers(c.Context)
			}
		case target.Profile != "":
			o.err = fmt.Errorf("profile %s: %w", target.Profile, o.err)
		}
	})
	return o.connector, o.err
}

type ConnectorOptions struct {
	Brokers                            []string // the values of --brokers; each is a comma-separated list
	Config, User, PasswordFile, CaFile string
	AskPassword                        func(user string) (password string, err error)
	Properties                         []string // NAME=VALUE; they override the file in Config

	needsAddress bool   // The credentials of a profile must not go to the default address.
	bypassed     string // the user's selected profile, if it does not apply
}

func NewConnector(o ConnectorOptions) (*Connector, error) {
	conf, err := o.readConfig()
	if err != nil {
		return nil, err
	}
	a := &Connector{conf: conf}
	brokers, source := o.Brokers, "--brokers"
	if len(brokers) == 0 && a.conf.Brokers != "" {
		brokers, source = []string{a.conf.Brokers}, "bootstrap.servers"
		if o.Config != "" && !o.hasProperty("bootstrap.servers", "metadata.broker.list") {
			source += " in " + o.Config
		}
	}
	noAddress := strings.Trim(strings.Join(brokers, ""), ", ") == ""
	if noAddress && o.needsAddress {
		return nil, Usagef("a profile needs --brokers, or a --client-config file with bootstrap.servers")
	}
	if err := a.applyFlags(o); err != nil {
		return nil, err
	}
	if noAddress && o.bypassed != "" { // The user may mean either that cluster or the local one.
		a.noSeeds = Usagef("the connection options turn profile %s off, but name no Kafka address; "+
			"add --profile or --brokers", o.bypassed)
	} else if a.seeds, err = a.seedBrokers(brokers); err != nil {
		return nil, AsUsage(source, err)
	}
	a.byDefault = noAddress && a.noSeeds == nil
	if a.tls, err = a.conf.TLS(); err != nil {
		return nil, Usagef("%v", err)
	}
	return a, nil
}

func (o ConnectorOptions) readConfig() (*clientconf.Config, error) {
	source, properties := "--client-config", o.Properties
	switch {
	case len(properties) == 0:
	case o.Config != "":
		source += " with -X"
	case o.User != "": // as in applyFlags, unless a later property sets another protocol
		source = "-X"
		properties = append([]string{"security.protocol=SASL_SSL"}, properties...)
	default:
		source = "-X"
	}
	conf, err := clientconf.Read(o.Config, properties...)
	return conf, AsUsage(source, err)
}

// applyFlags overrides the configuration file with the flags. If no protocol is configured, --user implies TLS, so that
// a password is never sent in plain text by accident.
func (a *Connector) applyFlags(o ConnectorOptions) error {
	conf := a.conf
	if o.CaFile != "" {
		conf.CA = clientconf.PEM{Setting: "--ca-file", Path: o.CaFile}
	}
	if o.User != "" && o.User != conf.User {
		password := conf.Password
		conf.User, conf.Password = o.User, ""
		if o.hasProperty("sasl.password") && !o.hasProperty("sasl.username") {
			conf.Password = password
		}
		if !conf.UsesPassword() {
			conf.Mechanism = ""
		}
	}
	encrypted := conf.Encrypted() || o.CaFile != "" || o.User != "" && conf.Protocol == ""
	switch login := conf.LogsIn() || o.User != ""; {
	case login && encrypted:
		conf.Protocol = "SASL_SSL"
	case login:
		conf.Protocol = "SASL_PLAINTEXT"
	case encrypted:
		conf.Protocol = "SSL"
	}
	if !conf.LogsIn() {
		if o.PasswordFile != "" {
			return Usagef("--password-file needs --user")
		}
		return nil
	}
	if conf.Mechanism == "OAUTHBEARER" {
		if err := conf.CheckToken(); err != nil {
			return Usagef("%v", err)
		}
	}
	if !conf.UsesPassword() {
		return nil
	}
	return a.loadPassword(o)
}

func (a *Connector) loadPassword(o ConnectorOptions) (err error) {
	switch {
	case a.conf.User == "":
		return Usagef("no user is configured; use --user, or set sasl.jaas.config or sasl.username in the " +
			"--client-config file")
	case o.PasswordFile != "":
		a.conf.Password, err = clientconf.Secret(o.PasswordFile)
		return AsUsage("--password-file", err)
	case a.conf.Password == "":
		a.conf.Password, err = o.AskPassword(a.conf.User)
	}
	return err
}

func AsUsage(what string, err error) error {
	if err == nil {
		return nil
	}
	return Usagef("%s: %v", what, err)
}

// kafkaOptions returns the seed brokers and SASL options for a Kafka client.
func (a *Connector) kafkaOptions() []kgo.Opt {
	opts := []kgo.Opt{kgo.SeedBrokers(a.seeds...)}
	if m := a.conf.SASL(); len(m) > 0 {
		opts = append(opts, kgo.SASL(m...))
	}
	return opts
}

// tlsFor returns the TLS configuration for an address, or nil if connections are not encrypted.
func (a *Connector) tlsFor(address string) *tls.Config {
	if a.tls == nil {
		return nil
	}
	t := a.tls.Clone()
	t.ServerName, _, _ = net.SplitHostPort(address)
	return t
}
