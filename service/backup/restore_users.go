package backup

// This file decides what happens to the credentials of users in a backup and in a restore.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// omitSecrets returns the image to store without the secrets of RocketMQ clients, and names their users in the
// manifest. Unlike a SCRAM key, such a secret would let a reader of the object store authenticate.
func (m *manifest) omitSecrets(img *meta.Image) (*meta.Image, error) {
	secrets := img.Parameters.Of(meta.SigningParameter("", nil).Component)
	if len(secrets) == 0 {
		return img, nil
	}
	for i := range secrets {
		m.WithoutSecret = append(m.WithoutSecret, secrets[i].User)
		secrets[i].Value = ""
	}
	stored, _, err := meta.Apply(img, img.Version+1, meta.SetParameters{Changes: secrets})
	if err != nil {
		return nil, fmt.Errorf("omitting the secrets: %w", err)
	}
	stored.Version = img.Version
	return stored, nil
}

// usersOf returns the sorted names of the users.
func usersOf(img *meta.Image) []string {
	if img.Users == nil {
		return nil
	}
	return slices.Sorted(img.Users.ByName.Keys())
}

// otherPasswords returns the sorted users that both images have, with different credentials.
func otherPasswords(backup, target *meta.Image) (names []string) {
	for _, name := range usersOf(target) {
		if old := backup.User(name); old != nil && !maps.Equal(old, target.User(name)) {
			names = append(names, name)
		}
	}
	return names
}

// planUsers makes the operator choose between two passwords of a user. Either may be a revoked one: a new cluster gets
// its first users from a file that a later change of the password has not updated.
func (p *restorePlan) planUsers(target *meta.Image) error {
	switch names := otherPasswords(p.image, target); {
	case len(names) == 0:
	case p.request.Passwords == api.PasswordsOfBackup:
		p.record.ReplacesPasswords = true
		p.note("These users exist already, and get the passwords of the backup: %s. Log in with those from now on.",
			some(names))
	case p.request.Passwords == api.PasswordsOfCluster:
		p.note("These users exist already, and keep their passwords: %s.", some(names))
	default:
		return fmt.Errorf("these users may have other passwords here than in the backup: %s. If this cluster's are "+
			"older, they may have been revoked. Choose with --passwords %s or --passwords %s",
			some(names), api.PasswordsOfBackup, api.PasswordsOfCluster)
	}

	var added []string
	for _, name := range usersOf(target) {
		if p.image.Users != nil && p.image.User(name) == nil {
			added = append(added, name)
		}
	}
	if len(added) > 0 {
		p.note("These users stay, although the backup lacks them: %s. Delete those that you had revoked.",
			someDistinct(added))
	}
	if users := p.manifest.WithoutSecret; len(users) > 0 {
		p.note("Warning: backups contain no RocketMQ secrets. Set them again with `balsa user secret` for: %s.",
			humanize.List(users, maxListed))
	}
	return nil
}

// passwordCommands gives the users of the target exactly the credentials that they have in the backup.
func passwordCommands(backup, target *meta.Image) (commands []meta.Command) {
	for _, name := range otherPasswords(backup, target) {
		var c meta.SetUsers
		wanted := backup.User(name)
		for mechanism := range target.User(name) {
			if _, kept := wanted[mechanism]; !kept {
				c.Changes = append(c.Changes, meta.UserChange{Name: name, Mechanism: mechanism})
			}
		}
		for mechanism, credential := range wanted {
			c.Changes = append(c.Changes, meta.UserChange{Name: name, Mechanism: mechanism, Credential: &credential})
		}
		commands = append(commands, c)
	}
	return commands
}

// appointAdministrators adds the administrators of a backup to those of this cluster. Their users must exist.
func (rs *restorer) appointAdministrators(ctx context.Context, backup *meta.Image) error {
	for _, principal := range backup.Closure().Administrators {
		if err := rs.env.node.Admin.AppointAdministrator(ctx, strings.TrimPrefix(principal, "User:")); err != nil {
			return err
		}
	}
	return nil
}
