package clientconf

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Unknown names are ignored, because a client's file has many that do not matter here. This file finds what must not be ignored: the command
// would then connect without encryption or authentication, although the user has asked for them.

var (
	jaasSection = regexp.MustCompile(`(?m)^\s*\w+\s*\{\s*(//.*\s*|/\*.*\s*)*[\w.]+LoginModule`)
	jsonObject  = regexp.MustCompile(`^\s*\{`)
)

// checkFormat refuses files that are not properties files. names are the names that parsing it as one has found.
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

// decoration is what other formats put around a name.
var decoration = strings.NewReplacer("_", ".", "-", ".", `"`, "", "'", "", "\u00A0", "", "\u200B", "", "\uFEFF", "")

// checkSpelling refuses an unknown name that stands for a setting: in upper case, as an environment variable, or in quotes. If the file does
// not set security.protocol, that setting is also refused with a prefix, as Spring and Kafka Connect write it.
func checkSpelling(name, value string, hasProtocol bool) error {
	if name == "export" { // of a shell script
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
