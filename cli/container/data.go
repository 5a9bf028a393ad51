package container

import (
	"errors"
	"io/fs"
	"log/slog"
	"path"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/config"
)

// volume is the image's volume.
const volume = "/var/lib/balsa"

// kafkaVolumes are the usual mount points of volumes for Kafka's images.
var kafkaVolumes = []string{
	"/var/lib/kafka/data", "/var/lib/kafka", "/tmp/kraft-combined-logs", "/tmp/kafka-logs", "/bitnami/kafka", "/bitnami",
}

// dataDir returns the data directory of a broker whose log.dirs is given, or empty. Existing data always comes first.
// The image's default command gives the volume, so that value does not rule out a volume that was meant for Kafka.
func (c *Container) dataDir(given string, replacesKafka bool) string {
	const subdirectory = "balsa" // keeps Balsa's files apart from Kafka's
	usual := config.Default().DataDir()
	switch {
	case given == "" && (c.hasData(usual) || (c.persists(usual) && !c.hasData(volume))):
		return usual
	case given != "" && given != volume:
		return given
	case c.hasData(volume):
		return volume
	}
	mounted := c.kafkaMounts()
	switch i := slices.IndexFunc(mounted, func(dir string) bool { return c.hasData(path.Join(dir, subdirectory)) }); {
	case i >= 0:
		c.kafkaDir = mounted[i]
		c.notef(slog.LevelInfo, "found the broker's data in Kafka's directory %s", c.kafkaDir)
	case len(mounted) > 0 && replacesKafka:
		c.kafkaDir = mounted[0]
		c.notef(slog.LevelWarn, "the broker starts empty in the volume %s, and does not read Kafka's files", c.kafkaDir)
	default:
		return volume
	}
	return path.Join(c.kafkaDir, subdirectory)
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
	for _, dir := range kafkaVolumes {
		if c.mountOf(dir) == dir {
			mounted = append(mounted, dir)
		}
	}
	return mounted
}

// StoredDir returns the default data directory of a command that works on the files of a stopped broker.
func (c *Container) StoredDir() string { return c.dataDir(c.env["BALSA_LOG_DIRS"], false) }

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

// mountOf returns the mount point that contains a directory, which need not exist.
func (c *Container) mountOf(dir string) string {
	mounts, _ := fs.ReadFile(c.root, "proc/self/mounts") // Without /proc, only the root is known.
	longest := "/"
	for line := range strings.Lines(string(mounts)) {
		_, rest, _ := strings.Cut(line, " ")
		point, _, _ := strings.Cut(rest, " ")
		point = strings.ReplaceAll(point, `\040`, " ")
		if len(point) > len(longest) && strings.HasPrefix(c.absolute(dir)+"/", point+"/") {
			longest = point
		}
	}
	return longest
}
