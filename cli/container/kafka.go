package container

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// kafkaFiles are the places at which users of Kafka's images mount their settings.
var kafkaFiles = []string{
	"/mnt/shared/config/server.properties", "/opt/kafka/config/server.properties", "/etc/kafka/server.properties",
	"/bitnami/kafka/config/server.properties",
}

// kafkaSpelling turns the name of a variable into that of a setting, as Kafka's images do.
var kafkaSpelling = strings.NewReplacer("___", "-", "__", "_", "_", ".")

// kafkaVariable is a variable for one of Kafka's images. Its setting may not exist.
type kafkaVariable struct{ name, setting, value string }

// kafkaVariables returns the variables for Kafka's images, sorted by name.
func (c *Container) kafkaVariables() (all []kafkaVariable) {
	for _, name := range slices.Sorted(maps.Keys(c.env)) {
		rest, prefixed := strings.CutPrefix(name, "KAFKA_")
		link := config.IsServiceLink(name) && !strings.HasSuffix(name, "_ADVERTISED_PORT")
		if (!prefixed && name != "CLUSTER_ID" && name != "CREATE_TOPICS") || c.env[name] == "" || link {
			continue
		}
		setting := config.Canonical(kafkaSpelling.Replace(strings.ToLower(strings.TrimPrefix(rest, "CFG_"))))
		if setting == "create.topics" {
			setting = config.CreateTopics
		}
		all = append(all, kafkaVariable{name, setting, c.env[name]})
	}
	return all
}

// firstOfKafka returns the first of Kafka's variables that matches, or else such a setting of its file, or "".
func (c *Container) firstOfKafka(match func(name, value string) bool) string {
	for _, v := range c.kafkaVariables() {
		if match(v.setting, v.value) {
			return v.name
		}
	}
	_, file, _ := c.kafkaFile() // readKafkaFile reports the error.
	return firstSetting(file, match)
}

// IgnoreKafka notes that Kafka's variables have no effect, if there are any.
func (c *Container) IgnoreKafka(reason string) {
	var names []string
	for _, v := range c.kafkaVariables() {
		if v.setting != "log.dirs" || v.value != c.kafkaDir {
			names = append(names, v.name)
		}
	}
	if file, _, _ := c.kafkaFile(); file != "" {
		names = append(names, file)
	}
	if len(names) > 0 {
		c.notef(slog.LevelWarn, "Kafka's variables are ignored, because %s: %s", reason, strings.Join(names, " "))
	}
}

// readKafka puts the settings that were meant for one of Kafka's images into k, and adapts them to Balsa.
func (c *Container) readKafka(k kafkaSettings, ownListeners bool) error {
	if err := errors.Join(c.readKafkaFile(k), c.readKafkaVariables(k)); err != nil {
		return err
	}
	if name := k.clusterSetting(c.zooKeeper() != ""); name != "" {
		return fmt.Errorf("%s=%s describes a cluster of several nodes, but Kafka's settings can only start a single "+
			"broker. Remove it, or configure a cluster with BALSA_JOIN and BALSA_BOOTSTRAP_EXPECT",
			c.spelled(name), k[name])
	}
	if name := c.zooKeeper(); name != "" {
		c.notef(slog.LevelWarn, "this is a single broker: it does not join others through %s", name)
	}
	if ownListeners {
		config.DropControllerListeners(k)
		return nil
	}
	return c.adaptListeners(k)
}

// zooKeeper returns the variable that connects the broker to ZooKeeper, or "".
func (c *Container) zooKeeper() string {
	for _, v := range c.kafkaVariables() {
		if v.setting == "zookeeper.connect" {
			return v.name
		}
	}
	return ""
}

// kafkaFile returns the name and the settings of a mounted server.properties. The name is empty if there is none.
func (c *Container) kafkaFile() (name string, settings map[string]string, err error) {
	i := slices.IndexFunc(kafkaFiles, c.exists)
	if i < 0 {
		return "", nil, nil
	}
	file, err := fs.ReadFile(c.root, kafkaFiles[i][1:])
	if err == nil {
		file, err = textfile.Document(file)
	}
	if err == nil {
		settings, err = config.Load(file, nil, nil)
	}
	return kafkaFiles[i], settings, err
}

func (c *Container) readKafkaFile(k kafkaSettings) error {
	name, settings, err := c.kafkaFile()
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if name != "" {
		maps.Copy(k, settings)
		c.usedPaths = append(c.usedPaths, name)
		c.notef(slog.LevelInfo, "read Kafka's settings from %s", name)
	}
	return nil
}

func (c *Container) readKafkaVariables(k kafkaSettings) error {
	c.Variables = map[string]string{}
	var used, ignored []string
	var mistakes []error
	for _, v := range c.kafkaVariables() {
		v, err := c.resolveFile(v)
		if err != nil {
			mistakes = append(mistakes, err)
			continue
		}
		if v.setting == "node.id" && v.value == "-1" { // Kafka then chooses an ID.
			continue
		}
		// Without one of its own security settings, a listener might admit more clients than it should.
		essential := strings.HasPrefix(v.setting, "listener.name.") && isSecurity(v.setting, v.value)
		if config.Lookup(config.ScopeBroker, v.setting) == nil && !essential {
			ignored = append(ignored, v.name)
			continue
		}
		if err := config.Put(k, v.setting, v.value); err != nil {
			mistakes = append(mistakes, fmt.Errorf("environment variable %s: %w", v.name, err))
		}
		c.Variables[v.setting] = v.name
		used = append(used, v.name)
	}
	applied, err := c.readAdvertisedHost(k)
	mistakes = append(mistakes, err)
	ignored = slices.DeleteFunc(ignored, func(name string) bool { return slices.Contains(applied, name) })
	for i, name := range ignored {
		ignored[i] = withReplacement(name)
	}
	if len(used) > 0 {
		c.notef(slog.LevelInfo, "read Kafka's variables: %s. If the service has a health check for Kafka, delete it, "+
			"because this image has its own and no shell", strings.Join(used, " "))
	}
	if len(ignored) > 0 {
		c.notef(slog.LevelWarn, "these variables are no settings, and are ignored: %s", strings.Join(ignored, " "))
	}
	return errors.Join(mistakes...)
}
