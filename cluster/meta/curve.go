package meta

import (
	"encoding/hex"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// The keys of ZeroMQ's mechanism CURVE are runtime parameters. A client's public key is deleted with its user, and
// travels with that user to backups and mirrors. The server's secret key never leaves the cluster.
const (
	curveKeyComponent    = "curve-key"    // keyed by user and by the key in Z85
	curveSecretComponent = "curve-secret" // the value is hexadecimal in quotes
)

const kindInitCurveSecret kind = 110

// CurveKey is a public key with which a ZeroMQ socket authenticates as a user.
type CurveKey struct{ User, Key string }

// Parameter returns the change that adds or removes the key.
func (k CurveKey) Parameter(exists bool) Parameter {
	p := Parameter{Component: curveKeyComponent, User: k.User, Name: k.Key}
	if exists {
		p.Value = "true"
	}
	return p
}

// HasCurveKey reports whether the user has the key.
func (i *Image) HasCurveKey(k CurveKey) bool {
	return i.Parameters.Get(k.Parameter(true).ParameterKey) != ""
}

// CurveKeys lists the keys of all users, ordered by user. It reads all runtime parameters.
func (i *Image) CurveKeys() (keys []CurveKey) {
	for _, p := range i.Parameters.Of(curveKeyComponent) {
		keys = append(keys, CurveKey{User: p.User, Key: p.Name})
	}
	return keys
}

// CurveSecret returns the secret key of the cluster's ZeroMQ ports, if there is one yet.
func (i *Image) CurveSecret() (secret [32]byte, exists bool) {
	b, err := hex.DecodeString(strings.Trim(i.Parameters.Get(ParameterKey{Component: curveSecretComponent}), `"`))
	if err != nil || len(b) != len(secret) {
		return secret, false
	}
	return [32]byte(b), true
}

// importsCurveParameter reports whether a restore may copy a parameter to the cluster with this image. A user who
// exists there keeps their own keys, so that a key that was removed stays removed.
func (i *Image) importsCurveParameter(key ParameterKey) bool {
	if key.Component == curveKeyComponent {
		return i.Users == nil || i.Users.ByName.Get(key.User) == nil
	}
	return key.Component != curveSecretComponent
}

// NeedsCurveLevel returns an error while the cluster may have brokers that do not support CURVE.
func (i *Image) NeedsCurveLevel() error { return i.NeedsLevel(ClosedLevel, "CURVE keys") }

// InitCurveSecret sets the secret key of the cluster's ZeroMQ ports, unless there is one. Brokers that propose it at
// the same time therefore agree. It needs ClosedLevel.
type InitCurveSecret struct{ Secret string }

func (InitCurveSecret) kind() kind { return kindInitCurveSecret }

func (c InitCurveSecret) encode(w *writer) { w.string(c.Secret) }

func (c InitCurveSecret) apply(e *edit) (any, error) {
	if err := e.img.NeedsCurveLevel(); err != nil {
		return nil, err
	}
	const keySize = 32
	if len(c.Secret) != keySize {
		return nil, refuse(kerr.InvalidRequest, "a CURVE key has %d bytes", keySize)
	}
	if _, exists := e.img.CurveSecret(); exists {
		return nil, nil
	}
	return SetParameters{Changes: []Parameter{CurveSecretParameter([32]byte([]byte(c.Secret)))}}.apply(e)
}

// CurveSecretParameter returns the change that replaces the secret key of the cluster's ZeroMQ ports.
func CurveSecretParameter(secret [32]byte) Parameter {
	return Parameter{ParameterKey{Component: curveSecretComponent}, `"` + hex.EncodeToString(secret[:]) + `"`}
}
