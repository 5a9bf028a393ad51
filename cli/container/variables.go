package container

import (
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/textfile"
)

// maxValueBytes limits a file that holds the value of a variable.
const maxValueBytes = 64 << 10

var (
	// ownVariable matches the variables that Balsa or its libraries read.
	ownVariable = regexp.MustCompile(`^(BALSA_|AWS_|SSL_CERT_|XDG_|GO[A-Z]+$|CLUSTER_PREVIOUS_SECURITY$)|(?i)_proxy$`)
	// platformVariable matches those that an engine or Balsa's chart sets.
	platformVariable = regexp.MustCompile(`^(PATH|HOME|HOSTNAME|TERM|TZ|LANG|container|HOST_IP|POD_\w+)$`)
)

// variables returns the sorted names of the variables that have a value, without Kubernetes' links to services.
func (c *Container) variables() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.env)), func(name string) bool {
		// A name such as JMX_PORT is a link only if its value is a URL.
		link := strings.Contains(c.env[name], "://") || strings.Contains(name, "_SERVICE_") ||
			strings.Contains(name, "_PORT_")
		return c.env[name] == "" || (link && config.IsServiceLink(name))
	})
}

// take returns the first of the variables that is set, and marks it as used. Each can also have the suffix _FILE.
func (c *Container) take(names ...string) (name, value string, err error) {
	for _, name := range names {
		if file := c.env[name+"_FILE"]; file != "" {
			name += "_FILE"
			c.usedVariables = append(c.usedVariables, name)
			value, err = c.readValue(name, file)
			return name, value, err
		}
		if c.env[name] != "" {
			c.usedVariables = append(c.usedVariables, name)
			return name, c.env[name], nil
		}
		if _, set := c.env[name]; set {
			c.notef(slog.LevelWarn, "%s is empty, and is ignored", name)
		}
	}
	return "", "", nil
}

// readValue returns the text of the file that a variable names, without its final line break.
func (c *Container) readValue(variable, file string) (string, error) {
	c.usedPaths = append(c.usedPaths, c.absolute(file))
	text, err := c.readStart(file, maxValueBytes+1)
	if len(text) > maxValueBytes {
		err = fmt.Errorf("the file is larger than %d bytes", maxValueBytes)
	}
	if err == nil {
		text, err = textfile.Document(text)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", variable, err)
	}
	value := strings.TrimRight(string(text), "\r\n")
	if value == "" {
		return "", fmt.Errorf("%s: %s is empty", variable, file)
	}
	return value, nil
}

// readStart returns up to limit bytes of a regular file. Opening a pipe instead could block forever.
func (c *Container) readStart(file string, limit int64) ([]byte, error) {
	name := c.absolute(file)[1:]
	if info, err := fs.Stat(c.root, name); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", file)
	}
	f, err := c.root.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return io.ReadAll(io.LimitReader(f, limit))
}

// reportVariables names every variable that is neither used nor named in another note. Values may be secrets.
func (c *Container) reportVariables() {
	known := slices.Clone(c.usedVariables)
	for _, v := range c.kafkaVariables() {
		known = append(known, v.name)
	}
	var ignored []string
	for _, name := range c.variables() {
		if !slices.Contains(known, name) && !ownVariable.MatchString(name) && !platformVariable.MatchString(name) {
			ignored = append(ignored, withReplacement(name))
		}
	}
	if len(ignored) > 0 {
		c.notef(slog.LevelWarn, "the broker does not read these variables: %s", strings.Join(ignored, " "))
	}
}

// withReplacement adds to the name of an ignored variable the one that has its purpose, if there is one.
func withReplacement(name string) string {
	switch setting := config.SettingOf("BALSA_"+name, ""); {
	case strings.Contains(name, "ADVERTISED_"):
		return name + " (use KAFKA_ADVERTISED_LISTENERS)"
	case strings.Contains(name, "DEFINITIONS"):
		return name + " (use BALSA_DEFINITIONS_FILE)"
	case config.Lookup(config.ScopeBroker, setting) != nil:
		return name + " (use BALSA_" + config.Variable(setting) + ")"
	}
	return name
}
