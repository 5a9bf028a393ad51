// Package clientconf reads Kafka client configuration files, in the format of the Java client or librdkafka, and builds
// TLS and SASL settings from them.
package clientconf

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/magiconair/properties"

	"github.com/balsa-broker/balsa/internal/textfile"
)

// Config holds a client's broker addresses, TLS settings and credentials. The zero value uses neither TLS nor SASL.
type Config struct {
	Brokers string // HOST:PORT,...; empty if not set
	// Protocol is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. It is empty if not set, which means PLAINTEXT.
	Protocol  string
	Mechanism string // SASL mechanism in upper case; empty means SCRAM
	User      string
	Password  string
	CA        PEM // the zero value means the system's CAs
	// Certificate and Key are the client certificate and its key. Both may be in one file.
	Certificate, Key PEM
	AnyHost          bool // skip hostname verification

	properties []Property // in the order in which they were applied
	oauth      tokenSource
	awsProfile string
	awsSource  string // see awsCredentials

	folder                                            string // the file's directory, a fallback for relative paths
	module                                            string // login module in sasl.jaas.config
	keyPassword, keystorePassword, truststorePassword string
}

// PEM holds certificates or keys, either as inline text or as a file path.
type PEM struct {
	Setting string // name of the setting that supplied the value
	Path    string
	Text    string
	located bool // Path includes the configuration file's directory
}

// Given reports whether the setting is present.
func (p PEM) Given() bool { return p.Setting != "" }

// Where returns the setting and its path, for error messages.
func (p PEM) Where() string {
	if p.Path == "" {
		return p.Setting
	}
	return p.Setting + " " + p.Path
}

// maxFile bounds each file that is read here.
const maxFile = 1 << 20

// Property is one setting of a client.
type Property struct {
	Name, Value string
	Override    bool // It was given separately from the file.
}

// Read reads a file of properties, and then applies the overrides, each of which is NAME=VALUE. An empty path stands
// for an empty file. Read checks the names and values, and opens no other file.
func Read(path string, overrides ...string) (*Config, error) {
	if path == "" {
		return parse(nil, overrides...)
	}
	b, err := readFile(path)
	if err != nil {
		return nil, err
	}
	c, err := parse(b, overrides...)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	c.folder = filepath.Dir(path)
	return c, nil
}

// Unused returns the properties that have no effect on connections, with the overrides last. If https is set, the TLS
// settings count as used with any security.protocol.
func (c *Config) Unused(https bool) []Property {
	return slices.DeleteFunc(slices.Clone(c.properties), func(p Property) bool {
		switch {
		case strings.HasPrefix(p.Name, "sasl.") && !c.LogsIn(),
			strings.HasPrefix(p.Name, "ssl.") && !c.Encrypted() && !https:
			return false
		case p.Name == "ssl.keystore.type", p.Name == "ssl.truststore.type":
			return true // Every type is recognized by its content.
		}
		return settings[p.Name] != nil
	})
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err == nil && len(b) > maxFile {
		err = fmt.Errorf("%s is larger than %d bytes", path, maxFile)
	}
	return b, err
}

func parse(file []byte, overrides ...string) (*Config, error) {
	file, err := textfile.Document(file)
	if err != nil {
		return nil, err
	}
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true} // A password may contain ${.
	// The loader does not continue a line whose backslash is followed by a carriage return.
	unix := strings.ReplaceAll(string(file), "\r\n", "\n")
	p, err := loader.LoadBytes([]byte(literalBackslashes(unix)))
	if err != nil {
		return nil, err
	}
	if err := checkFormat(file, p.Keys()); err != nil {
		return nil, err
	}
	c := &Config{}
	for _, name := range p.Keys() {
		value, _ := p.Get(name)
		c.properties = append(c.properties, Property{Name: name, Value: strings.TrimSpace(value)})
	}
	for _, o := range overrides {
		name, value, ok := strings.Cut(o, "=")
		name = strings.TrimSpace(name)
		if !ok || name == "" {
			return nil, errors.New("a property must be written as NAME=VALUE")
		}
		c.properties = slices.DeleteFunc(c.properties, func(p Property) bool { return p.Name == name && !p.Override })
		c.properties = append(c.properties, Property{Name: name, Value: value, Override: true})
	}
	hasProtocol := slices.ContainsFunc(c.properties, func(p Property) bool { return p.Name == "security.protocol" })
	var mistakes []error
	for _, property := range c.properties {
		name, value := property.Name, property.Value
		err := c.set(name, value)
		if err == nil && settings[name] == nil {
			err = checkSpelling(name, value, hasProtocol)
		}
		if err != nil {
			mistakes = append(mistakes, fmt.Errorf("%s: %w", name, err))
		}
	}
	if len(mistakes) > 0 {
		return nil, errors.Join(mistakes...)
	}
	return c, c.check()
}

// literalBackslashes escapes the backslashes in librdkafka's settings, so that the properties parser keeps them.
// librdkafka has no escape sequences, and the Java client does not use these settings.
func literalBackslashes(file string) string {
	lines := strings.SplitAfter(file, "\n")
	for i, line := range lines {
		name := strings.TrimLeft(line, " \t")
		if end := strings.IndexAny(name, "=: \t"); end > 0 && rdkafkaTexts[name[:end]] {
			lines[i] = strings.ReplaceAll(line, `\`, `\\`)
		}
	}
	return strings.Join(lines, "")
}

// check rejects contradictory settings, and derives the default SASL mechanism from the login module.
func (c *Config) check() error {
	if c.Mechanism == "GSSAPI" {
		if c.LogsIn() || c.Protocol == "" {
			return errors.New("sasl.mechanism: Balsa does not support Kerberos (GSSAPI); use one of " +
				strings.Join(mechanisms, ", "))
		}
		c.Mechanism = "" // It is the default of other clients, so it appears in files that do not log in.
	}
	if c.Protocol == "" && (c.Mechanism != "" || c.User != "" || c.module != "" || c.CA.Given() || c.Certificate.Given()) {
		return errors.New("security.protocol is missing, so clients would neither encrypt nor log in; add security.protocol=SASL_SSL, or SSL for a port without login")
	}
	switch c.module {
	case "PlainLoginModule":
		c.Mechanism = cmp.Or(c.Mechanism, "PLAIN")
	case "OAuthBearerLoginModule":
		c.Mechanism = cmp.Or(c.Mechanism, "OAUTHBEARER")
	case "IAMLoginModule":
		c.Mechanism = cmp.Or(c.Mechanism, "AWS_MSK_IAM")
	}
	return nil
}

// Encrypted reports whether connections use TLS.
func (c *Config) Encrypted() bool { return strings.HasSuffix(c.Protocol, "SSL") }

// UsesPassword reports whether the mechanism authenticates with a user name and a password.
func (c *Config) UsesPassword() bool {
	return c.Mechanism != "OAUTHBEARER" && c.Mechanism != "AWS_MSK_IAM"
}

// LogsIn reports whether the client authenticates with SASL.
func (c *Config) LogsIn() bool { return strings.HasPrefix(c.Protocol, "SASL") }
