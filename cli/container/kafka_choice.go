package container

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
)

// kafkaMarker is an empty file in the data directory of a broker that reads Kafka's settings. The first start decides
// that, because gaining or losing all of them later would change the broker's ID, retention and security.
const kafkaMarker = "reads-kafka-settings"

func (c *Container) isMarked(dir string) bool {
	return c.hasData(dir) && c.exists(path.Join(dir, kafkaMarker))
}

// RecordChoice stores in a new data directory whether Apply has read Kafka's settings. Call it before the broker
// starts, which syncs the directory.
func (c *Container) RecordChoice() error {
	if c.newDir == "" {
		return nil
	}
	return setMarker(path.Join(c.newDir, kafkaMarker), c.readsKafka) // A failed start may have left it.
}

// setMarker creates or removes an empty file.
func setMarker(marker string, present bool) error {
	if present {
		return errors.Join(os.MkdirAll(path.Dir(marker), 0o755), os.WriteFile(marker, nil, 0o600))
	}
	if err := os.Remove(marker); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// ownSetup returns the setting which shows that the service was written for Balsa, or "".
func (c *Container) ownSetup(static map[string]string) string {
	if c.mode == modeClosed {
		return modeVariable + "=" + modeClosed
	}
	return cmp.Or(c.ownSecurity(static), c.spelled(firstSetting(static, func(name, _ string) bool {
		return name == listeners || name == advertisedListeners || name == "balsa.join"
	})))
}

// chooseKafka returns those of Kafka's settings that apply. The argument own is the result of ownSetup.
func (c *Container) chooseKafka(static map[string]string, own string) (kafkaSettings, error) {
	dir, k := static["log.dirs"], kafkaSettings{}
	if c.readsKafka = c.isMarked(dir); !c.hasData(dir) {
		c.newDir, c.readsKafka = dir, own == ""
	}
	replaced := c.newDir != "" && c.mode != modeClosed
	if c.readsKafka {
		replaced = static[listeners] != ""
	}
	if name := c.firstOfKafka(restrictsClients); name != "" && replaced && firstSetting(static, restrictsClients) == "" {
		return nil, fmt.Errorf("%s asks for security, but Balsa's own settings (%s) replace Kafka's listeners and "+
			"have none. Remove one of the two, or set BALSA_SECURE", name, own)
	}
	switch {
	case c.readsKafka:
		return k, c.readKafka(k, static[listeners] != "")
	case own != "":
		c.IgnoreKafka(own + " is set")
	default:
		c.IgnoreKafka("the data in " + dir + " was created without them (use the prefix BALSA_ instead)")
	}
	return k, nil
}

// restrictsClients is like isSecurity, but leaves out settings that may have been meant for a client.
func restrictsClients(name, value string) bool {
	switch name {
	case listeners, advertisedListeners:
		return securedListener.MatchString(value)
	case protocolMap, "authorizer.class.name":
		return isSecurity(name, value)
	}
	return false
}
