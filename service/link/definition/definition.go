// Package definition parses and validates RabbitMQ's definitions of shovels, federation upstreams and sets of
// upstreams. It separates the passwords from a definition, so that the rest can be shown and exported.
package definition

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// Definition is a valid definition. Exactly one of Shovel, Upstream, Set and Move describes it.
type Definition struct {
	// Value is the definition as JSON, with Hidden in place of each password.
	Value string
	// Passwords has the passwords by URI.Login. Missing lists the logins whose passwords are hidden and unknown.
	Passwords map[string]string
	Missing   []string
	// URIs has the URIs of all ends.
	URIs []*URI

	Shovel   *Shovel
	Upstream *Upstream
	Set      []Member
	Move     *Move
}

// Options say how Parse completes a definition. The zero value is valid.
type Options struct {
	// Passwords replace the hidden ones.
	Passwords map[string]string
	// RenameVHost, if set, gives the virtual host of each local URI another name.
	RenameVHost func(string) string
}

// Parse validates the value of a runtime parameter. Its errors never contain a password.
func Parse(component string, value []byte, o Options) (*Definition, error) {
	decoded, err := decode(value)
	if err != nil {
		return nil, err
	}

	// Reading the keys replaces the passwords in the decoded value.
	p := &parser{options: o, result: &Definition{Passwords: map[string]string{}}}
	switch component {
	case meta.ShovelComponent:
		p.result.Shovel = readShovel(p.object(decoded))
	case meta.UpstreamComponent:
		p.result.Upstream = readUpstream(p.object(decoded))
	case meta.UpstreamSetComponent:
		p.result.Set = readSet(p, decoded)
	case meta.MoveComponent:
		p.result.Move = readMove(p.object(decoded), value)
	default:
		return nil, fmt.Errorf("the component %.100q does not define links", component)
	}
	if p.err != nil {
		return nil, p.err
	}

	var encoded strings.Builder
	e := json.NewEncoder(&encoded)
	e.SetEscapeHTML(false) // People read the & in a URI.
	err = e.Encode(decoded)
	p.result.Value = strings.TrimSpace(encoded.String())
	return p.result, err
}

// WithRenamedVHosts returns a definition in which the virtual hosts of local URIs have other names. It keeps the
// passwords, and returns a malformed definition unchanged.
func WithRenamedVHosts(value []byte, rename func(string) string) []byte {
	decoded, _ := decode(value)
	values, isObject := decoded.(map[string]any)
	if !isObject {
		return value
	}

	for key, protocolKey := range map[string]string{"uri": "", "src-uri": "src-protocol", "dest-uri": "dest-protocol"} {
		replaceEach(values, key, func(text string) string {
			u, err := parseURI(text, values[protocolKey] == localProtocol)
			if err != nil || !u.Local || rename(u.VHost) == u.VHost {
				return text
			}
			return LocalURI(rename(u.VHost)).Text
		})
	}
	encoded, _ := json.Marshal(values) // they were decoded from JSON
	return encoded
}

func decode(value []byte) (decoded any, err error) {
	if len(value) > meta.MaxArguments {
		return nil, fmt.Errorf("the definition has %d bytes, and the limit is %d", len(value), meta.MaxArguments)
	}
	d := json.NewDecoder(bytes.NewReader(value))
	d.UseNumber()
	if d.Decode(&decoded) != nil {
		return nil, errors.New("the definition is missing, or is not JSON")
	}
	return decoded, nil
}

// replaceEach replaces the text that a key has, or each text in its list. It reports whether all values are texts.
func replaceEach(values map[string]any, key string, replace func(string) string) bool {
	switch value := values[key].(type) {
	case string:
		values[key] = replace(value)
		return true
	case []any:
		for i, element := range value {
			text, isText := element.(string)
			if !isText {
				return false
			}
			value[i] = replace(text)
		}
		return len(value) > 0
	}
	return false
}
