package backup

import (
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

func TestRestoreKeepsTheSecurityOfBothClusters(t *testing.T) {
	testbed.Simulate(t, testRestoreKeepsTheSecurityOfBothClusters)
}

func testRestoreKeepsTheSecurityOfBothClusters(t *testing.T) {
	c := startCluster(t, &remotetest.Memory{}, 1)
	c.createTopic("pay", 1)
	c.change(newUser("admin", "current"), meta.SetParameters{Changes: []meta.Parameter{
		meta.Security{Closed: true, Administrators: []string{"admin"}}.Parameter(),
		meta.AdministratorParameter("admin"), meta.SigningParameter("admin", []byte("a secret")),
	}})
	c.backUp()
	if len(c.image().SigningSecret("admin")) == 0 {
		t.Error("the backup has removed the secret from the running cluster")
	}

	r := startCluster(t, c.store, 1)
	r.change(newUser("admin", "revoked"))
	r.wantRefusal(api.RestoreRequest{Passwords: api.PasswordsOfBackup}, "required a login")
	r.wantRefusal(api.RestoreRequest{AllowWeakerSecurity: true}, "--passwords")
	plan := r.restore(api.RestoreRequest{AllowWeakerSecurity: true, Passwords: api.PasswordsOfBackup})
	wantNote(t, plan, "`balsa user secret` for: admin")
	img := r.image()
	if salt := img.Users.ByName.Get("admin")[meta.ScramSHA256].Salt; salt != "current" {
		t.Errorf("after the restore, admin has the %s password, want the current one", salt)
	}
	if got := img.Closure().Administrators; len(got) != 1 {
		t.Errorf("after the restore, the administrators are %v, want admin", got)
	}
	if secret := img.SigningSecret("admin"); len(secret) > 0 || img.Security().Closed {
		t.Errorf("the restore has set the secret %q and the state %+v, want neither", secret, img.Security())
	}
}
