package clientconf

import (
	"bytes"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/balsa-broker/balsa/internal/textfile"
)

// SASL returns the SASL mechanisms in order of preference, or nil if the client does not authenticate.
func (c *Config) SASL() []sasl.Mechanism {
	if !c.LogsIn() {
		return nil
	}
	keys := scram.Auth{User: c.User, Pass: c.Password}
	switch c.Mechanism {
	case "PLAIN":
		return []sasl.Mechanism{plain.Auth{User: c.User, Pass: c.Password}.AsMechanism()}
	case "OAUTHBEARER":
		return []sasl.Mechanism{oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
			token, err := c.Token(ctx)
			return oauth.Auth{Token: token, Extensions: c.oauth.extensions}, err
		})}
	case "AWS_MSK_IAM":
		return []sasl.Mechanism{c.iamMechanism()}
	case "SCRAM-SHA-256":
		return []sasl.Mechanism{keys.AsSha256Mechanism()}
	case "SCRAM-SHA-512":
		return []sasl.Mechanism{keys.AsSha512Mechanism()}
	}
	return []sasl.Mechanism{keys.AsSha256Mechanism(), keys.AsSha512Mechanism()}
}

// Secret reads a password or token from a file, and strips a byte-order mark and surrounding white space.
func Secret(path string) (string, error) {
	b, err := readFile(path)
	if err != nil {
		return "", err
	}
	if b, err = textfile.Document(b); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	b = bytes.TrimSpace(b)
	switch {
	case len(b) == 0:
		return "", fmt.Errorf("%s is empty", path)
	case bytes.ContainsAny(b, "\r\n"):
		return "", fmt.Errorf("%s has several lines; it must have one", path)
	}
	return string(b), nil
}
