package base

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/clientconf"
)

// Connector is how a command reaches brokers: where they are, whom it trusts, and who it is.
type Connector struct {
	seeds []string
	conf  *clientconf.Config
	tls   *tls.Config // nil: connections are not encrypted
}

// connectFlag is a flag of accessFlags. Some commands have one of the same name that means something else: a quota is for a --user.
type connectFlag struct{ *cli.StringFlag }

// ConnectFlags say how to reach brokers. They are part of every command that talks to them.
func ConnectFlags() []cli.Flag {
	return []cli.Flag{
		brokersFlag(),
		&connectFlag{&cli.StringFlag{
			Name: "client-config", Usage: "`FILE` that says how to log in and whom to trust, with the names of Java's clients or librdkafka",
			EnvVars: []string{"BALSA_CLIENT_CONFIG"},
		}},
		&connectFlag{&cli.StringFlag{Name: "user", Usage: "log in as `USER`"}},
		&connectFlag{&cli.StringFlag{Name: "password-file", Usage: "`FILE` with the password; without one, a terminal is asked"}},
		&connectFlag{&cli.StringFlag{Name: "ca-file", Usage: "PEM `FILE` with the authority that signs the brokers' certificates"}},
	}
}

// WithConnectFlags adds accessFlags to a command's own flags, but for those whose name the command uses itself.
func WithConnectFlags(own []cli.Flag) []cli.Flag {
	out := own
	for _, f := range ConnectFlags() {
		if FindFlag(own, f.Names()[0]) == nil {
			out = append(out, f)
		}
	}
	return out
}

// connectFlagValue is the value of one of accessFlags.
func connectFlagValue(c *cli.Context, name string) string {
	if _, ours := FindFlag(c.Command.Flags, name).(*connectFlag); !ours {
		return ""
	}
	return c.String(name)
}

// connectorCache keeps the access of a running command, so that a password is asked for once.
type connectorCache struct {
	once      sync.Once
	connector *Connector
	err       error
}

const connectorKey = "connector"

// NewMetadata returns the Metadata of an App, in which ConnectorOf caches its result.
func NewMetadata() map[string]any { return map[string]any{connectorKey: &connectorCache{}} }

// ConnectorOf reads the flags, the environment and the file that they name.
func ConnectorOf(c *cli.Context) (*Connector, error) {
	o := c.App.Metadata[connectorKey].(*connectorCache)
	o.once.Do(func() {
		given := c.StringSlice("brokers")
		if _, one := FindFlag(c.Command.Flags, "brokers").(*cli.StringFlag); one && c.String("brokers") != "" {
			given = []string{c.String("brokers")}
		}
		o.connector, o.err = NewConnector(ConnectorOptions{
			Brokers: given, Config: connectFlagValue(c, "client-config"), User: connectFlagValue(c, "user"), PasswordFile: connectFlagValue(c, "password-file"),
			CaFile: connectFlagValue(c, "ca-file"), AskPassword: func(user string) (string, error) { return askPassword(c, user) },
		})
	})
	return o.connector, o.err
}

type ConnectorOptions struct {
	Brokers                            []string // values of --brokers, each a list
	Config, User, PasswordFile, CaFile string
	AskPassword                        func(user string) (password string, err error)
}

func NewConnector(o ConnectorOptions) (*Connector, error) {
	a := &Connector{conf: &clientconf.Config{}}
	if o.Config != "" {
		var err error
		if a.conf, err = clientconf.Read(o.Config); err != nil {
			return nil, Usagef("--client-config: %v", err)
		}
	}
	brokers := o.Brokers
	if len(brokers) == 0 && a.conf.Brokers != "" {
		brokers = []string{a.conf.Brokers}
	}
	var err error
	if a.seeds, err = seedBrokers(brokers); err != nil {
		return nil, err
	}
	if err := a.applyFlags(o); err != nil {
		return nil, err
	}
	if a.tls, err = a.conf.TLS(); err != nil {
		return nil, Usagef("%v", err)
	}
	return a, nil
}

// applyFlags puts the flags over the file. A user without more goes over TLS, so that a password is never sent in plain text by accident.
func (a *Connector) applyFlags(o ConnectorOptions) error {
	conf := a.conf
	if o.CaFile != "" {
		conf.CA = clientconf.PEM{Setting: "--ca-file", Path: o.CaFile}
	}
	if o.User != "" && o.User != conf.User {
		conf.User, conf.Password = o.User, ""
		if conf.Mechanism == "OAUTHBEARER" {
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
			return Usagef("--password-file: whose password is it? --user says so")
		}
		return nil
	}
	if conf.Mechanism == "OAUTHBEARER" {
		if conf.TokenFile == "" {
			return Usagef("OAUTHBEARER needs a token; sasl.oauthbearer.token.endpoint.url=file:///path names a file that has it")
		}
		_, err := conf.Token()
		return AsUsage("sasl.oauthbearer.token.endpoint.url", err)
	}
	return a.loadPassword(o)
}

func (a *Connector) loadPassword(o ConnectorOptions) (err error) {
	switch {
	case a.conf.User == "":
		return Usagef("the login has no user; --user names one, or sasl.jaas.config or sasl.username in the file of --client-config")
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

// kafkaOptions are the options of a Kafka client.
func (a *Connector) kafkaOptions() []kgo.Opt {
	opts := []kgo.Opt{kgo.SeedBrokers(a.seeds...)}
	if m := a.conf.SASL(); len(m) > 0 {
		opts = append(opts, kgo.SASL(m...))
	}
	return opts
}

// tlsFor is how to encrypt a connection to an address, or nil.
func (a *Connector) tlsFor(address string) *tls.Config {
	if a.tls == nil {
		return nil
	}
	t := a.tls.Clone()
	t.ServerName, _, _ = net.SplitHostPort(address)
	return t
}

// repeatConnectFlags are the flags to repeat in a command that reaches the same brokers.
func repeatConnectFlags(c *cli.Context) string {
	var b strings.Builder
	for _, name := range []string{"client-config", "user", "password-file", "ca-file"} {
		if v := connectFlagValue(c, name); v != "" && v != os.Getenv("BALSA_CLIENT_CONFIG") {
			fmt.Fprintf(&b, " --%s %s", name, v)
		}
	}
	return b.String()
}
