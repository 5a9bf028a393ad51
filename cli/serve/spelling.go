package serve

import (
	"errors"
	"os"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/config"
)

// spellings maps each setting that the user gave without its own flag to the name that the user wrote: a variable, or
// the name of the setting. The broker's errors name flags, and are translated with it.
type spellings map[string]string

// spellingsOf finds the source of each setting that staticSettings returned.
func spellingsOf(c *cli.Context, static map[string]string) spellings {
	s := spellings{}
	for name := range static {
		s[name] = name
	}
	for _, entry := range os.Environ() {
		variable, value, _ := strings.Cut(entry, "=")
		if name := config.SettingOf(variable, value); name != "" {
			s[name] = variable
		}
	}
	for _, assignment := range c.StringSlice("set") {
		name, _, _ := strings.Cut(assignment, "=")
		s[config.Canonical(name)] = name
	}
	for _, f := range settingFlags {
		if c.IsSet(f.flag) {
			delete(s, f.setting)
		}
	}
	return s
}

var (
	// flagInText matches a flag, and the start of a placeholder for its value such as HOST:9092 or NAME://HOST:9092.
	flagInText = regexp.MustCompile(`(^| )--([a-z-]+)( (?:\S+://)?HOST)?`)
	// settingInText matches the setting with which a message starts.
	settingInText  = regexp.MustCompile(`^(?:--set )?([\w.-]+)`)
	variablePrefix = regexp.MustCompile(`^(BALSA|KAFKA_CFG|KAFKA)_`)
)

// explain rewrites an error in the user's spelling, and keeps its exit code.
func (s spellings) explain(err error) error {
	if err == nil {
		return nil
	}
	lines := strings.Split(err.Error(), "\n")
	for i := range lines {
		lines[i] = s.respell(lines[i])
	}
	if text := strings.Join(lines, "\n"); text != err.Error() {
		return base.WithCode(base.ExitCode(err), errors.New(text))
	}
	return err
}

// respell rewrites a message that starts with a flag or a setting. Other flags in it get the same style.
func (s spellings) respell(message string) string {
	start := settingInText.FindStringSubmatch(message)
	if start == nil {
		return message
	}
	if variablePrefix.MatchString(s[start[1]]) {
		return s[start[1]] + message[len(start[0]):]
	}
	subject := s[settingOfFlag(strings.TrimPrefix(start[1], "--"))]
	if subject == "" {
		return message
	}
	prefix := variablePrefix.FindString(subject)
	return flagInText.ReplaceAllStringFunc(message, func(match string) string {
		parts := flagInText.FindStringSubmatch(match)
		name := settingOfFlag(parts[2])
		switch {
		case name == "":
			return match
		case s[name] != "":
			name = s[name]
		case prefix != "":
			name = prefix + config.Variable(name)
		}
		return parts[1] + name + strings.Replace(parts[3], " ", "=", 1)
	})
}

func settingOfFlag(flag string) string {
	for _, f := range settingFlags {
		if f.flag == flag {
			return f.setting
		}
	}
	return ""
}

// flagOrVariable names the source of a value that can come from a flag or from the variable of the same name.
func flagOrVariable(flag, value string) string {
	if variable := "BALSA_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_")); os.Getenv(variable) == value {
		return variable
	}
	return "--" + flag
}
