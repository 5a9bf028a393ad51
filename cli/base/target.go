package base

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// Target says which cluster a command talks to, and with which credentials.
type Target struct {
	ConnectorOptions
	Profile string // the name of the profile, or ""
	Direct  bool   // --http names a broker
	// OneBroker means that the command checks one broker, by default the local one. Only a flag selects another.
	OneBroker bool
}

// Resolve completes the values of the flags from a profile or from the environment, but never from both, because
// they may describe different clusters. For the same reason, only --profile combines a profile with another address.
func (t Target) Resolve() (Target, error) {
	if t.Profile != "" && t.Config != "" {
		return t, Usagef("--profile and --client-config cannot be combined; use -X to change single properties")
	}
	if t.Profile != "" {
		return t.withProfile(t.Profile)
	}
	byFlags := len(t.Brokers) > 0 || t.Config != "" || t.Direct || t.OneBroker
	brokers, config := os.Getenv("BALSA_BROKERS"), os.Getenv("BALSA_CLIENT_CONFIG")
	switch name := os.Getenv("BALSA_PROFILE"); {
	case byFlags:
	case brokers == "" && config == "":
		return t.withProfile(name)
	case name != "":
		return t, Usagef("BALSA_PROFILE is set together with BALSA_BROKERS or BALSA_CLIENT_CONFIG; unset one, or " +
			"use --profile")
	}
	if len(t.Brokers) == 0 && brokers != "" && !t.OneBroker {
		t.Brokers = []string{brokers}
	}
	t.Config = cmp.Or(t.Config, config)
	t.bypassed = os.Getenv("BALSA_PROFILE")
	if all, err := ReadProfiles(); err == nil { // A damaged file must not stop commands that use no profile.
		t.bypassed = cmp.Or(t.bypassed, all.Default)
	}
	return t, nil
}

// withProfile applies a profile. An empty name selects the default profile, if there is one.
func (t Target) withProfile(name string) (Target, error) {
	all, err := ReadProfiles()
	if err != nil {
		return t, err
	}
	t.Profile = cmp.Or(name, all.Default)
	if t.Profile == "" {
		return t, nil
	}
	p, err := all.Find(t.Profile)
	if err != nil {
		return t, Usagef("%v", err) // To a script, "not found" would mean the command's topic or group.
	}
	if len(t.Brokers) == 0 {
		t.Brokers = p.Brokers
	}
	t.Config, t.CaFile, t.needsAddress = p.ClientConfig, cmp.Or(t.CaFile, p.CAFile), true
	otherUser := (t.User != "" && t.User != p.User) || t.hasProperty("sasl.username", "sasl.jaas.config")
	if otherUser {
		return t, nil
	}
	t.User = p.User
	if !t.hasProperty("sasl.password") {
		t.PasswordFile = cmp.Or(t.PasswordFile, p.PasswordFile)
	}
	return t, nil
}

// hasProperty reports whether -X sets one of the named properties.
func (o ConnectorOptions) hasProperty(names ...string) bool {
	return slices.ContainsFunc(o.Properties, func(p string) bool {
		name, _, _ := strings.Cut(p, "=")
		return slices.Contains(names, strings.TrimSpace(name))
	})
}

// targetOf returns the resolved target of a command. It does not change while the command runs.
func targetOf(c *cli.Context) (Target, error) {
	cache, ok := c.App.Metadata[connectorKey].(*connectorCache)
	if !ok {
		return readTarget(c)
	}
	cache.targetOnce.Do(func() { cache.target, cache.targetErr = readTarget(c) })
	return cache.target, cache.targetErr
}

func readTarget(c *cli.Context) (Target, error) {
	t := Target{
		Profile: connectFlagValue(c, "profile"), Direct: c.IsSet("http"),
		Brokers: c.StringSlice("brokers"), Properties: c.StringSlice("client-property"),
		Config: connectFlagValue(c, "client-config"), CaFile: connectFlagValue(c, "ca-file"),
		User: connectFlagValue(c, "user"), PasswordFile: connectFlagValue(c, "password-file"),
		AskPassword: func(user string) (string, error) { return askPassword(c, user) },
	}
	if c.IsSet("profile") && t.Profile == "" {
		return t, Usagef("--profile is empty; check whether a shell variable is unset")
	}
	_, t.OneBroker = FindFlag(c.Command.Flags, "brokers").(*cli.StringFlag)
	if t.OneBroker && c.String("brokers") != "" {
		t.Brokers = []string{c.String("brokers")}
	}
	t, err := t.Resolve()
	if c.IsSet("client-config") && t.Profile == "" {
		t.Config = connectFlagValue(c, "client-config") // An empty value turns BALSA_CLIENT_CONFIG off.
	}
	return t, err
}

// ProfileName returns the name of the profile that a command uses, or "".
func ProfileName(c *cli.Context) string {
	if c.Command == nil || FindFlag(c.Command.Flags, "profile") == nil || c.Bool("local") {
		return ""
	}
	t, _ := targetOf(c) // ConnectorOf reports the error.
	return t.Profile
}

// NamesBrokers reports whether a flag, a variable or a profile selects the brokers.
func NamesBrokers(c *cli.Context) bool {
	t, _ := targetOf(c) // ConnectorOf reports the error.
	return len(t.Brokers) > 0 || t.Profile != ""
}

// ReachedByDefault reports whether a command without connection flags certainly connects to an address.
func ReachedByDefault(address string) bool {
	if address != DefaultBrokers {
		return false
	}
	t, err := Target{}.Resolve()
	return err == nil && t.Profile == "" && t.Config == "" && len(t.Brokers) == 0
}

// announce reports a choice of cluster that the command line does not show.
func (t Target) announce(c *cli.Context) {
	if given := c.StringSlice("brokers"); c.IsSet("brokers") &&
		((t.OneBroker && c.String("brokers") == "") || (!t.OneBroker && strings.Join(given, "") == "")) {
		Notef(c, "warning: --brokers is empty, so a default address applies; check whether a shell variable is unset")
	}
	switch {
	case t.bypassed != "" && t.OneBroker && !t.Direct && len(t.Brokers) == 0:
		Notef(c, "%s checks the local broker, not profile %s; see --profile", CommandPath(c), t.bypassed)
	case t.Profile == "" && os.Getenv("BALSA_PROFILE") != "":
		Notef(c, "BALSA_PROFILE does not apply, because the command has its own address or client file; see --profile")
	case t.Profile != "" && !c.IsSet("profile") && IsTerminal(c.App.ErrWriter):
		Notef(c, "using profile %s", t.Profile)
	}
}

// repeatConnectFlags formats the current connection flags for use in a suggested command. It omits secrets.
func repeatConnectFlags(c *cli.Context) string {
	var b strings.Builder
	add := func(flag, value string) {
		if value != "" {
			fmt.Fprintf(&b, " %s %s", flag, humanize.Shell(value))
		}
	}
	add("--vhost", EnteredVHost(c))
	add("--profile", ProfileName(c))
	add("--brokers", strings.Join(c.StringSlice("brokers"), ","))
	for _, name := range []string{"client-config", "user", "password-file", "ca-file"} {
		add("--"+name, connectFlagValue(c, name))
	}
	for _, property := range c.StringSlice("client-property") {
		name, _, _ := strings.Cut(property, "=")
		public := []string{"protocol", "mechanism", "mechanisms", "username", "location", "algorithm", "id"}
		if !slices.Contains(public, name[strings.LastIndexByte(name, '.')+1:]) {
			property = name + "=..."
		}
		add("-X", property)
	}
	return b.String()
}
