package clientconf

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Unknown settings are accepted, because a client's file has many that do not matter here. This file detects the
// mistakes that must not be ignored, because the command would connect without the encryption or authentication that
// the user intended.

var (
	jaasSection = regexp.MustCompile(`(?m)^\s*\w+\s*\{\s*(//.*\s*|/\*.*\s*)*[\w.]+LoginModule`)
	jsonObject  = regexp.MustCompile(`^\s*\{`)
)

// checkFormat rejects files that are not properties files. names holds the keys that the properties parser found.
func checkFormat(file []byte, names []string) error {
	switch {
	case jaasSection.Match(file):
		return errors.New("this is a JAAS file, not a client's properties. Write its login module into one line: " +
			`sasl.jaas.config=...LoginModule required username="NAME" password="PASSWORD"; and add security.protocol=SASL_SSL`)
	case jsonObject.Match(file):
		return errors.New("this is JSON, not a client's properties; write each setting as name=value on a line of its own")
	case slices.Contains(names, "-----BEGIN"), slices.Contains(names, "-----END"):
		return errors.New("there is PEM text outside of any setting. A file of certificates belongs in ssl.truststore.location or --ca-file; " +
			`in a value, every line of PEM text but the last must end with \`)
	}
	return nil
}

// decoration normalizes a setting name that was copied from another file format. It removes quotes and invisible
// characters, and turns the separators _ and - into dots.
var decoration = strings.NewReplacer("_", ".", "-", ".", `"`, "", "'", "", "\u00A0", "", "\u200B", "", "\uFEFF", "")

// checkSpelling rejects an unknown name that is a variant of a known setting: in upper case, as an environment
// variable, or in quotes. If the file does not set security.protocol, it also rejects prefixed forms of
// security.protocol, such as those of Spring and Kafka Connect.
func checkSpelling(name, value string, hasProtocol bool) error {
	if name == "export" { // a line of a shell script
		name, _, _ = strings.Cut(value, "=")
	}
	plain := strings.TrimPrefix(decoration.Replace(strings.ToLower(name)), "kafka.")
	if !hasProtocol && strings.Contains(plain, "security.protocol") {
		plain = "security.protocol"
	}
	if settings[plain] != nil {
		return fmt.Errorf("this spelling has no effect; write the setting as %s=VALUE", plain)
	}
	return nil
}
