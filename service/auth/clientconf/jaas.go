package clientconf

import (
	"errors"
	"fmt"
	"strings"
)

// jaas takes the credentials from sasl.jaas.config:
//
//	org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="secret";
func (c *Config) jaas(v string) error {
	words, err := jaasWords(v)
	if err != nil {
		return err
	}
	if len(words) < 2 {
		return errors.New(`must be like: org.apache.kafka.common.security.scram.ScramLoginModule required username="NAME" password="PASSWORD";`)
	}
	c.module = words[0][strings.LastIndexByte(words[0], '.')+1:]
	switch c.module {
	case "ScramLoginModule", "PlainLoginModule", "OAuthBearerLoginModule", "IAMLoginModule":
	default:
		return fmt.Errorf("%s is not supported; use ScramLoginModule, PlainLoginModule, OAuthBearerLoginModule or "+
			"IAMLoginModule", words[0])
	}
	for rest := words[2:]; len(rest) > 0; rest = rest[3:] {
		if len(rest) < 3 || rest[1] != "=" {
			return fmt.Errorf("after %s there must be NAME=\"VALUE\"", words[1])
		}
		switch name, value := rest[0], rest[2]; {
		case name == "username":
			c.User = value
		case name == "password":
			c.Password = value
		case c.module == "OAuthBearerLoginModule":
			c.oauth.option(name, value)
		case c.module == "IAMLoginModule":
			if err := c.iamOption(name, value); err != nil {
				return err
			}
		}
	}
	return nil
}

// blanks lists the white space characters of a JAAS entry. It includes the no-break space, which appears in text copied
// from web pages.
const blanks = " \t\r\n\u00A0"

// jaasWords splits a JAAS entry into unquoted words, up to the semicolon. "=" is a word of its own.
func jaasWords(v string) ([]string, error) {
	var words []string
	for v = strings.TrimLeft(v, blanks); v != "" && v[0] != ';'; v = strings.TrimLeft(v, blanks) {
		switch v[0] {
		case '=':
			words, v = append(words, "="), v[1:]
		case '"', '\'':
			word, rest, ok := quoted(v)
			if !ok {
				return nil, errors.New("a quote is not closed")
			}
			words, v = append(words, word), rest
		default:
			end := strings.IndexAny(v, blanks+"=;\"'")
			if end < 0 {
				end = len(v)
			}
			if strings.ContainsAny(v[:end], "“”„‘’") {
				return nil, errors.New(`a word processor has changed the quotes; they must be "`)
			}
			words, v = append(words, v[:end]), v[end:]
		}
	}
	return words, nil
}

// quoted parses the quoted string at the start of v. Backslash escapes work as in Java.
func quoted(v string) (word, rest string, ok bool) {
	var b strings.Builder
	for i := 1; i < len(v); i++ {
		switch {
		case v[i] == v[0]:
			return b.String(), v[i+1:], true
		case v[i] == '\\' && i+1 < len(v):
			i++
			if at := strings.IndexByte("ntrbf", v[i]); at >= 0 {
				b.WriteByte("\n\t\r\b\f"[at])
				continue
			}
			b.WriteByte(v[i])
		default:
			b.WriteByte(v[i])
		}
	}
	return "", "", false
}
