package container

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// anonymousVolume matches the source of a volume that an engine has made for one container.
var anonymousVolume = regexp.MustCompile(`/[0-9a-f]{64}(/_data)?$`)

// notForData matches the mount points that have another purpose, even while they are empty.
var notForData = regexp.MustCompile(`^/(etc|run|var/run|var/log)/|^/(tmp|run|var/log)$|/logs?$`)

// checkKept refuses a new broker whose data would be lost with the container, beside a mount that was evidently meant
// for it. It does not choose that mount, because the broker may not be allowed to write there.
func (c *Container) checkKept(static map[string]string) error {
	if static["log.dirs"] != volume || c.hasData(volume) {
		return nil
	}
	if home := c.mountOf(volume); home != "/" && !c.isAnonymous(home) { // a tmpfs is the user's choice too
		return nil
	}

	// A mount inside the image's volume counts as used.
	candidates := c.unusedMounts(static)
	for _, point := range slices.Sorted(slices.Values(c.userMounts())) {
		if path.Dir(point) == volume && !slices.Contains(c.pathsInUse(static), point) {
			candidates = append(candidates, point)
		}
	}
	for _, point := range candidates {
		if c.meantForData(point) {
			return fmt.Errorf("the data would be lost with the container, because it is not stored in the mount %s; "+
				"mount that at %s instead, or set BALSA_LOG_DIRS=%[1]s. If the data need not be kept, set "+
				"BALSA_LOG_DIRS=%[2]s/", point, volume)
		}
	}
	return nil
}

// meantForData reports whether a mount is a writable, lasting directory that is empty, has a broker's data, or is at
// the place of another broker's volume.
func (c *Container) meantForData(point string) bool {
	info, err := fs.Stat(c.root, point[1:])
	if err != nil || !info.IsDir() || notForData.MatchString(point) {
		return false
	}

	// A directory in a tmpfs of the host outlives the container, unlike a whole tmpfs of its own.
	source, _ := c.mountInfo(point)
	lasts := c.onDisk(point) || len(source) > len("/")
	if !lasts || c.isAnonymous(point) || c.isReadOnly(point) {
		return false
	}
	return c.hasData(point) || slices.Contains(otherVolumes, point) || c.isEmpty(point)
}

func (c *Container) isEmpty(dir string) bool {
	entries, err := fs.ReadDir(c.root, dir[1:])
	isContent := func(e fs.DirEntry) bool { return e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), ".") }
	return err == nil && !slices.ContainsFunc(entries, isContent)
}

func (c *Container) isAnonymous(point string) bool {
	source, _ := c.mountInfo(point)
	return anonymousVolume.MatchString(source)
}

func (c *Container) isReadOnly(point string) bool {
	_, options := c.mountInfo(point)
	return slices.Contains(strings.Split(options, ","), "ro")
}
