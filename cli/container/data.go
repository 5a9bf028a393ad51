package container

import (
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
	var mounted []string
	for _, v := range c.kafkaVariables() {
		if v.setting == "log.dirs" && c.mountOf(v.value) != "/" {
			mounted = append(mounted, v.value)
		}
	}
	for _, dir := range kafkaVolumes {
		if c.mountOf(dir) == dir {
			mounted = append(mounted, dir)
		}
	}
	if i := slices.IndexFunc(mounted, func(dir string) bool { return c.hasData(path.Join(dir, subdirectory)) }); i >= 0 {
		return path.Join(mounted[i], subdirectory)
	}
	if len(mounted) == 0 || !replacesKafka {
		return volume
	}
	c.notef(slog.LevelWarn, "the broker starts empty in the volume %s, and does not read Kafka's files", mounted[0])
	return path.Join(mounted[0], subdirectory)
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
