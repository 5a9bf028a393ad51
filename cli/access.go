package cli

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

// connector is how a command reaches brokers: where they are, whom it trusts, and who it is.
type connector struct {
	seeds []string
	conf  *clientconf.Config
	tls   *tls.Config // nil: connections are not encrypted
}

// connectFlag is a flag of accessFlags. Some commands have one of the same name that means something else: a quota is for a --user.
type connectFlag struct{ *cli.StringFlag }

// connectFlags say how to reach brokers. They are part of every command that talks to them.
func connectFlags() []cli.Flag {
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

// withConnectFlags adds accessFlags to a command's own flags, but for those whose name the command uses itself.
func withConnectFlags(own []cli.Flag) []cli.Flag {
	out := own
	for _, f := range connectFlags() {
		if findFlag(own, f.Names()[0]) == nil {
			out = append(out, f)
		}
	}
	return out
}

// connectFlagValue is the value of one of accessFlags.
func connectFlagValue(c *cli.Context, name string) string {
	if _, ours := findFlag(c.Command.Flags, name).(*connectFlag); !ours {
		return ""
	}
	return c.String(name)
}

// connectorCache keeps the access of a running command, so that a password is asked for once.
type connectorCache struct {
	once      sync.Once
	connector *connector
	err       error
}

const connectorKey = "access"

// connectorOf reads the flags, the environment and the file that they name.
func connectorOf(c *cli.Context) (*connector, error) {
	o := c.App.Metadata[connectorKey].(*connectorCache)
	o.once.Do(func() {
		given := c.StringSlice("brokers")
		if _, one := findFlag(c.Command.Flags, "brokers").(*cli.StringFlag); one && c.String("brokers") != "" {
			given = []string{c.String("brokers")}
		}
		o.connector, o.err = newConnector(connectorOptions{
			brokers: given, config: connectFlagValue(c, "client-config"), user: connectFlagValue(c, "user"), passwordFile: connectFlagValue(c, "password-file"),
			caFile: connectFlagValue(c, "ca-file"), askPassword: func(user string) (string, error) { return askPassword(c, user) },
		})
	})
	return o.connector, o.err
}

type connectorOptions struct {
	brokers                            []string // values of --brokers, each a list
	config, user, passwordFile, caFile string
	askPassword                        func(user string) (password string, err error)
}

func newConnector(o connectorOptions) (*connector, error) {
	a := &connector{conf: &clientconf.Config{}}
	if o.config != "" {
		var err error
		if a.conf, err = clientconf.Read(o.config); err != nil {
			return nil, usagef("--client-config: %v", err)
		}
	}
	brokers := o.brokers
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
		return nil, usagef("%v", err)
	}
	return a, nil
}

// applyFlags puts the flags over the file. A user without more goes over TLS, so that a password is never sent in plain text by accident.
func (a *connector) applyFlags(o connectorOptions) error {
	conf := a.conf
	if o.caFile != "" {
		conf.CA = clientconf.PEM{Setting: "--ca-file", Path: o.caFile}
	}
	if o.user != "" && o.user != conf.User {
		conf.User, conf.Password = o.user, ""
		if conf.Mechanism == "OAUTHBEARER" {
			conf.Mechanism = ""
		}
	}
	encrypted := conf.Encrypted() || o.caFile != "" || o.user != "" && conf.Protocol == ""
	switch login := conf.LogsIn() || o.user != ""; {
	case login && encrypted:
		conf.Protocol = "SASL_SSL"
	case login:
		conf.Protocol = "SASL_PLAINTEXT"
	case encrypted:
		conf.Protocol = "SSL"
	}
	if !conf.LogsIn() {
		if o.passwordFile != "" {
			return usagef("--password-file: whose password is it? --user says so")
		}
		return nil
	}
	if conf.Mechanism == "OAUTHBEARER" {
		if conf.TokenFile == "" {
			return usagef("OAUTHBEARER needs a token; sasl.oauthbearer.token.endpoint.url=file:///path names a file that has it")
		}
		_, err := conf.Token()
		return asUsage("sasl.oauthbearer.token.endpoint.url", err)
	}
	return a.loadPassword(o)
}

func (a *connector) loadPassword(o connectorOptions) (err error) {
	switch {
	case a.conf.User == "":
		return usagef("the login has no user; --user names one, or sasl.jaas.config or sasl.username in the file of --client-config")
	case o.passwordFile != "":
		a.conf.Password, err = clientconf.Secret(o.passwordFile)
		return asUsage("--password-file", err)
	case a.conf.Password == "":
		a.conf.Password, err = o.askPassword(a.conf.User)
	}
	return err
}

func asUsage(what string, err error) error {
	if err == nil {
		return nil
	}
	return usagef("%s: %v", what, err)
}

// kafkaOptions are the options of a Kafka client.
func (a *connector) kafkaOptions() []kgo.Opt {
	opts := []kgo.Opt{kgo.SeedBrokers(a.seeds...)}
	if m := a.conf.SASL(); len(m) > 0 {
		opts = append(opts, kgo.SASL(m...))
	}
	return opts
}

// tlsFor is how to encrypt a connection to an address, or nil.
func (a *connector) tlsFor(address string) *tls.Config {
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
