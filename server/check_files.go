package server

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/trust"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/auth"
)

// CheckFiles reads the files that a configuration names, as a starting broker would. The errors in mistakes would stop
// the broker or lock clients out. The warnings are about files that the current user may not read, and about a missing
// file of initial users, which only a new cluster needs.
func CheckFiles(b *config.Broker) (mistakes, warnings []error) {
	problems := auth.CheckFiles(b)
	if file := b.ClusterSecret(); file != "" {
		if err := trust.CheckFile(file); err != nil {
			problems = append(problems, &trust.SourceError{File: file, Err: err})
		}
	}
	if b.OwnBrokerCredentials() {
		problems = append(problems, gossip.CheckKeyFile(b.GossipKeys()))
	}
	if file := b.FirstUsers(); file != "" {
		if _, err := readUsers(file); errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
			warnings = append(warnings, firstUsersError(file, err))
		} else if err != nil {
			problems = append(problems, firstUsersError(file, err))
		}
	}
	if _, err := readStartupObjects(b); err != nil {
		if _, denied := readFile(b.DefinitionsFile(), 0); errors.Is(denied, fs.ErrPermission) {
			warnings = append(warnings, err)
		} else {
			problems = append(problems, err)
		}
	}
	for _, err := range problems {
		switch {
		case errors.Is(err, fs.ErrPermission):
			warnings = append(warnings, err)
		case err != nil:
			mistakes = append(mistakes, err)
		}
	}
	return mistakes, warnings
}

// readFile reads a file of at most limit bytes. Its errors do not repeat the path.
func readFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	if len(b) > limit {
		return nil, fmt.Errorf("the file is larger than %d bytes", limit)
	}
	return b, nil
}
