//go:build integration

package world

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file has the passwords and secrets that an operator sets in both clusters, so that no mirror has copied them.

// createTwin creates a user with one password in both clusters, as a provisioning script does.
func (m *model) createTwin(user string) {
	// A mirror in the other direction would otherwise copy the user between the two steps.
	if m.opposite != "" {
		m.primary.run("mirror", "pause", oppositeName)
		defer func() {
			m.primary.run("mirror", "resume", oppositeName)
			m.primary.awaitRounds(oppositeName, time.Now())
		}()
	}

	version := m.next()
	for _, c := range []*cluster{m.standby, m.primary} {
		c.administer(func(ctx context.Context, admin *kadm.Client) error {
			return setPassword(ctx, admin, user, "the password of both", version)
		})
		m.didIn(c, user, "is created by a script")
	}
	m.grant(user)
}

// revokeTwin changes or deletes such a user in the primary.
func (m *model) revokeTwin() bool {
	m.repair(true) // Another obstacle would hide whether this one blocks the switch.
	user := m.newName(kindUser)
	m.createTwin(user)
	m.awaitRounds(time.Now())
	if m.OneIn(2) {
		m.setPassword(user)
	} else {
		m.revoking(func() { m.primary.run("user", "delete", user, "--yes") })
		m.did(user, "is deleted")
		m.forget(kindUser, user)
	}
	m.Saw(sawTwin)
	return true
}

func (m *model) setSecretIn(c *cluster, user, secret string) {
	file := filepath.Join(m.TempDir(), "secret")
	testkit.Must(m.T, os.WriteFile(file, []byte(secret), 0o600))
	c.run("user", "secret", user, "--secret-file", file)
	c.secrets[user] = secret
	m.didIn(c, user, "has %s", secret)
}

// setSecret sets or rotates a secret in the primary. The operator sometimes repeats that in the standby.
func (m *model) setSecret(user string) {
	m.rotateSecret(user)
	if m.OneIn(2) {
		m.copySecret(user)
	}
}

func (m *model) rotateSecret(user string) {
	m.revoking(func() { m.setSecretIn(m.primary, user, fmt.Sprint("the secret ", m.next())) })
}

// copySecret sets a user's secret in the standby, as the status advises.
func (m *model) copySecret(user string) {
	m.awaitRounds(time.Now())
	if m.standby.permissions()[fact{name: user, aspect: aspectPassword}] != "" {
		m.setSecretIn(m.standby, user, m.primary.secrets[user])
	}
}

func (m *model) removeSecret(user string) {
	m.revoking(func() { m.primary.try("user", "secret", user, "--remove", "--yes") }) // It may have none.
	m.did(user, "has no secret")
}

// revokeSecret rotates or removes a secret of both clusters in the primary.
func (m *model) revokeSecret() bool {
	m.repair(true)
	user := m.anyOf(kindUser, m.createUser)
	m.rotateSecret(user)
	m.copySecret(user)
	if m.OneIn(2) {
		m.rotateSecret(user)
	} else {
		m.removeSecret(user)
	}
	m.Saw(sawSecret)
	return true
}

var userName = regexp.MustCompile(kindUser + `-\d+`)

// deleteRevoked deletes the standby's users, with their secrets and ACLs, that its status lists as revoked. The mirror
// copies them again if the primary has them.
func (m *model) deleteRevoked() {
	m.awaitRounds(time.Now())
	for _, n := range m.status().LeftOut {
		if user := userName.FindString(n.Name); n.Kind == api.NoticeRevoked && user != "" {
			m.standby.try("user", "delete", user, "--yes") // Only its ACLs may be left.
			m.standby.removeACLs(aclsOf(user))
			maps.DeleteFunc(m.moved, func(f fact, _ string) bool { return f.about == user }) // These are not copied.
			m.didIn(m.standby, user, "is deleted, to be copied again")
		}
	}
}
