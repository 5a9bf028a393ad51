package container

import (
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/config"
)

// kafkaSettings are the settings of a service that was written for one of Kafka's images. Each value is valid.
type kafkaSettings map[string]string

// clusterSetting returns a setting which shows that the broker is one of several nodes, or "". Each such broker would
// otherwise become a cluster of its own.
func (k kafkaSettings) clusterSetting(zooKeeper bool) string {
	const voters, servers = "controller.quorum.voters", "controller.quorum.bootstrap.servers"
	return firstSetting(k, func(name, value string) bool {
		number, _ := strconv.Atoi(value)
		switch name {
		case voters, servers:
			return len(config.SplitList(value)) > 1
		case "process.roles":
			return len(config.SplitList(value)) == 1
		case "default.replication.factor", "offsets.topic.replication.factor":
			return number > 1
		case "node.id":
			if voter, _, ok := strings.Cut(k[voters], "@"); ok {
				return voter != value
			}
			return number > 1 && (zooKeeper || k[servers] != "") // Nothing else reveals the size of such a cluster.
		}
		return false
	})
}

// kafkaListener is an element of listeners or advertised.listeners.
type kafkaListener struct{ name, host, port string }

func (l kafkaListener) isWildcard() bool { return l.host == "" || net.ParseIP(l.host).IsUnspecified() }

// listeners parses a list of listeners. As in Kafka, their names are not case-sensitive.
func (k kafkaSettings) listeners(setting string) (list []kafkaListener) {
	for _, entry := range config.SplitList(k[setting]) {
		name, address, _ := strings.Cut(entry, "://")
		host, port, _ := net.SplitHostPort(address)
		list = append(list, kafkaListener{strings.ToUpper(name), host, port})
	}
	return list
}

func (k kafkaSettings) setListeners(setting string, list []kafkaListener) {
	var entries []string
	for _, l := range list {
		entries = append(entries, l.name+"://"+net.JoinHostPort(l.host, l.port))
	}
	k[setting] = strings.Join(entries, ",")
}

// protocol returns the security protocol of a listener, or else its name.
func (k kafkaSettings) protocol(l kafkaListener) string {
	for _, entry := range config.SplitList(strings.ToUpper(k[protocolMap])) {
		if protocol, ok := strings.CutPrefix(entry, l.name+":"); ok {
			return protocol
		}
	}
	return l.name
}

// adaptListeners removes the controller's listeners, and adds the addresses that Kafka's images derive.
func (c *Container) adaptListeners(k kafkaSettings) error {
	if k[listeners] != "" {
		setDefault(k, "controller.listener.names", "CONTROLLER")
	}
	config.DropControllerListeners(k)
	own, advertised := k.listeners(listeners), k.listeners(advertisedListeners)
	if len(own)+len(advertised) == 0 {
		return nil
	}
	if len(own) == 0 {
		c.Variables[listeners] = c.Variables[advertisedListeners]
		for _, l := range advertised {
			if c.shared == nil {
				l.host = ""
			}
			own = append(own, l)
		}
	}
	for _, l := range own {
		if err := c.checkProtocol(l.name, k.protocol(l)); err != nil {
			return err
		}
		if !slices.ContainsFunc(advertised, func(a kafkaListener) bool { return a.name == l.name }) {
			advertised = append(advertised, l)
		}
	}
	for i, l := range advertised {
		switch {
		case strings.ContainsAny(l.host, "{}$()<>`"):
			return fmt.Errorf("%s: the host %q is a placeholder, which this image does not expand; give the host's name",
				c.spelled(advertisedListeners), l.host)
		case !l.isWildcard():
		case c.shared != nil || k.protocol(l) == "SSL": // A certificate names the host.
			advertised[i].host = c.hostname
		default:
			advertised[i].host = "127.0.0.1"
			c.advertiseByConnection(k)
		}
	}
	k.setListeners(listeners, own)
	k.setListeners(advertisedListeners, advertised)
	return nil
}

// checkProtocol refuses a listener that cannot have the security that the service asks for.
func (c *Container) checkProtocol(name, protocol string) error {
	security := c.firstOfKafka(isSecurity)
	switch {
	case strings.HasPrefix(protocol, "SASL"):
		return fmt.Errorf("%s: the listener %s requires SASL, but Balsa cannot read Kafka's users. Configure it with "+
			"BALSA_LISTENERS and BALSA_SECURE; see the manual's page on security", c.spelled(listeners), name)
	case security == "" || protocol == "SSL":
		return nil
	case protocol != "PLAINTEXT":
		return fmt.Errorf("%s asks for security, but the listener %s has no protocol in KAFKA_%s",
			security, name, config.Variable(protocolMap))
	}
	c.notef(slog.LevelWarn, "the listener %s is PLAINTEXT, so it has no authentication despite %s", name, security)
	return nil
}
