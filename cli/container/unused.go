package container

import (
	"bytes"
	"io/fs"
	"log/slog"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/textfile"
	"github.com/balsa-broker/balsa/server/admin/management"
)

// platformMount matches what engines mount, and what the Go runtime reads without a setting.
var platformMount = regexp.MustCompile(`^/(balsa|etc/(hosts|hostname|resolv\.conf|localtime|ssl/.*))$|` +
	`/(docker-init|podman-init|\.containerenv|serviceaccount)$`)

// ReportUnused warns about the variables and mounts that have no effect on a broker with these settings.
func (c *Container) ReportUnused(static map[string]string) {
	c.reportVariables()
	for _, point := range c.unusedMounts(static) {
		advice := ""
		if info, err := fs.Stat(c.root, point[1:]); err != nil || info.IsDir() {
			advice = "; the data is in " + static["log.dirs"] + ", and is lost with the container unless that is on " +
				"a named volume or a bind mount"
		}
		isJSON := func(file string) bool { return path.Ext(file) == ".json" }
		if slices.ContainsFunc(c.settingsFiles(point), isJSON) {
			advice += "; to import RabbitMQ's definitions, set BALSA_DEFINITIONS_FILE"
		}
		c.notef(slog.LevelWarn, "%s is mounted, but the broker's configuration does not use it%s", point, advice)
	}
	file := static[config.DefinitionsFile]
	if file != "" && !c.login && c.security(static) == "" && c.hasPassword(file) {
		c.notef(slog.LevelWarn, "%s has users, but no port requires a login; set RABBITMQ_DEFAULT_USER and "+
			"RABBITMQ_DEFAULT_PASS, or BALSA_SECURE", file)
	}
}

// unusedMounts returns the sorted mount points to which no setting, argument or variable of the broker refers.
func (c *Container) unusedMounts(static map[string]string) []string {
	points, kinds := c.userMounts(), c.mounts()
	for _, used := range c.pathsInUse(static) {
		holder := c.mountOf(used)
		points = slices.DeleteFunc(points, func(p string) bool { return p == holder || strings.HasPrefix(p, used+"/") })
	}
	slices.Sort(points)
	return slices.DeleteFunc(points, func(point string) bool {
		scratch := kinds[point] == "tmpfs" && (point == "/tmp" || point == "/run")
		return point == volume || scratch || platformMount.MatchString(point)
	})
}

func (c *Container) pathsInUse(static map[string]string) []string {
	values := slices.AppendSeq(slices.Clone(c.args), maps.Values(static))
	for name, value := range c.env {
		if ownVariable.MatchString(name) {
			values = append(values, value)
		}
	}
	paths := append(slices.Clone(c.usedPaths), c.absolute(static["log.dirs"]))
	isSeparator := func(r rune) bool { return strings.ContainsRune(",=?", r) }
	for word := range strings.FieldsFuncSeq(strings.Join(values, ","), isSeparator) {
		if strings.ContainsAny(word, "/.") { // A topic called "data" does not refer to /data.
			paths = append(paths, c.absolute(strings.TrimPrefix(word, "file://")))
		}
	}
	return paths
}

// settingsFiles returns a mounted file, or the configuration files in the first two levels of a mounted directory.
func (c *Container) settingsFiles(point string) (files []string) {
	const maxEntries, maxFiles, maxDepth = 1000, 100, 2
	entries := 0
	_ = fs.WalkDir(c.root, point[1:], func(name string, e fs.DirEntry, err error) error {
		entries++
		switch file := "/" + name; {
		case entries > maxEntries || len(files) == maxFiles:
			return fs.SkipAll
		case err != nil || (e.IsDir() && strings.Count(file[len(point):], "/") == maxDepth):
			return fs.SkipDir
		case !e.IsDir() && (file == point || slices.Contains([]string{".conf", ".config", ".json"}, path.Ext(file))):
			files = append(files, file)
		}
		return nil
	})
	return files
}

// fileWithPassword returns the first of a mount's settingsFiles that has a password, or "".
func (c *Container) fileWithPassword(point string) string {
	for _, file := range c.settingsFiles(point) {
		if c.hasPassword(file) {
			return file
		}
	}
	return ""
}

func (c *Container) hasPassword(file string) bool {
	const searchedBytes = 1 << 20
	text, err := c.readStart(file, searchedBytes)
	if err != nil { // A file that only the other image's user may read probably has a secret.
		return strings.Contains(file, "rabbitmq") && c.exists(file)
	}
	if decoded, err := textfile.Document(text); err == nil {
		text = decoded
	}
	if bytes.Contains(text, []byte(`"guest"`)) && management.OnlyGuest(text) {
		return false // Every export has this user, whose password is public.
	}
	return passwordText.Match(text)
}
