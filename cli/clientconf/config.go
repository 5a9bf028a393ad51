// Package clientconf reads the configuration files of Kafka clients, with the names of Java's clients or of librdkafka, and makes TLS and SASL of them.
package clientconf

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/magiconair/properties"

	"github.com/balsa-broker/balsa/internal/text"
)

// Config says how a client reaches brokers, whom it trusts and who it is. The zero value is a client without encryption and login.
type Config struct {
	Brokers string // HOST:PORT,...; empty: the file does not say
	// Protocol is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL; empty: the file does not say, which means PLAINTEXT.
	Protocol  string
	Mechanism string // of SASL, in upper case; empty: SCRAM
	User      string
	Password  string
	TokenFile string // for OAUTHBEARER
	CA        PEM    // zero: the authorities that this machine knows
	// Certificate and Key are what the client shows to brokers. Both may be in one file.
	Certificate, Key PEM
	AnyHost          bool // the broker's certificate may be for another host

	folder                                            string // relative paths may count from here
	module                                            string // of sasl.jaas.config
	keyPassword, keystorePassword, truststorePassword string
}

// PEM is a text of certificates and keys, or the file that has it.
type PEM struct {
	Setting string // that named it
	Path    string
	Text    string
}

// Given says whether there is one.
func (p PEM) Given() bool { return p.Setting != "" }

// Where names the place in an error.
func (p PEM) Where() string {
	if p.Path == "" {
		return p.Setting
	}
	return p.Setting + " " + p.Path
}

// maxFile bounds each file that is read here.
const maxFile = 1 << 20

// Read reads a file of properties. It checks the names and values, and opens no other file.
func Read(path string) (*Config, error) {
	b, err := readFile(path)
	if err != nil {
		return nil, err
	}
	c, err := parse(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	c.folder = filepath.Dir(path)
	return c, nil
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

func parse(file []byte) (*Config, error) {
	file, err := text.Document(file)
	if err != nil {
		return nil, err
	}
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true} // a password may have ${ in it
	p, err := loader.LoadBytes([]byte(literalBackslashes(string(file))))
	if err != nil {
		return nil, err
	}
	if err := checkFormat(file, p.Keys()); err != nil {
		return nil, err
	}
	c := &Config{}
	_, hasProtocol := p.Get("security.protocol")
	var mistakes []error
	for _, name := range p.Keys() {
		value, _ := p.Get(name)
		err := c.set(name, strings.TrimSpace(value))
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

// literalBackslashes keeps the backslashes of librdkafka's settings. Its configuration has no escapes, and Java's clients do not have these names.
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

// check finds settings that contradict each other.
func (c *Config) check() error {
	if c.Protocol == "" && (c.Mechanism != "" || c.User != "" || c.module != "" || c.CA.Given() || c.Certificate.Given()) {
		return errors.New("security.protocol is missing, so clients would neither encrypt nor log in; add security.protocol=SASL_SSL, or SSL for a port without login")
	}
	switch c.module {
	case "PlainLoginModule":
		c.Mechanism = cmp.Or(c.Mechanism, "PLAIN")
	case "OAuthBearerLoginModule":
		c.Mechanism = cmp.Or(c.Mechanism, "OAUTHBEARER")
	}
	return nil
}

// Encrypted says whether connections use TLS.
func (c *Config) Encrypted() bool { return strings.HasSuffix(c.Protocol, "SSL") }

// LogsIn says whether the client logs in with SASL.
func (c *Config) LogsIn() bool { return strings.HasPrefix(c.Protocol, "SASL") }
