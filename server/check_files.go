package server

import (
	"errors"
	"io/fs"

	"github.com/balsa-broker/balsa/auth"
	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/config"
)

// CheckFiles reads the files that a configuration names, as a starting broker would. The errors in mistakes would stop
// the broker or lock clients out. The warnings are about files that the current user may not read, and about a missing
// file of initial users, which only a new cluster needs.
func CheckFiles(b *config.Broker) (mistakes, warnings []error) {
	problems := auth.CheckFiles(b)
	if b.ClusterSecurity() != "plaintext" {
		problems = append(problems, gossip.CheckKeyFile(b.GossipKeys()))
	}
	if file := b.FirstUsers(); file != "" {
		if _, err := readUsers(file); errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
			warnings = append(warnings, firstUsersError(file, err))
		} else if err != nil {
			problems = append(problems, firstUsersError(file, err))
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
