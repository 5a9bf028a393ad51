package meta

import (
	"encoding/base64"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// RocketMQ clients sign their requests with a shared secret, and SCRAM's keys cannot verify such a signature. A user
// may therefore have a second secret, which the metadata keeps readable. It is a runtime parameter, so it is deleted
// with its user. No API returns it.

// signingComponent is the component of the parameter, which is keyed by user. The value is Base64 in quotes.
const signingComponent = "signing-secret"

// SigningMechanism takes the place of a SCRAM mechanism in a request that sets or removes the secret.
const SigningMechanism int8 = 101

// Limits of a secret, in bytes. RocketMQ has the same minimum.
const (
	MinSigningSecret = 7
	MaxSigningSecret = 1024
)

// CheckSigningSecret validates a new secret.
func CheckSigningSecret(secret []byte) error {
	if len(secret) < MinSigningSecret || len(secret) > MaxSigningSecret {
		return refuse(kerr.UnacceptableCredential, "A secret has %d to %d bytes.", MinSigningSecret, MaxSigningSecret)
	}
	return nil
}

// SigningParameter returns the change that sets a user's secret. An empty secret removes it.
func SigningParameter(user string, secret []byte) Parameter {
	p := Parameter{Component: signingComponent, User: user}
	if len(secret) > 0 {
		p.Value = `"` + base64.StdEncoding.EncodeToString(secret) + `"`
	}
	return p
}

// SigningSecret returns a user's secret. It is empty if the user has none.
func (i *Image) SigningSecret(user string) []byte {
	value := i.Parameters.Get(ParameterKey{Component: signingComponent, User: user})
	secret, err := base64.StdEncoding.DecodeString(strings.Trim(value, `"`))
	if err != nil {
		return nil
	}
	return secret
}
