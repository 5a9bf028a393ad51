package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/magiconair/properties"
)

// lineEnds turns the line ends of Windows and of the classic Mac OS into those of Unix.
var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// propertiesEntries reads a Java properties file such as Kafka's server.properties. As in Java, the last of several values for a name wins.
func propertiesEntries(file []byte) ([]fileEntry, error) {
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	lines := strings.Split(lineEnds.Replace(string(file)), "\n")
	var entries []fileEntry
	last := map[string]int{} // the line of each name's last value
	// The library does not report line numbers, so it is given one statement at a time.
	for i := 0; i < len(lines); i++ {
		first := i
		if start := strings.TrimSpace(lines[i]); start == "" || start[0] == '#' || start[0] == '!' {
			continue
		}
		for continues(lines[i]) && i+1 < len(lines) {
			i++
		}
		p, err := loader.LoadBytes([]byte(strings.Join(lines[first:i+1], "\n")))
		if err != nil { // the text of err is not used, because it may quote a password
			entries = append(entries, fileEntry{line: first + 1, err: fmt.Errorf(`%w: want name=value, with each backslash written as \\`, ErrInvalid)})
			continue
		}
		for name, value := range p.Map() {
			entries = append(entries, fileEntry{line: first + 1, name: name, value: value, err: checkLiteral(name, value)})
			last[name] = first + 1
		}
	}
	return slices.DeleteFunc(entries, func(e fileEntry) bool { return e.err == nil && e.line != last[e.name] }), nil
}

// continues reports whether a line ends with a backslash that is not itself escaped.
func continues(line string) bool { return (len(line)-len(strings.TrimRight(line, `\`)))%2 == 1 }

// checkLiteral rejects a value with quotes around it or a comment after it. The properties format supports neither, so
// the quotes or the comment would silently become part of a path or a name.
func checkLiteral(name, value string) error {
	if s := brokerSetting(strings.ToLower(name)); s == nil || s.Sensitive {
		return nil
	}
	value = strings.TrimSpace(value)
	switch {
	case len(value) > 1 && strings.ContainsAny(value[:1], `"'`) && value[len(value)-1] == value[0]:
		return fmt.Errorf("%w: in a properties file, write the value of %s without quotes", ErrInvalid, name)
	case strings.Contains(value, " #") || strings.Contains(value, "\t#"):
		return fmt.Errorf("%w: in a properties file, the comment after the value of %s needs a line of its own", ErrInvalid, name)
	}
	return nil
}
