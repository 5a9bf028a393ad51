package container

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"path"
	"strings"

	"github.com/balsa-broker/balsa/config"
)

// kafkaSecrets is the directory in which the images of Apache and Confluent look for key stores and their passwords.
const kafkaSecrets = "/etc/kafka/secrets"

// resolveFile translates a variable that gives a setting through a file. It returns any other variable unchanged.
func (c *Container) resolveFile(v kafkaVariable) (_ kafkaVariable, err error) {
	known := func(setting string) bool { return config.Lookup(config.ScopeBroker, setting) != nil }
	suffix := path.Ext(v.setting)
	switch stem := strings.TrimSuffix(v.setting, suffix); {
	case known(v.setting):
	case suffix == ".filename" && known(stem+".location"):
		v.setting, v.value = stem+".location", path.Join(kafkaSecrets, v.value)
	case suffix == ".credentials" && known(stem+".password"):
		v.setting = stem + ".password"
		v.value, err = c.readValue(v.name, path.Join(kafkaSecrets, v.value))
	case suffix == ".file" && known(stem):
		v.setting = config.Canonical(stem)
		v.value, err = c.readValue(v.name, v.value)
	}
	return v, err
}

// readAdvertisedHost applies the variables that preceded advertised.listeners to the default listener, and returns
// their names. They describe its published port, so that clients in other containers keep working.
func (c *Container) readAdvertisedHost(k kafkaSettings) (names []string, _ error) {
	var host, port string
	for _, v := range c.kafkaVariables() {
		switch v.setting {
		case "advertised.host.name":
			host, names = v.value, append(names, v.name)
		case "advertised.port":
			port, names = v.value, append(names, v.name)
		}
	}
	if len(names) == 0 || k[listeners] != "" || k[advertisedListeners] != "" {
		return nil, nil
	}
	address, given := net.JoinHostPort(cmp.Or(host, "127.0.0.1"), cmp.Or(port, "9092")), strings.Join(names, " and ")
	if err := config.Put(k, "balsa.published.ports", address+":9092"); err != nil {
		return nil, fmt.Errorf("%s: %.100q is not an address for clients", given, address)
	}
	c.notef(slog.LevelWarn, "only clients of the published port 9092 receive the address %s from %s; "+
		"KAFKA_ADVERTISED_LISTENERS applies to all clients", address, given)
	return names, nil
}
