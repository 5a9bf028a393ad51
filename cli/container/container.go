// Package container provides the defaults of the container image: open ports, the data directory, and the variables of
// Kafka's and RabbitMQ's images. docs/image.md has the rules, and docs/design/image.md the reasons.
package container

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/containernet"
)

// modeVariable is set in the image, to one of the following values.
const modeVariable = "BALSA_CONTAINER_DEFAULTS"

const (
	modeAuto   = "auto"
	modeOpen   = "open"
	modeClosed = "closed"
)

// Container is the container in which this process runs. It is not safe for concurrent use.
type Container struct {
	// Notes explain the defaults that were chosen so far.
	Notes Notes
	// Variables maps each setting that came from one of Kafka's variables to that variable.
	Variables map[string]string
	// Opened is true if Apply has opened the default ports.
	Opened bool
	// Account is set by ReadAccount.
	Account Account
	// DropSecurity lets Apply open a data directory that was secured.
	DropSecurity bool

	mode       string
	env        map[string]string
	args       []string
	root       fs.FS
	workingDir string
	hostname   string
	kafkaDir   string // the directory that was meant for Kafka, if it holds the data
	newDir     string // the data directory, if it has no data yet
	readsKafka bool
	shared     error // why the network may not be the container's own
	ownService bool  // the service was written for Balsa, and Kafka's settings do not apply
	login      bool  // clients must log in as the Account, or as a user of the definitions
	ownSecured bool  // Balsa's own settings configure security

	usedVariables, usedPaths []string // what was read in addition to the settings
}

// Inside reports whether this process runs in the image.
func Inside() bool { return os.Getenv(modeVariable) != "" }

// Inspect examines the container. The process must be Inside.
func Inspect() (*Container, error) {
	c := &Container{env: map[string]string{}, args: os.Args[1:], root: os.DirFS("/"), shared: containernet.CheckOwn()}
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, "RABBITMQ_") { // A space may be part of a password.
			value = strings.TrimSpace(value)
		}
		c.env[name] = value
	}
	c.mode = c.env[modeVariable]
	if c.mode != modeAuto && c.mode != modeOpen && c.mode != modeClosed {
		return nil, fmt.Errorf("%s must be auto, open or closed, not %.40q", modeVariable, c.mode)
	}
	var err error
	if c.workingDir, err = os.Getwd(); err != nil {
		return nil, err
	}
	c.hostname, err = os.Hostname()
	return c, err
}

// Apply adds the defaults of a single broker to the settings that the user gave. The function free reports whether an
// address can be opened.
func (c *Container) Apply(static map[string]string, free func(address string) bool) error {
	own := c.ownSetup(static)
	var err error
	if static["log.dirs"], err = c.dataDir(static["log.dirs"], own == ""); err != nil {
		return err
	}
	kafka, err := c.chooseKafka(static, own)
	if err != nil {
		return err
	}
	c.ownService, c.ownSecured = own != "" && !c.readsKafka, c.ownSecurity(static) != ""
	if dir := kafka["log.dirs"]; dir != "" && dir != c.kafkaDir && dir != static["log.dirs"] {
		c.notef(slog.LevelWarn, "Kafka's log.dirs %s is not used; the data is in %s", dir, static["log.dirs"])
	}
	if dir := c.env["BALSA_LOG_DIRS"]; dir != "" && dir != static["log.dirs"] {
		c.notef(slog.LevelWarn, "the command overrides BALSA_LOG_DIRS; to use the variable, remove --data-dir")
	}
	for name, value := range kafka {
		if _, set := static[name]; set {
			delete(c.Variables, name)
		} else {
			static[name] = value
		}
	}
	wasSecured := !c.DropSecurity && c.WasSecured(static["log.dirs"])
	if err := c.ReadAccount(static, wasSecured); err != nil {
		return err
	}
	if err := c.checkKept(static); err != nil {
		return err
	}
	c.ReportUnused(static)
	if c.Opened = c.MayOpen(static, wasSecured); c.Opened {
		c.openDefaults(static, free)
	}
	return c.Protect(static)
}

// Note is a message for the broker's log, which does not exist yet when the defaults are chosen.
type Note struct {
	Level slog.Level
	Text  string
}

// Notes is a list of notes in the order in which they were made.
type Notes []Note

// Log writes the notes to a log.
func (notes Notes) Log(ctx context.Context, logger *slog.Logger) {
	for _, n := range notes {
		logger.Log(ctx, n.Level, "container defaults", "note", n.Text)
	}
}

func (c *Container) notef(level slog.Level, format string, args ...any) {
	c.Notes = append(c.Notes, Note{level, fmt.Sprintf(format, args...)})
}

// spelled returns the name under which the user gave a setting.
func (c *Container) spelled(setting string) string {
	for _, name := range slices.Sorted(maps.Keys(c.env)) {
		if setting != "" && config.SettingOf(name, c.env[name]) == setting {
			return name
		}
	}
	return cmp.Or(c.Variables[setting], setting)
}
