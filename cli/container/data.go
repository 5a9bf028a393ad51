package container

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
)

// volume is the image's volume.
const volume = "/var/lib/balsa"

// otherVolumes are the usual mount points of data volumes for Kafka's and RabbitMQ's images. The Dockerfile creates
// them, because the broker could not write to a new volume elsewhere. ReportUnused names all other mounts.
var otherVolumes = []string{
	"/var/lib/kafka/data", "/var/lib/kafka", "/tmp/kraft-combined-logs", "/tmp/kafka-logs", "/bitnami/kafka/data",
	"/bitnami/kafka", "/bitnami/rabbitmq/mnesia", "/bitnami", "/kafka/data", "/kafka", "/var/lib/rabbitmq/mnesia",
	"/var/lib/rabbitmq",
}

// subdirectory keeps Balsa's files apart from Kafka's.
const subdirectory = "balsa"

// dataDir returns the data directory of a broker whose log.dirs is given, or empty. Existing data always comes first.
// The default command of earlier images gave the volume, so that value does not rule out a volume that was meant for
// Kafka.
func (c *Container) dataDir(given string, replacesKafka bool) (string, error) {
	usual := config.Default().DataDir()
	switch {
	case given == "" && c.hasData(usual) && c.hasData(volume) && !c.sameDir(c.absolute(usual), volume):
		return "", severalDirs([]string{c.absolute(usual), volume})
	case given == "" && c.hasData(usual):
		return usual, nil
	case given != "" && given != volume:
		if below := path.Join(given, subdirectory); !c.hasData(given) && c.isMarked(below) {
			return below, nil
		}
		if !c.hasData(given) && c.hasData(volume) && !c.commandNamesDir() {
			return "", fmt.Errorf("the broker would start empty in %s, although %s has a broker's data; remove "+
				"log.dirs (BALSA_LOG_DIRS), or %s", given, volume, selectAdvice)
		}
		return given, nil
	case c.hasData(volume) && !c.isMarked(volume):
		return volume, nil
	}
	mounted := c.kafkaMounts()
	if dir, err := c.existingDir(mounted); dir != "" || err != nil {
		return dir, err
	}
	if given == "" && c.persists(usual) {
		return usual, nil
	}
	i := slices.IndexFunc(mounted, func(dir string) bool { return c.onDisk(dir) || !c.onDisk(volume) })
	if i < 0 || !replacesKafka {
		return volume, nil
	}
	c.kafkaDir = mounted[i]
	c.notef(slog.LevelWarn, "the broker starts empty in the volume %s, and does not read Kafka's or RabbitMQ's files",
		c.kafkaDir)
	return path.Join(c.kafkaDir, subdirectory), nil
}

const selectAdvice = "select a directory with the command serve --data-dir DIR/"

func severalDirs(found []string) error {
	return fmt.Errorf("several directories have a broker's data (%s); %s", strings.Join(found, ", "), selectAdvice)
}

// commandNamesDir reports whether the data directory is given in the command, which has always decided.
func (c *Container) commandNamesDir() bool {
	return slices.ContainsFunc(c.args, func(arg string) bool {
		return strings.Contains(arg, "-data-dir") || strings.Contains(arg, "log.dirs=")
	})
}

// existingDir returns the only data directory in the image's volume and Kafka's, or "" if the broker is new.
func (c *Container) existingDir(kafkaMounts []string) (string, error) {
	switch found := c.findData(append([]string{volume}, kafkaMounts...), c.hasData); {
	case len(found) > 1:
		return "", severalDirs(found)
	case len(found) == 1:
		if found[0] != volume {
			c.kafkaDir = path.Dir(found[0])
			c.notef(slog.LevelInfo, "found the broker's data in %s", found[0])
		}
		return found[0], nil
	}
	// On any other mount, the data may also be a copy or another broker's.
	wasKafkas := func(dir string) bool { return path.Base(dir) == subdirectory && c.isMarked(dir) }
	if found := c.findData(c.userMounts(), wasKafkas); len(found) > 0 {
		return "", fmt.Errorf("the broker would start empty, although %s has a broker's data; restore "+
			"KAFKA_LOG_DIRS, or %s", slices.Min(found), selectAdvice)
	}
	return "", nil
}

// findData returns the distinct directories that match, among the roots and Balsa's subdirectories below them.
func (c *Container) findData(roots []string, match func(dir string) bool) (found []string) {
	for _, root := range roots {
		for _, dir := range c.candidates(c.absolute(root)) {
			if match(dir) && !slices.ContainsFunc(found, func(other string) bool { return c.sameDir(dir, other) }) {
				found = append(found, dir)
			}
		}
	}
	return found
}

// candidates returns the places at which a volume may have data, nearest first.
func (c *Container) candidates(root string) []string {
	const maxDirs, maxDepth = 1000, 2
	places, queue := []string{root}, []string{root}
	for i := 0; i < min(len(queue), maxDirs); i++ {
		dir := queue[i]
		places = append(places, path.Join(dir, subdirectory))
		if strings.Count(dir[len(root):], "/") == maxDepth || c.hasData(dir) {
			continue
		}
		entries, _ := fs.ReadDir(c.root, dir[1:]) // The broker could not use an unreadable directory.
		for _, e := range entries {
			if e.IsDir() {
				queue = append(queue, path.Join(dir, e.Name()))
			}
		}
	}
	return places
}

// sameDir also recognizes a volume that is mounted twice.
func (c *Container) sameDir(a, b string) bool {
	first, _ := fs.Stat(c.root, a[1:])
	second, _ := fs.Stat(c.root, b[1:])
	return a == b || os.SameFile(first, second)
}

// kafkaMounts returns the directories that were meant for Kafka's data and are on a mount, in order of precedence.
func (c *Container) kafkaMounts() (mounted []string) {
	for _, v := range c.kafkaVariables() {
		if v.setting == "log.dirs" {
			mounted = append(mounted, v.value)
		}
	}
	if _, file, err := c.kafkaFile(); err == nil && file["log.dirs"] != "" { // readKafkaFile reports the error.
		mounted = append(mounted, file["log.dirs"])
	}
	mounted = slices.DeleteFunc(mounted, func(dir string) bool { return c.mountOf(dir) == "/" })
	for _, dir := range otherVolumes {
		if c.mountOf(dir) == dir {
			mounted = append(mounted, dir)
		}
	}
	return mounted
}

// StoredDir returns the default data directory of a command that works on the files of a stopped broker.
func (c *Container) StoredDir() (string, error) { return c.dataDir(c.env["BALSA_LOG_DIRS"], false) }

// WasSecured reports whether a secured broker has used a data directory.
func (c *Container) WasSecured(dir string) bool {
	secured, _ := HasSecuredData(c.root, c.absolute(dir)[1:]) // A broker that cannot read its directory does not start.
	return secured
}

// HasSecuredData reports whether a directory has a broker's data and is private. A secured broker of any version makes
// its directory private, so unlike a marker file, the mode stays correct after a downgrade.
func HasSecuredData(root fs.FS, dir string) (bool, error) {
	_, err := fs.Stat(root, path.Join(dir, datadir.MetaFile))
	if errors.Is(err, fs.ErrNotExist) {
		_, err = fs.Stat(root, path.Join(dir, datadir.MetaCopy))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	info, err := fs.Stat(root, dir)
	return err == nil && info.Mode().Perm()&0o077 == 0, err
}

// DevDir returns the default data directory of balsa dev, given its default outside a container.
func (c *Container) DevDir(usual string) string {
	if c.persists(usual) {
		return usual
	}
	return volume + "/dev"
}

func (c *Container) persists(dir string) bool { return c.exists(dir) || c.mountOf(dir) != "/" }

func (c *Container) hasData(dir string) bool {
	return c.exists(path.Join(dir, datadir.MetaFile)) || c.exists(path.Join(dir, datadir.MetaCopy))
}

func (c *Container) exists(file string) bool {
	_, err := fs.Stat(c.root, c.absolute(file)[1:])
	return err == nil
}

func (c *Container) absolute(file string) string {
	if path.IsAbs(file) {
		return path.Clean(file)
	}
	return path.Join(c.workingDir, file)
}
