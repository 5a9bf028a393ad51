package auth

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// ParseUsers parses the file of balsa.first.users.location. Each line has one user's credential for one mechanism, with
// the salt and keys in base64. Blank lines and lines that start with # are ignored.
//
//	NAME:SCRAM-SHA-256:ITERATIONS:SALT:STOREDKEY:SERVERKEY
func ParseUsers(file []byte) ([]meta.UserChange, error) {
	var users []meta.UserChange
	number := 0
	for line := range strings.Lines(string(bytes.TrimPrefix(file, []byte("\ufeff")))) {
		number++
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		u, err := parseUser(line)
		if err != nil { // the error must not quote the line
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		users = append(users, u)
	}
	if len(users) == 0 {
		return nil, errors.New("there is no user in it; `balsa user create NAME --print` writes a line")
	}
	return users, nil
}

func parseUser(line string) (u meta.UserChange, err error) {
	f := strings.Split(line, ":")
	if len(f) != 6 {
		return u, errors.New("want NAME:SCRAM-SHA-256:ITERATIONS:SALT:STOREDKEY:SERVERKEY, as `balsa user create NAME --print` writes it")
	}
	mechanism, known := scramMechanisms[strings.ToUpper(f[1])]
	if !known {
		return u, errors.New("the mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512")
	}
	iterations, err := strconv.ParseInt(f[2], 10, 32)
	if err != nil {
		return u, errors.New("the number of iterations is not a number")
	}
	var secrets [3]string
	for i, text := range f[3:] {
		b, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			return u, errors.New("the salt and the keys must be in base64")
		}
		secrets[i] = string(b)
	}
	c := &meta.Credential{Iterations: int32(iterations), Salt: secrets[0], StoredKey: secrets[1], ServerKey: secrets[2]}
	return meta.UserChange{Name: f[0], Mechanism: mechanism, Credential: c}, nil
}
