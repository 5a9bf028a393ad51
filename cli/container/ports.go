package container

import (
	"cmp"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/config"
)

const (
	listeners           = "listeners"
	advertisedListeners = "advertised.listeners"
	protocolMap         = "listener.security.protocol.map"
	anonymousAccess     = "balsa.console.anonymous.access"
)

// zeroMQPorts is the range that a single broker allows. It has none of the broker's own ports.
const zeroMQPorts = "0.0.0.0:5550-5599"

// ZeroMQAdvice says how to allow ZeroMQ ports where the defaults do not.
const ZeroMQAdvice = "to publish ZeroMQ ports of this container, set BALSA_ZEROMQ_LISTEN=" + zeroMQPorts +
	"; the default ports of the other protocols then open only with " + modeVariable + "=" + modeOpen +
	", which turns off a login that only a definitions file requires"

var (
	addressName = regexp.MustCompile(`^((advertised\.)?listeners|balsa\.(join|.*\.(listen|advertise|gateway\.port)))$`)
	// securityName also matches names that only Kafka's images have, such as ssl.keystore.filename and client.users.
	securityName = regexp.MustCompile(
		`(^|\.)(ssl|tls|sasl|jaas|security|authorizer|acl|users|passwords?|gossip\.keys|anonymous)(\.|$)`)
	securityValue   = regexp.MustCompile(`(?i)SSL|SASL`)
	securedListener = regexp.MustCompile(`(?i)(SSL|SASL)\w*://`)
)

func isAddress(name, _ string) bool { return name == protocolMap || addressName.MatchString(name) }

// isSecurity reports whether a setting shows that the user wants to restrict access, even if it does not achieve that.
func isSecurity(name, value string) bool {
	switch name {
	case listeners, "balsa.amqp.listen", "balsa.rocketmq.listen":
		return securityValue.MatchString(value)
	case protocolMap:
		return slices.ContainsFunc(config.SplitList(value), func(entry string) bool {
			listener, protocol, _ := strings.Cut(entry, ":")
			return listener != protocol && securityValue.MatchString(protocol) // SSL:SSL only repeats the default.
		})
	case anonymousAccess:
		return value != config.ConsoleEverywhere
	case "opts": // KAFKA_OPTS
		return strings.Contains(value, "java.security.auth.login.config")
	}
	return securityName.MatchString(name) && value != "" && !strings.EqualFold(value, "plaintext")
}

// firstSetting returns the name of the first setting that matches, or "".
func firstSetting(settings map[string]string, match func(name, value string) bool) string {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if match(name, settings[name]) {
			return name
		}
	}
	return ""
}

// ownSecurity returns the name under which the user configured security, or "".
func (c *Container) ownSecurity(static map[string]string) string {
	if c.env["BALSA_SECURE"] != "" {
		return "BALSA_SECURE"
	}
	return c.spelled(firstSetting(static, isSecurity))
}

// security returns the name under which the user configured security for Balsa or for Kafka, or "".
func (c *Container) security(static map[string]string) string {
	return cmp.Or(c.ownSecurity(static), c.firstOfKafka(restrictsClients), c.firstOfKafka(isSecurity))
}

// MayOpen reports whether ports that the user's settings do not mention may listen on all addresses.
func (c *Container) MayOpen(static map[string]string, wasSecured bool) bool {
	const closed = "ports without a configured address stay on 127.0.0.1, where publishing does not reach them"
	const advice = modeVariable + "=open opens them"
	security, password := c.security(static), c.password(static)
	address := c.spelled(firstSetting(static, isAddress))
	level := slog.LevelInfo
	if static[listeners] == "" { // No Kafka client can reach this broker.
		level = slog.LevelWarn
	}
	switch {
	case c.mode == modeClosed:
		c.notef(slog.LevelInfo, "%s, because %s is %s", closed, modeVariable, modeClosed)
	case security != "":
		c.notef(level, "%s, because %s configures security", closed, security)
	case password != "" && !c.login && (!wasSecured || c.mode == modeOpen):
		c.notef(slog.LevelWarn, "%s, because the broker cannot use the password in %s; RABBITMQ_DEFAULT_USER and "+
			"RABBITMQ_DEFAULT_PASS open them with a login", closed, password)
	case c.mode == modeOpen:
		return true
	case address != "":
		c.notef(level, "%s, because %s is set; %s", closed, address, advice)
	case wasSecured && !c.login:
		c.notef(slog.LevelWarn, "%s, because the data directory is private, as after a start with security; "+
			"restore the security settings, or open the cluster with CLUSTER_PREVIOUS_SECURITY=drop", closed)
	case c.shared != nil:
		c.notef(slog.LevelInfo, "%s, because %v; %s", closed, c.shared, advice)
	default:
		return true
	}
	return false
}

// openDefaults opens the default ports that have no setting.
func (c *Container) openDefaults(static map[string]string, free func(address string) bool) {
	withZeroMQ := c.mayOpenZeroMQ(static)
	var opened []string
	for _, port := range []struct {
		setting, value string
		needs          []string // A broker starts without these default ports if they are in use.
	}{
		{listeners, "PLAINTEXT://0.0.0.0:9092", nil},
		{"balsa.amqp.listen", "PLAINTEXT://0.0.0.0:5672", []string{":5672"}},
		{"balsa.rocketmq.listen", "0.0.0.0:9876", []string{":9876", ":10911"}},
		{"balsa.http.listen", "0.0.0.0:9644", nil},
	} {
		taken := slices.ContainsFunc(port.needs, func(address string) bool { return !free(address) })
		if taken || !setDefault(static, port.setting, port.value) {
			continue
		}
		opened = append(opened, port.setting+"="+port.value)
		switch port.setting {
		case listeners:
			setDefault(static, advertisedListeners, "PLAINTEXT://127.0.0.1:9092")
		case "balsa.rocketmq.listen":
			setDefault(static, "balsa.rocketmq.advertise", "127.0.0.1")
		}
	}
	if withZeroMQ {
		static[config.ZeroMQListen] = zeroMQPorts
		opened = append(opened, config.ZeroMQListen+"="+zeroMQPorts)
	}
	if len(opened) > 0 {
		c.notef(slog.LevelInfo, "opened %s: %s", c.Authentication(), strings.Join(opened, " "))
	}
	c.admitOthers(static)
}

// mayOpenZeroMQ reports whether the open defaults include ZeroMQ, given the user's settings. They do only if they also
// open Kafka's port without a login, so that an endpoint permits nothing new. A stored endpoint with --as would
// otherwise begin to admit peers without a password after an upgrade.
func (c *Container) mayOpenZeroMQ(given map[string]string) bool {
	_, ownKafka := given[listeners]
	_, ownZeroMQ := given[config.ZeroMQListen]
	return !c.login && !ownKafka && !ownZeroMQ
}

// OpenDev moves the client ports of a broker of balsa dev from 127.0.0.1 to all addresses, unless the user gave them.
// It returns the settings that it opened.
func (c *Container) OpenDev(static, given map[string]string) (opened []string) {
	setDefault(static, advertisedListeners, static[listeners])
	names := []string{listeners, "balsa.amqp.listen", "balsa.rocketmq.listen", "balsa.http.listen"}
	if c.mayOpenZeroMQ(given) {
		names = append(names, config.ZeroMQListen)
	}
	for _, name := range names {
		if _, own := given[name]; !own {
			setDefault(static, name, config.Lookup(config.ScopeBroker, name).Default)
			static[name] = strings.Replace(static[name], "127.0.0.1", "0.0.0.0", 1)
			if static[name] != "" {
				opened = append(opened, name+"="+static[name])
			}
		}
	}
	c.admitOthers(static)
	return opened
}

// admitOthers lets clients outside the container use the ports that were opened.
func (c *Container) admitOthers(static map[string]string) {
	if !c.login {
		setDefault(static, anonymousAccess, config.ConsoleEverywhere)
	}
	c.advertiseByConnection(static)
}

func (c *Container) advertiseByConnection(static map[string]string) {
	mode := config.AdvertiseContainer
	if c.env["KUBERNETES_SERVICE_HOST"] != "" {
		mode = config.AdvertisePod
	}
	setDefault(static, "balsa.advertise.mode", mode)
}

// setDefault sets a setting unless it is set, and reports whether it did.
func setDefault(static map[string]string, name, value string) bool {
	_, set := static[name]
	if !set {
		static[name] = value
	}
	return !set
}
